package mumbai.gossip.values;

import java.util.Calendar;
import java.util.Date;
import tools.jackson.core.JsonGenerator;
import tools.jackson.core.JsonParser;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.DatabindException;
import tools.jackson.databind.DeserializationConfig;
import tools.jackson.databind.DeserializationContext;
import tools.jackson.databind.JacksonModule;
import tools.jackson.databind.JavaType;
import tools.jackson.databind.KeyDeserializer;
import tools.jackson.databind.SerializationConfig;
import tools.jackson.databind.SerializationContext;
import tools.jackson.databind.ValueDeserializer;
import tools.jackson.databind.ValueSerializer;
import tools.jackson.databind.deser.ValueDeserializerModifier;
import tools.jackson.databind.module.SimpleModule;
import tools.jackson.databind.ser.ValueSerializerModifier;

/**
 * Makes the default mapper refuse the dates that Jackson reduces to milliseconds. A {@code java.sql.Date} would change
 * its day in another time zone, a {@code Timestamp} would lose its nanoseconds, and a {@code Calendar} its time zone.
 */
final class InexactDates {
    private InexactDates() {}

    static JacksonModule module() {
        return new SimpleModule(InexactDates.class.getName())
                .setSerializerModifier(new Writes())
                .setDeserializerModifier(new Reads());
    }

    /** The types are not named directly, because an application's runtime may lack their modules. */
    private static boolean isInexact(Class<?> type) {
        return (Date.class.isAssignableFrom(type) && type != Date.class)
                || Calendar.class.isAssignableFrom(type)
                || isXmlCalendar(type);
    }

    private static boolean isXmlCalendar(Class<?> type) {
        Class<?> parent = type.getSuperclass();
        return type.getName().equals("javax.xml.datatype.XMLGregorianCalendar")
                || (parent != null && isXmlCalendar(parent));
    }

    private static String refusal(Class<?> type) {
        return "a " + type.getName() + " would lose its time zone or its precision; use a string";
    }

    private static final class Writes extends ValueSerializerModifier {
        private static final long serialVersionUID = 1L;

        @Override
        public ValueSerializer<?> modifySerializer(
                SerializationConfig config, BeanDescription.Supplier description, ValueSerializer<?> writer) {
            return isInexact(description.getBeanClass()) ? new RefusingWriter() : writer;
        }

        @Override
        public ValueSerializer<?> modifyKeySerializer(
                SerializationConfig config,
                JavaType type,
                BeanDescription.Supplier description,
                ValueSerializer<?> writer) {
            return modifySerializer(config, description, writer);
        }
    }

    private static final class RefusingWriter extends ValueSerializer<Object> {
        @Override
        public void serialize(Object value, JsonGenerator out, SerializationContext provider) {
            throw DatabindException.from(provider, refusal(value.getClass()));
        }
    }

    private static final class Reads extends ValueDeserializerModifier {
        private static final long serialVersionUID = 1L;

        @Override
        public ValueDeserializer<?> modifyDeserializer(
                DeserializationConfig config, BeanDescription.Supplier description, ValueDeserializer<?> reader) {
            Class<?> type = description.getBeanClass();
            if (!isInexact(type)) {
                return reader;
            }

            return new ValueDeserializer<Object>() {
                @Override
                public Object deserialize(JsonParser parser, DeserializationContext context) {
                    throw DatabindException.from(context, refusal(type));
                }
            };
        }

        @Override
        public KeyDeserializer modifyKeyDeserializer(
                DeserializationConfig config, JavaType type, KeyDeserializer reader) {
            if (!isInexact(type.getRawClass())) {
                return reader;
            }

            return new KeyDeserializer() {
                @Override
                public Object deserializeKey(String key, DeserializationContext context) {
                    throw DatabindException.from(context, refusal(type.getRawClass()));
                }
            };
        }
    }
}
