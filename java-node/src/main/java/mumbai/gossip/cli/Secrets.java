package mumbai.gossip.cli;

import java.util.function.UnaryOperator;
import java.util.regex.MatchResult;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.jspecify.annotations.NullMarked;

/** Keeps secrets out of errors, which quote the argument that caused them. */
@NullMarked
final class Secrets {
    private static final String HIDDEN = "<hidden>";
    private static final Pattern ARGUMENT = Pattern.compile("[^\\s`'\"]+");
    private static final Pattern WORD = Pattern.compile("[A-Za-z0-9+/._-]+");
    private static final Pattern RUN = Pattern.compile("[A-Za-z0-9]{16,}");
    private static final Pattern RANDOM = Pattern.compile("[0-9a-fA-F]{32,}|(?=.*[0-9])(?=.*[a-z])(?=.*[A-Z]).*");

    private Secrets() {}

    /** Hides the credentials in addresses, and the words that look like generated secrets. */
    static String hide(String message) {
        String withoutCredentials = replace(ARGUMENT, message, Secrets::hideCredentials);
        return replace(WORD, withoutCredentials, word -> isGenerated(word) ? HIDDEN : word);
    }

    private static String replace(Pattern pattern, String text, UnaryOperator<String> replacement) {
        return pattern.matcher(text).replaceAll(found -> Matcher.quoteReplacement(replacement.apply(found.group())));
    }

    /** Handles {@code SCHEME://CREDENTIALS@HOST} and {@code USER:PASSWORD@HOST}. */
    private static String hideCredentials(String word) {
        int at = word.lastIndexOf('@');
        String before = word.substring(0, Math.max(0, at));
        String scheme = before.contains("://") ? before.substring(0, before.indexOf("://") + "://".length()) : "";
        return before.contains(":") ? scheme + HIDDEN + word.substring(at) : word;
    }

    /** Hexadecimal or Base64. An absolute path stays, because it may contain the id of a container. */
    private static boolean isGenerated(String word) {
        return !word.startsWith("/")
                && RUN.matcher(word).results().map(MatchResult::group).anyMatch(RANDOM.asMatchPredicate());
    }
}
