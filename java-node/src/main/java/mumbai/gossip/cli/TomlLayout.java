package mumbai.gossip.cli;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * What the parser does not report about the lines of a valid TOML file, by their indices.
 *
 * @param statements the lines that begin neither in a string nor in an inline table
 */
record TomlLayout(List<Integer> statements, Map<Integer, String> comments) {
    /** Strings, comments, braces and line feeds. The loops are possessive, so that a long string needs no stack. */
    private static final Pattern TOKEN = Pattern.compile(
            String.join(
                    "|",
                    "\"{3}(?:[^\"\\\\]|\\\\.|\"(?!\"\"))*+\"{3,5}",
                    "'{3}.*?'{3,5}",
                    "\"(?:[^\"\\\\]|\\\\.)*+\"",
                    "'[^']*'",
                    "#[^\n]*",
                    "[{}\n]"),
            Pattern.DOTALL);

    static TomlLayout of(String text) {
        TomlLayout layout = new TomlLayout(new ArrayList<>(List.of(0)), new TreeMap<>());
        int line = 0;
        int depth = 0;
        for (Matcher tokens = TOKEN.matcher(text); tokens.find(); ) {
            String token = tokens.group();
            line += (int) token.chars().filter(c -> c == '\n').count();
            switch (token.charAt(0)) {
                case '{' -> depth++;
                case '}' -> depth--;
                case '#' -> layout.comments.put(line, token);
                case '\n' -> {
                    if (depth == 0) {
                        layout.statements.add(line);
                    }
                }
                default -> {}
            }
        }
        return layout;
    }
}
