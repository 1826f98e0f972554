package mumbai.gossip.values;

import java.time.Month;
import tools.jackson.databind.MapperFeature;
import tools.jackson.databind.SerializationFeature;
import tools.jackson.databind.cfg.DateTimeFeature;
import tools.jackson.databind.cfg.EnumFeature;
import tools.jackson.databind.json.JsonMapper;
import tools.jackson.databind.module.SimpleModule;
import tools.jackson.databind.ser.std.ToStringSerializer;
import tools.jackson.databind.util.StdDateFormat;

/**
 * Keeps the default mapper's JSON as Jackson 2 wrote and read it, because stored values outlive a
 * release. With Jackson 3's defaults, many stored values would be unreadable, or would silently
 * lose a field.
 */
final class StoredForms {
    private StoredForms() {}

    static void configure(JsonMapper.Builder mapper) {
        SimpleModule months =
                new SimpleModule(StoredForms.class.getName()).addSerializer(Month.class, ToStringSerializer.instance);

        mapper.addModules(months, Locales.module())
                // A Date is a number, or as a map key a string that ends with +00:00. Setting a
                // format disables numbers.
                .defaultDateFormat(new StdDateFormat().withZeroOffsetAsZ(false))
                .enable(DateTimeFeature.WRITE_DATES_AS_TIMESTAMPS)
                // An enum constant is its name.
                .disable(EnumFeature.READ_ENUMS_USING_TO_STRING, EnumFeature.WRITE_ENUMS_USING_TO_STRING)
                // The names of properties, and their order in a bean that is written as an array.
                .accessorNaming(new AccessorNames())
                .serializerFactory(new RepeatedTypeIds(null))
                .disable(MapperFeature.FIX_FIELD_NAME_UPPER_CASE_PREFIX, MapperFeature.SORT_PROPERTIES_ALPHABETICALLY)
                // Final fields and lists without a setter are filled, and a missing field keeps its
                // default.
                .enable(MapperFeature.ALLOW_FINAL_FIELDS_AS_MUTATORS, MapperFeature.USE_GETTERS_AS_SETTERS)
                .disable(MapperFeature.DETECT_PARAMETER_NAMES)
                // A class without properties is refused, because {} would lose its content.
                .enable(SerializationFeature.FAIL_ON_EMPTY_BEANS);
    }
}
