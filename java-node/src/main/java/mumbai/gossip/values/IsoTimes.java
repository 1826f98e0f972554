package mumbai.gossip.values;

import com.fasterxml.jackson.annotation.JsonFormat;
import java.time.DateTimeException;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.Month;
import java.time.MonthDay;
import java.time.OffsetDateTime;
import java.time.OffsetTime;
import java.time.YearMonth;
import java.time.ZonedDateTime;
import java.util.Map;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.BeanProperty;
import tools.jackson.databind.DeserializationConfig;
import tools.jackson.databind.DeserializationContext;
import tools.jackson.databind.JavaType;
import tools.jackson.databind.ValueDeserializer;
import tools.jackson.databind.cfg.DateTimeFeature;
import tools.jackson.databind.deser.ValueDeserializerModifier;
import tools.jackson.databind.deser.std.DelegatingDeserializer;
import tools.jackson.databind.json.JsonMapper;
import tools.jackson.databind.module.SimpleModule;

/**
 * Makes the default mapper write {@code java.time} values as ISO 8601 strings, and read only those.
 * By itself, Jackson reads 3 as March, milliseconds as an {@code Instant} in the year 55841, and an
 * instant as a {@code LocalDate}.
 */
final class IsoTimes extends ValueDeserializerModifier {
    private static final long serialVersionUID = 1L;

    private static final Map<Class<?>, Function<String, Object>> PARSERS = Map.ofEntries(
            Map.entry(Duration.class, Duration::parse),
            Map.entry(Instant.class, Instant::parse),
            Map.entry(LocalDate.class, LocalDate::parse),
            Map.entry(LocalDateTime.class, LocalDateTime::parse),
            Map.entry(LocalTime.class, LocalTime::parse),
            Map.entry(Month.class, Month::valueOf),
            Map.entry(MonthDay.class, MonthDay::parse),
            Map.entry(OffsetDateTime.class, OffsetDateTime::parse),
            Map.entry(OffsetTime.class, OffsetTime::parse),
            Map.entry(YearMonth.class, YearMonth::parse),
            Map.entry(ZonedDateTime.class, ZonedDateTime::parse));

    private IsoTimes() {}

    static void configure(JsonMapper.Builder mapper) {
        // Otherwise these types would be numbers, like a Date, and an Instant would have too many
        // digits.
        for (Class<?> type : PARSERS.keySet()) {
            mapper.withConfigOverride(type, it -> it.setFormat(JsonFormat.Value.forShape(JsonFormat.Shape.STRING)));
        }

        mapper.addModule(new SimpleModule(IsoTimes.class.getName()).setDeserializerModifier(new IsoTimes()))
                // The zone of a time is part of its value.
                .disable(DateTimeFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE)
                .enable(DateTimeFeature.WRITE_DATES_WITH_ZONE_ID);
    }

    @Override
    public ValueDeserializer<?> modifyDeserializer(
            DeserializationConfig config, BeanDescription.Supplier description, ValueDeserializer<?> reader) {
        Function<String, Object> parse = PARSERS.get(description.getBeanClass());
        return parse == null ? reader : new Strict(reader, parse);
    }

    @Override
    public ValueDeserializer<?> modifyEnumDeserializer(
            DeserializationConfig config,
            JavaType type,
            BeanDescription.Supplier description,
            ValueDeserializer<?> reader) {
        return modifyDeserializer(config, description, reader);
    }

    private static final class Strict extends DelegatingDeserializer {
        /** Null if the field has a pattern of its own, which Jackson parses. */
        private final @Nullable Function<String, Object> parse;

        Strict(ValueDeserializer<?> reader, @Nullable Function<String, Object> parse) {
            super(reader);
            this.parse = parse;
        }

        @Override
        protected ValueDeserializer<?> newDelegatingInstance(ValueDeserializer<?> reader) {
            return new Strict(reader, parse);
        }

        /** A field with {@code @JsonFormat} is read in the format that the application chose. */
        @Override
        public ValueDeserializer<?> createContextual(DeserializationContext context, @Nullable BeanProperty field) {
            JsonFormat format = field == null ? null : field.getAnnotation(JsonFormat.class);
            // Writers disagree on whether January is 0 or 1, so a Month is always its name.
            if (format == null || handledType() == Month.class) {
                return this;
            }

            ValueDeserializer<?> chosen = getDelegatee().createContextual(context, field);
            if (format.shape().isNumeric() || format.shape() == JsonFormat.Shape.ARRAY) {
                return chosen;
            }
            return format.pattern().isEmpty() ? this : new Strict(chosen, null);
        }

        @Override
        public Object deserialize(JsonParser parser, DeserializationContext context) {
            if (!parser.hasToken(JsonToken.VALUE_STRING)) {
                return context.handleUnexpectedToken(handledType(), parser);
            }
            if (parse == null) {
                return super.deserialize(parser, context);
            }

            try {
                return parse.apply(parser.getString());
            } catch (DateTimeException | IllegalArgumentException e) {
                throw context.weirdStringException(parser.getString(), handledType(), e.getMessage());
            }
        }
    }
}
