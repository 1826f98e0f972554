package mumbai.gossip.values;

import java.util.List;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.DeserializationConfig;
import tools.jackson.databind.DeserializationContext;
import tools.jackson.databind.DeserializationFeature;
import tools.jackson.databind.ValueDeserializer;
import tools.jackson.databind.cfg.CoercionAction;
import tools.jackson.databind.cfg.CoercionInputShape;
import tools.jackson.databind.cfg.EnumFeature;
import tools.jackson.databind.cfg.MutableCoercionConfig;
import tools.jackson.databind.deser.ValueDeserializerModifier;
import tools.jackson.databind.deser.std.DelegatingDeserializer;
import tools.jackson.databind.json.JsonMapper;
import tools.jackson.databind.module.SimpleModule;
import tools.jackson.databind.type.LogicalType;
import tools.jackson.databind.util.ClassUtil;

/**
 * Keeps the default mapper from inventing values. By itself, Jackson reads 1.5 as the integer 1, 1 as the second
 * constant of an enum, -7 as true, 65 as the character A, and an empty string or null as the {@code int} 0.
 *
 * <p>A number in a string still reads as a number, because large ids must be stored that way. A missing field still
 * gets its default, so that a newer version of the application can add fields.
 */
final class Coercions extends ValueDeserializerModifier {
    private static final long serialVersionUID = 1L;

    private static final List<LogicalType> SCALARS = List.of(
            LogicalType.Integer, LogicalType.Float, LogicalType.Boolean, LogicalType.Enum, LogicalType.DateTime);

    private Coercions() {}

    static void refuseInventions(JsonMapper.Builder mapper) {
        for (LogicalType type : SCALARS) {
            mapper.withCoercionConfig(type, refuse(CoercionInputShape.EmptyString));
        }

        mapper.withCoercionConfig(LogicalType.Boolean, refuse(CoercionInputShape.Integer))
                .withCoercionConfig(char.class, refuse(CoercionInputShape.Integer))
                .withCoercionConfig(Character.class, refuse(CoercionInputShape.Integer))
                .disable(DeserializationFeature.ACCEPT_FLOAT_AS_INT)
                .enable(EnumFeature.FAIL_ON_NUMBERS_FOR_ENUMS)
                .enable(DeserializationFeature.FAIL_ON_NULL_FOR_PRIMITIVES)
                .addModule(new SimpleModule(Coercions.class.getName()).setDeserializerModifier(new Coercions()));
    }

    private static Consumer<MutableCoercionConfig> refuse(CoercionInputShape shape) {
        return config -> config.setCoercion(shape, CoercionAction.Fail);
    }

    @Override
    public ValueDeserializer<?> modifyDeserializer(
            DeserializationConfig config, BeanDescription.Supplier description, ValueDeserializer<?> reader) {
        Class<?> type = description.getBeanClass();
        boolean isJdkNumber = Number.class.isAssignableFrom(type) && ClassUtil.isJDKClass(type);
        boolean isScalar = type.isPrimitive() || isJdkNumber || type == Boolean.class;
        return isScalar && type != void.class ? new Scalar(reader) : reader;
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
            Object value = super.deserialize(parser, context);
            if (value == null && parser.hasToken(JsonToken.VALUE_STRING)) {
                // Jackson takes the string "null" for null.
                throw context.weirdStringException(parser.getString(), handledType(), "the string is not such a value");
            }
            return value;
        }

        /** Jackson would treat a missing field like a null, which a primitive refuses. */
        @Override
        public @Nullable Object getAbsentValue(DeserializationContext context) {
            return handledType().isPrimitive() ? ClassUtil.defaultValue(handledType()) : null;
        }
    }
}
