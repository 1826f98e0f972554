package mumbai.gossip;

import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.JsonMappingException;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.KeyDeserializer;
import com.fasterxml.jackson.databind.Module;
import com.fasterxml.jackson.databind.SerializationConfig;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.fasterxml.jackson.databind.ser.BeanSerializerModifier;
import java.io.IOException;
import java.util.Calendar;
import java.util.Date;

/**
 * Makes the default mapper refuse the dates that Jackson reduces to milliseconds. A {@code java.sql.Date} would change
 * its day in another time zone, a {@code Timestamp} would lose its nanoseconds, and a {@code Calendar} its time zone.
 */
final class InexactDates {
    private InexactDates() {}

    static Module module() {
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

    private static final class Writes extends BeanSerializerModifier {
        private static final long serialVersionUID = 1L;

        @Override
        public JsonSerializer<?> modifySerializer(
                SerializationConfig config, BeanDescription description, JsonSerializer<?> writer) {
            return isInexact(description.getBeanClass()) ? new RefusingWriter() : writer;
        }

        @Override
        public JsonSerializer<?> modifyKeySerializer(
                SerializationConfig config, JavaType type, BeanDescription description, JsonSerializer<?> writer) {
            return modifySerializer(config, description, writer);
        }
    }

    private static final class RefusingWriter extends JsonSerializer<Object> {
        @Override
        public void serialize(Object value, JsonGenerator out, SerializerProvider provider) throws IOException {
            throw JsonMappingException.from(provider, refusal(value.getClass()));
        }
    }

    private static final class Reads extends BeanDeserializerModifier {
        private static final long serialVersionUID = 1L;

        @Override
        public JsonDeserializer<?> modifyDeserializer(
                DeserializationConfig config, BeanDescription description, JsonDeserializer<?> reader) {
            Class<?> type = description.getBeanClass();
            if (!isInexact(type)) {
                return reader;
            }

            return new JsonDeserializer<Object>() {
                @Override
                public Object deserialize(JsonParser parser, DeserializationContext context) throws IOException {
                    throw JsonMappingException.from(context, refusal(type));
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
                public Object deserializeKey(String key, DeserializationContext context) throws IOException {
                    throw JsonMappingException.from(context, refusal(type.getRawClass()));
                }
            };
        }
    }
}
