package mumbai.gossip.values;

import com.fasterxml.jackson.annotation.JacksonAnnotationsInside;
import java.lang.annotation.Annotation;
import java.util.List;
import org.jspecify.annotations.Nullable;
import tools.jackson.databind.JacksonModule;
import tools.jackson.databind.cfg.MapperConfig;
import tools.jackson.databind.introspect.Annotated;
import tools.jackson.databind.introspect.AnnotatedClass;
import tools.jackson.databind.introspect.NopAnnotationIntrospector;
import tools.jackson.databind.module.SimpleModule;
import tools.jackson.databind.util.ClassUtil;

/**
 * Refuses Jackson 2's types and databind annotations. Jackson 3 would store a tree as the results
 * of its getters, and would ignore an annotation that renames a field or masks a password.
 */
final class Jackson2Guard extends NopAnnotationIntrospector {
    private static final long serialVersionUID = 1L;

    private static final String OLD = "com.fasterxml.jackson.";
    private static final String NEW = "tools.jackson.";

    /** Not a {@code JacksonException}, because Jackson ignores those while it prepares a reader. */
    static final class Refusal extends RuntimeException {
        private static final long serialVersionUID = 1L;

        Refusal(String user, String name) {
            super(user + " uses " + name + ", which belongs to Jackson 2; use its replacement in " + NEW + "*");
        }
    }

    static JacksonModule module() {
        return new SimpleModule(Jackson2Guard.class.getName()) {
            @Override
            public void setupModule(SetupContext context) {
                context.insertAnnotationIntrospector(new Jackson2Guard());
            }
        };
    }

    @Override
    public @Nullable Object findSerializer(MapperConfig<?> config, Annotated element) {
        // A generated class has no class file, but reflection sees its annotations if Jackson 2 is
        // present.
        List<String> loaded =
                element.annotations().map(it -> it.annotationType().getName()).toList();
        checkAnnotations(element.getName(), loaded);

        if (element instanceof AnnotatedClass) {
            for (Class<?> type : ClassUtil.findRawSuperTypes(element.getRawType(), null, /* addClassItself= */ true)) {
                if (type.getName().startsWith(OLD + "databind.")) {
                    throw new Refusal("the value", type.getName());
                }
                checkClassFile(type);
                checkClassFile(config.findMixInClassFor(type));
            }
        }
        return null;
    }

    @Override
    public @Nullable Object findDeserializer(MapperConfig<?> config, Annotated element) {
        return findSerializer(config, element);
    }

    @Override
    public @Nullable Object findKeySerializer(MapperConfig<?> config, Annotated element) {
        return findSerializer(config, element);
    }

    @Override
    public @Nullable Object findKeyDeserializer(MapperConfig<?> config, Annotated element) {
        return findSerializer(config, element);
    }

    /** An application's own annotation, such as {@code @Masked}, can stand for one of Jackson 2. */
    @Override
    public boolean isAnnotationBundle(Annotation annotation) {
        if (annotation.annotationType().isAnnotationPresent(JacksonAnnotationsInside.class)) {
            checkClassFile(annotation.annotationType());
        }
        return false;
    }

    private static void checkClassFile(@Nullable Class<?> type) {
        if (type != null && !ClassUtil.isJDKClass(type)) {
            CompiledAnnotations.of(type).forEach(names -> checkAnnotations(type.getName(), names));
        }
    }

    /** Accepts an annotation of Jackson 2 only beside its replacement, so that a class can serve both versions. */
    private static void checkAnnotations(String owner, List<String> names) {
        for (String name : names) {
            if (name.startsWith(OLD + "databind.") && !names.contains(name.replace(OLD, NEW))) {
                throw new Refusal(owner, "@" + name);
            }
        }
    }
}
