package mumbai.gossip.cli;

import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.dataformat.toml.TomlMapper;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Predicate;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A key that has the name of a setting, but that TOML assigns to the {@code [section]} above it.
 *
 * @param place the file and the line
 */
record Misplaced(String place, String key) {
    private static final Pattern KEY = Pattern.compile("[ \t]*([\"']?)([\\w-]+)\\1[ \t]*[=.]");

    /**
     * The keys of a file that look like settings but are in a table. A key counts only if it starts
     * its line, because appending a line cannot put a key into an inline table. The parser reports no
     * positions, so each candidate is renamed after its line and then looked up in the parsed tables.
     */
    static List<Misplaced> find(String path, String text, TomlMapper toml, Predicate<String> isSetting)
            throws JsonProcessingException {
        String[] lines = text.split("\n", -1);
        Map<String, Misplaced> candidates = new LinkedHashMap<>();
        for (int i = 0; i < lines.length; i++) {
            Matcher start = KEY.matcher(lines[i]);
            if (start.lookingAt() && isSetting.test(start.group(2))) {
                String marker = start.group(2) + "--line-" + (i + 1);
                candidates.put(marker, new Misplaced(path + ": line " + (i + 1), start.group(2)));
                lines[i] = lines[i].substring(0, start.start(2)) + marker + lines[i].substring(start.end(2));
            }
        }
        Set<String> nested = new HashSet<>();
        toml.readTree(String.join("\n", lines)).forEach(value -> addKeys(value, nested));
        candidates.keySet().retainAll(nested);
        return List.copyOf(candidates.values());
    }

    private static void addKeys(JsonNode value, Set<String> keys) {
        value.properties().forEach(field -> keys.add(field.getKey()));
        value.forEach(part -> addKeys(part, keys));
    }

    /** Says what the key does instead, and what to do. */
    String describe(boolean isEncrypted) {
        boolean isOpen = (key.equals("key_file") || key.equals("key-file")) && !isEncrypted;
        return place + ": `" + key + "` is below a [section], so it is data and not a setting"
                + (isOpen ? ", and this node is unencrypted" : "")
                + "; move it above the first [section], or write the table inline if it is data";
    }
}
