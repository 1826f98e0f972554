package mumbai.gossip.values;

import java.util.Locale;
import tools.jackson.core.JsonGenerator;
import tools.jackson.databind.DeserializationContext;
import tools.jackson.databind.JacksonModule;
import tools.jackson.databind.KeyDeserializer;
import tools.jackson.databind.SerializationContext;
import tools.jackson.databind.ValueSerializer;
import tools.jackson.databind.deser.std.FromStringDeserializer;
import tools.jackson.databind.module.SimpleModule;
import tools.jackson.databind.ser.std.ToStringSerializer;

/**
 * Stores a {@code Locale} as its {@code toString}, as Jackson 2 did, and reads it back. By itself,
 * Jackson takes the script in {@code zh_TW_#Hant} for a variant.
 */
final class Locales {
    private Locales() {}

    static JacksonModule module() {
        return new SimpleModule(Locales.class.getName())
                .addSerializer(Locale.class, ToStringSerializer.instance)
                .addKeySerializer(Locale.class, new KeyWriter())
                .addDeserializer(Locale.class, new Reader())
                .addKeyDeserializer(Locale.class, new KeyReader());
    }

    /** Parses {@code language_COUNTRY_variant_#Script_extensions}, or a language tag such as {@code en-GB}. */
    private static Locale parse(String text) {
        String[] halves = text.split("_?#", 2);
        if (halves[0].contains("-") && !halves[0].contains("_")) {
            return Locale.forLanguageTag(text);
        }

        String[] parts = (halves[0] + "__").split("_", 3);
        Locale base = Locale.of(parts[0], parts[1], parts[2].replaceFirst("_+$", ""));
        // The variants of ja_JP_JP and th_TH_TH imply their extensions.
        if (halves.length == 1 || base.hasExtensions()) {
            return base;
        }

        Locale.Builder locale = new Locale.Builder().setLocale(base);
        for (String part : halves[1].split("_", 2)) {
            if (part.contains("-")) {
                Locale extended = Locale.forLanguageTag("und-" + part);
                extended.getExtensionKeys().forEach(key -> locale.setExtension(key, extended.getExtension(key)));
            } else {
                locale.setScript(part);
            }
        }
        return locale.build();
    }

    private static final class Reader extends FromStringDeserializer<Locale> {
        Reader() {
            super(Locale.class);
        }

        @Override
        protected Locale _deserialize(String text, DeserializationContext context) {
            return parse(text);
        }

        @Override
        protected Object _deserializeFromEmptyString(DeserializationContext context) {
            return Locale.ROOT;
        }
    }

    private static final class KeyReader extends KeyDeserializer {
        @Override
        public Object deserializeKey(String key, DeserializationContext context) {
            return parse(key);
        }
    }

    private static final class KeyWriter extends ValueSerializer<Locale> {
        @Override
        public void serialize(Locale key, JsonGenerator out, SerializationContext context) {
            out.writeName(key.toString());
        }
    }
}
