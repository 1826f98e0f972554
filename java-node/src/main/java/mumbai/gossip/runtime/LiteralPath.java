package mumbai.gossip.runtime;

import java.util.Optional;
import java.util.regex.Pattern;

/** Recognizes paths that were written for a shell. */
public final class LiteralPath {
    /** Matches {@code ~} at the start of a path's component, and the start of a variable or a command substitution. */
    private static final Pattern FOR_SHELL = Pattern.compile("(^|[/\\\\])~|\\$[A-Za-z_{(]");

    private LiteralPath() {}

    /** Returns the advice to append to a message about a path, if a shell would have expanded a part of the path. */
    public static Optional<String> shellAdvice(String path) {
        return FOR_SHELL.matcher(path).find()
                ? Optional.of("; `~` and `$` are not expanded, so write the full path")
                : Optional.empty();
    }
}
