package mumbai.gossip;

import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.cfg.CoercionAction;
import com.fasterxml.jackson.databind.cfg.CoercionInputShape;
import com.fasterxml.jackson.databind.cfg.MutableCoercionConfig;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.deser.std.DelegatingDeserializer;
import com.fasterxml.jackson.databind.json.JsonMapper;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.fasterxml.jackson.databind.type.LogicalType;
import com.fasterxml.jackson.databind.util.ClassUtil;
import java.io.IOException;
import java.util.List;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/**
 * Keeps the default mapper from inventing values. By itself, Jackson reads 1.5 as the integer 1, 1 as the second
 * constant of an enum, -7 as true, 65 as the character A, and an empty string or null as the {@code int} 0.
 *
 * <p>A number in a string still reads as a number, because large ids must be stored that way. A missing field still
 * gets its default, so that a newer version of the application can add fields.
 */
final class Coercions extends BeanDeserializerModifier {
    private static final long serialVersionUID = 1L;

    private static final List<LogicalType> SCALARS = List.of(
            LogicalType.Integer, LogicalType.Float, LogicalType.Boolean, LogicalType.Enum, LogicalType.DateTime);

    private Coercions() {}

    static JsonMapper.Builder refuseInventions(JsonMapper.Builder mapper) {
        for (LogicalType type : SCALARS) {
            mapper.withCoercionConfig(type, refuse(CoercionInputShape.EmptyString));
        }

        return mapper.withCoercionConfig(LogicalType.Boolean, refuse(CoercionInputShape.Integer))
                .withCoercionConfig(char.class, refuse(CoercionInputShape.Integer))
                .withCoercionConfig(Character.class, refuse(CoercionInputShape.Integer))
                .disable(DeserializationFeature.ACCEPT_FLOAT_AS_INT)
                .enable(DeserializationFeature.FAIL_ON_NUMBERS_FOR_ENUMS)
                .enable(DeserializationFeature.FAIL_ON_NULL_FOR_PRIMITIVES)
                .addModule(new SimpleModule(Coercions.class.getName()).setDeserializerModifier(new Coercions()));
    }

    private static Consumer<MutableCoercionConfig> refuse(CoercionInputShape shape) {
        return config -> config.setCoercion(shape, CoercionAction.Fail);
    }

    @Override
    public JsonDeserializer<?> modifyDeserializer(
            DeserializationConfig config, BeanDescription description, JsonDeserializer<?> reader) {
        Class<?> type = description.getBeanClass();
        boolean isJdkNumber = Number.class.isAssignableFrom(type) && ClassUtil.isJDKClass(type);
        boolean isScalar = type.isPrimitive() || isJdkNumber || type == Boolean.class;
        return isScalar && type != void.class ? new Scalar(reader) : reader;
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
            Object value = super.deserialize(parser, context);
            if (value == null && parser.hasToken(JsonToken.VALUE_STRING)) {
                // Jackson takes the string "null" for null.
                throw context.weirdStringException(parser.getText(), handledType(), "the string is not such a value");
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
