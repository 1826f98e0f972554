package mumbai.gossip.values;

import com.fasterxml.jackson.annotation.JsonProperty;
import tools.jackson.databind.cfg.PackageVersion;

/**
 * Checks the versions of Jackson that the application's build has selected. Spring Boot overrides
 * the versions that a library asks for, and Jackson would fail only at the first typed value, with
 * a {@code NoClassDefFoundError}.
 */
final class JacksonVersions {
    private JacksonVersions() {}

    /** Throws an {@link IllegalStateException} that names the remedy if a part of Jackson is too old. */
    static void check() {
        int minor = PackageVersion.VERSION.getMinorVersion();
        if (minor == 0) {
            throw new IllegalStateException("mumbai-gossip needs jackson-databind 3.1 or newer, but found "
                    + PackageVersion.VERSION + "; upgrade it, or on Spring Boot 4, upgrade Spring Boot");
        }

        // jackson-annotations has no version constant, so look for the newest annotation that
        // databind uses.
        String newest = minor == 1 ? "JsonSerializeAs" : "JsonApplyView";
        if (JsonProperty.class.getResource(newest + ".class") == null) {
            throw new IllegalStateException("jackson-annotations is too old for jackson-databind "
                    + PackageVersion.VERSION + ", which mumbai-gossip uses; upgrade it, or on Spring Boot 3, set the"
                    + " build property jackson-bom.version to 2.23.1");
        }
    }
}
