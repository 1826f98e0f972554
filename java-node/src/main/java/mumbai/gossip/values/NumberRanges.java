package mumbai.gossip.values;

import java.math.BigDecimal;
import java.math.BigInteger;
import java.util.Set;
import org.jspecify.annotations.Nullable;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.core.exc.InputCoercionException;
import tools.jackson.core.util.JsonParserDelegate;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.DeserializationConfig;
import tools.jackson.databind.DeserializationContext;
import tools.jackson.databind.JacksonModule;
import tools.jackson.databind.JavaType;
import tools.jackson.databind.KeyDeserializer;
import tools.jackson.databind.ValueDeserializer;
import tools.jackson.databind.deser.ValueDeserializerModifier;
import tools.jackson.databind.deser.std.DelegatingDeserializer;
import tools.jackson.databind.module.SimpleModule;
import tools.jackson.databind.type.ArrayType;

/**
 * Makes the default mapper respect each type's range, at any depth of a value. By itself, Jackson reads 200 as the byte
 * -56 and 1e39 as an infinite float, and cannot read a large {@code BigInteger} back from its canonical form.
 *
 * <p>A {@code byte[]} still takes numbers up to 255, because that is how Rust writes bytes.
 */
final class NumberRanges extends ValueDeserializerModifier {
    private static final long serialVersionUID = 1L;

    private static final Set<Class<?>> OVERFLOWING =
            Set.of(byte.class, Byte.class, float.class, Float.class, double.class, Double.class);
    /** Canonical JSON writes integers from here on with an exponent, and with only the digits of a double. */
    private static final double FIRST_WITH_EXPONENT = 1e21;

    private NumberRanges() {}

    static JacksonModule module() {
        return new SimpleModule(NumberRanges.class.getName()).setDeserializerModifier(new NumberRanges());
    }

    @Override
    public ValueDeserializer<?> modifyDeserializer(
            DeserializationConfig config, BeanDescription.Supplier description, ValueDeserializer<?> reader) {
        Class<?> type = description.getBeanClass();
        if (type == BigInteger.class) {
            return new LargeInteger(reader);
        }
        return OVERFLOWING.contains(type) ? new Scalar(reader) : reader;
    }

    @Override
    public ValueDeserializer<?> modifyArrayDeserializer(
            DeserializationConfig config,
            ArrayType type,
            BeanDescription.Supplier description,
            ValueDeserializer<?> reader) {
        return type.hasRawClass(float[].class) ? new Floats(reader) : reader;
    }

    @Override
    public KeyDeserializer modifyKeyDeserializer(DeserializationConfig config, JavaType type, KeyDeserializer reader) {
        if (!OVERFLOWING.contains(type.getRawClass())) {
            return reader;
        }

        return new KeyDeserializer() {
            @Override
            public Object deserializeKey(String key, DeserializationContext context) {
                Object number = reader.deserializeKey(key, context);
                checkRange(context.getParser(), key, number);
                return number;
            }
        };
    }

    /** Throws if {@code number}, which was read from {@code text}, has wrapped around or become infinite. */
    private static void checkRange(JsonParser parser, String text, @Nullable Object number) {
        boolean hasWrapped = number instanceof Byte value && value < 0 && !text.contains("-");
        // A string such as "Infinity" has no digits, and does stand for an infinity.
        boolean hasOverflowed = number instanceof Number value
                && Double.isInfinite(value.doubleValue())
                && text.chars().anyMatch(Character::isDigit);

        if (number != null && (hasWrapped || hasOverflowed)) {
            Class<?> type = number.getClass();
            String message = "the number " + text + " is out of range for a " + type.getSimpleName();
            throw new InputCoercionException(parser, message, parser.currentToken(), type);
        }
    }

    private static final class Scalar extends DelegatingDeserializer {
        Scalar(ValueDeserializer<?> reader) {
            super(reader);
        }

        @Override
        protected ValueDeserializer<?> newDelegatingInstance(ValueDeserializer<?> reader) {
            return new Scalar(reader);
        }

        @Override
        public Object deserialize(JsonParser parser, DeserializationContext context) {
            String text = parser.getString();
            Object number = super.deserialize(parser, context);
            checkRange(parser, text, number);
            return number;
        }
    }

    /** Jackson reads the items of a {@code float[]} straight from the parser. */
    private static final class Floats extends DelegatingDeserializer {
        Floats(ValueDeserializer<?> reader) {
            super(reader);
        }

        @Override
        protected ValueDeserializer<?> newDelegatingInstance(ValueDeserializer<?> reader) {
            return new Floats(reader);
        }

        @Override
        public Object deserialize(JsonParser parser, DeserializationContext context) {
            JsonParser checking = new JsonParserDelegate(parser) {
                @Override
                public float getFloatValue() {
                    float number = super.getFloatValue();
                    checkRange(this, getString(), number);
                    return number;
                }
            };
            return super.deserialize(checking, context);
        }
    }

    private static final class LargeInteger extends DelegatingDeserializer {
        LargeInteger(ValueDeserializer<?> reader) {
            super(reader);
        }

        @Override
        protected ValueDeserializer<?> newDelegatingInstance(ValueDeserializer<?> reader) {
            return new LargeInteger(reader);
        }

        @Override
        public Object deserialize(JsonParser parser, DeserializationContext context) {
            // A write accepts such an integer only if a double holds it exactly.
            if (parser.hasToken(JsonToken.VALUE_NUMBER_FLOAT)) {
                double number = Double.parseDouble(parser.getString());
                if (Math.abs(number) >= FIRST_WITH_EXPONENT) {
                    return new BigDecimal(number).toBigIntegerExact();
                }
            }
            return super.deserialize(parser, context);
        }
    }
}
