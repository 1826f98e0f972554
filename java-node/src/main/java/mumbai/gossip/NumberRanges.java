package mumbai.gossip;

import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.core.exc.InputCoercionException;
import com.fasterxml.jackson.core.util.JsonParserDelegate;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.KeyDeserializer;
import com.fasterxml.jackson.databind.Module;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.deser.std.DelegatingDeserializer;
import com.fasterxml.jackson.databind.deser.std.PrimitiveArrayDeserializers;
import com.fasterxml.jackson.databind.module.SimpleDeserializers;
import com.fasterxml.jackson.databind.module.SimpleModule;
import java.io.IOException;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.util.Map;
import java.util.Set;
import org.jspecify.annotations.Nullable;

/**
 * Makes the default mapper respect each type's range, at any depth of a value. By itself, Jackson reads 200 as the byte
 * -56 and 1e39 as an infinite float, and cannot read a large {@code BigInteger} back from its canonical form.
 *
 * <p>A {@code byte[]} still takes numbers up to 255, because that is how Rust writes bytes.
 */
final class NumberRanges extends BeanDeserializerModifier {
    private static final long serialVersionUID = 1L;

    private static final Set<Class<?>> OVERFLOWING =
            Set.of(byte.class, Byte.class, float.class, Float.class, double.class, Double.class);
    /** Canonical JSON writes integers from here on with an exponent, and with only the digits of a double. */
    private static final double FIRST_WITH_EXPONENT = 1e21;

    private NumberRanges() {}

    static Module module() {
        SimpleModule module = new SimpleModule(NumberRanges.class.getName());
        // Older versions of Jackson apply no modifier to an array of primitives.
        Floats floats = new Floats(PrimitiveArrayDeserializers.forType(float.class));
        module.setDeserializers(new SimpleDeserializers(Map.of(float[].class, floats)));
        return module.setDeserializerModifier(new NumberRanges());
    }

    @Override
    public JsonDeserializer<?> modifyDeserializer(
            DeserializationConfig config, BeanDescription description, JsonDeserializer<?> reader) {
        Class<?> type = description.getBeanClass();
        if (type == BigInteger.class) {
            return new LargeInteger(reader);
        }
        return OVERFLOWING.contains(type) ? new Scalar(reader) : reader;
    }

    @Override
    public KeyDeserializer modifyKeyDeserializer(DeserializationConfig config, JavaType type, KeyDeserializer reader) {
        if (!OVERFLOWING.contains(type.getRawClass())) {
            return reader;
        }

        return new KeyDeserializer() {
            @Override
            public Object deserializeKey(String key, DeserializationContext context) throws IOException {
                Object number = reader.deserializeKey(key, context);
                checkRange(context.getParser(), key, number);
                return number;
            }
        };
    }

    /** Throws if {@code number}, which was read from {@code text}, has wrapped around or become infinite. */
    private static void checkRange(JsonParser parser, String text, @Nullable Object number) throws IOException {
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
        private static final long serialVersionUID = 1L;

        Scalar(JsonDeserializer<?> reader) {
            super(reader);
        }

        @Override
        protected JsonDeserializer<?> newDelegatingInstance(JsonDeserializer<?> reader) {
            return new Scalar(reader);
        }

        @Override
        public Object deserialize(JsonParser parser, DeserializationContext context) throws IOException {
            String text = parser.getText();
            Object number = super.deserialize(parser, context);
            checkRange(parser, text, number);
            return number;
        }
    }

    /** Jackson reads the items of a {@code float[]} straight from the parser. */
    private static final class Floats extends DelegatingDeserializer {
        private static final long serialVersionUID = 1L;

        Floats(JsonDeserializer<?> reader) {
            super(reader);
        }

        @Override
        protected JsonDeserializer<?> newDelegatingInstance(JsonDeserializer<?> reader) {
            return new Floats(reader);
        }

        @Override
        public Object deserialize(JsonParser parser, DeserializationContext context) throws IOException {
            JsonParser checking = new JsonParserDelegate(parser) {
                @Override
                public float getFloatValue() throws IOException {
                    float number = super.getFloatValue();
                    checkRange(this, getText(), number);
                    return number;
                }
            };
            return super.deserialize(checking, context);
        }
    }

    private static final class LargeInteger extends DelegatingDeserializer {
        private static final long serialVersionUID = 1L;

        LargeInteger(JsonDeserializer<?> reader) {
            super(reader);
        }

        @Override
        protected JsonDeserializer<?> newDelegatingInstance(JsonDeserializer<?> reader) {
            return new LargeInteger(reader);
        }

        @Override
        public Object deserialize(JsonParser parser, DeserializationContext context) throws IOException {
            // A write accepts such an integer only if a double holds it exactly.
            if (parser.hasToken(JsonToken.VALUE_NUMBER_FLOAT)) {
                double number = Double.parseDouble(parser.getText());
                if (Math.abs(number) >= FIRST_WITH_EXPONENT) {
                    return new BigDecimal(number).toBigIntegerExact();
                }
            }
            return super.deserialize(parser, context);
        }
    }
}
