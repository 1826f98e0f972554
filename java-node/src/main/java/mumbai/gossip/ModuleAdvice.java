package mumbai.gossip;

import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.exc.InvalidDefinitionException;
import java.util.Optional;

/** Explains how to give Jackson access to a class in one of the application's modules. */
final class ModuleAdvice {
    private ModuleAdvice() {}

    /** Returns what to do if Jackson has failed on a class whose package is not open to it. */
    static Optional<String> after(Exception failure) {
        if (!(failure instanceof InvalidDefinitionException invalid) || invalid.getType() == null) {
            return Optional.empty();
        }

        Class<?> type = invalid.getType().getRawClass();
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
