package mumbai.gossip.cli;

import java.util.function.UnaryOperator;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Keeps secrets out of errors, which quote the argument that caused them. */
final class Secrets {
    private static final String HIDDEN = "<hidden>";
    private static final Pattern ARGUMENT = Pattern.compile("[^\\s`'\"]+");
    private static final Pattern WORD = Pattern.compile("[A-Za-z0-9/._-]+");
    /** Half the digits of a key or a generated token, so that a damaged copy is hidden too. */
    private static final Pattern DIGITS = Pattern.compile("[0-9a-fA-F]{32}");

    private Secrets() {}

    /** Hides the credentials in addresses, and encryption keys and generated tokens outside paths. */
    static String hide(String message) {
        String withoutCredentials = replace(ARGUMENT, message, Secrets::hideCredentials);
        return replace(WORD, withoutCredentials, word -> hasSecret(word) ? HIDDEN : word);
    }

    private static String replace(Pattern pattern, String text, UnaryOperator<String> replacement) {
        return pattern.matcher(text).replaceAll(found -> Matcher.quoteReplacement(replacement.apply(found.group())));
    }

    /** Handles {@code SCHEME://CREDENTIALS@HOST} and {@code USER:PASSWORD@HOST}. */
    private static String hideCredentials(String word) {
        int at = word.lastIndexOf('@');
        String before = word.substring(0, Math.max(0, at));
        if (!before.contains(":")) {
            return word;
        }

        int separator = before.indexOf("://");
        String scheme = separator < 0 ? "" : before.substring(0, separator + "://".length());
        return scheme + HIDDEN + word.substring(at);
    }

    /** Paths are not hidden, because a container's id in a path looks like a key. */
    private static boolean hasSecret(String word) {
        return !word.contains("/") && DIGITS.matcher(word).find();
    }
}
