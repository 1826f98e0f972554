package mumbai.gossip.cli;

import java.util.Map;
import mumbai.gossip.config.Parameter;
import org.jspecify.annotations.Nullable;

/** Rewrites the library's messages for the command line, where options have other names. */
final class FlagNames {
    private static final Map<String, String> FLAGS = Map.of(
            "Builder.keyFile", "--key-file",
            "Builder.allowUnencrypted(true)", "--allow-unencrypted",
            "Builder.advertise", "--advertise",
            "Builder.cluster", "--cluster",
            "Plain.REFUSE", "--plain refuse",
            "a non-loopback host", "--host");

    private FlagNames() {}

    /** Replaces each library option in a message with its flag. */
    static String translate(@Nullable String message) {
        String translated = String.valueOf(message);
        for (Map.Entry<String, String> name : FLAGS.entrySet()) {
            translated = translated.replace(name.getKey(), name.getValue());
        }
        for (Parameter parameter : Parameter.values()) {
            translated = translated.replace("Parameter." + parameter.name(), "--" + parameter.flag());
        }
        return translated;
    }
}
