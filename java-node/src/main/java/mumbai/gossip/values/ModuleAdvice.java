package mumbai.gossip.values;

import java.util.Optional;
import tools.jackson.core.JacksonException;
import tools.jackson.databind.ObjectMapper;
import tools.jackson.databind.exc.InvalidDefinitionException;
import tools.jackson.databind.exc.ValueInstantiationException;

/** Explains how to give Jackson access to a class in one of the application's modules. */
final class ModuleAdvice {
    private ModuleAdvice() {}

    /** Returns what to do if Jackson has failed on a class whose package is not open to it. */
    static Optional<String> after(JacksonException failure) {
        if (failure instanceof InvalidDefinitionException invalid && invalid.getType() != null) {
            return open(invalid.getType().getRawClass());
        }

        // Jackson finds out only when it calls a constructor, a getter or a setter.
        if (failure.getCause() instanceof IllegalAccessException && failure instanceof ValueInstantiationException it) {
            return open(it.getType().getRawClass());
        }
        if (failure.getCause() instanceof IllegalAccessException
                && !failure.getPath().isEmpty()) {
            Object owner = failure.getPath().getLast().from();
            return open(owner instanceof Class<?> type ? type : owner.getClass());
        }
        return Optional.empty();
    }

    private static Optional<String> open(Class<?> type) {
        Module jackson = ObjectMapper.class.getModule();
        if (isPartOfJdk(type) || type.getModule().isOpen(type.getPackageName(), jackson)) {
            return Optional.empty();
        }

        String target = jackson.isNamed() ? " to " + jackson.getName() : "";
        return Optional.of("add `opens " + type.getPackageName() + target + ";` to the module "
                + type.getModule().getName());
    }

    private static boolean isPartOfJdk(Class<?> type) {
        ClassLoader loader = type.getClassLoader();
        return loader == null || loader.equals(ClassLoader.getPlatformClassLoader());
    }
}
