package mumbai.gossip.values;

import com.fasterxml.jackson.annotation.JsonIgnore;
import java.util.List;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.DeserializationConfig;
import tools.jackson.databind.JacksonModule;
import tools.jackson.databind.deser.ValueDeserializerModifier;
import tools.jackson.databind.introspect.AnnotatedField;
import tools.jackson.databind.introspect.BeanPropertyDefinition;
import tools.jackson.databind.introspect.POJOPropertyBuilder;
import tools.jackson.databind.module.SimpleModule;

/**
 * Reads the property "enabled" into a hidden field {@code isEnabled}, if its getter {@code isEnabled()} has no setter.
 * Kotlin and Lombok generate such classes, and Jackson would write the flag but silently skip it in a read.
 *
 * <p>The link exists only for reading. Renaming the field instead would change stored forms, such as the order of a
 * class that is written as an array.
 */
final class FlagFields extends ValueDeserializerModifier {
    private static final long serialVersionUID = 1L;

    private FlagFields() {}

    static JacksonModule module() {
        return new SimpleModule(FlagFields.class.getName()).setDeserializerModifier(new FlagFields());
    }

    static boolean isIgnored(AnnotatedField field) {
        JsonIgnore mark = field.getAnnotation(JsonIgnore.class);
        return mark != null && mark.value();
    }

    @Override
    public List<BeanPropertyDefinition> updateProperties(
            DeserializationConfig config, BeanDescription.Supplier type, List<BeanPropertyDefinition> properties) {
        for (AnnotatedField field : type.getClassInfo().fields()) {
            if (isHiddenFlag(field, properties)) {
                properties.forEach(property -> link(field, property));
            }
        }
        return properties;
    }

    private static boolean isHiddenFlag(AnnotatedField field, List<BeanPropertyDefinition> properties) {
        boolean isFlag = field.getRawType() == boolean.class || field.getRawType() == Boolean.class;
        return isFlag
                && !field.isTransient()
                && !isIgnored(field)
                && properties.stream().noneMatch(property -> field.equals(property.getField()));
    }

    private static void link(AnnotatedField field, BeanPropertyDefinition property) {
        boolean isItsGetter =
                property.hasGetter() && property.getGetter().getName().equals(field.getName());
        if (isItsGetter && !property.couldDeserialize() && property instanceof POJOPropertyBuilder builder) {
            builder.addField(field, /* name= */ null, /* explName= */ false, /* visible= */ true, /* ignored= */ false);
        }
    }
}
