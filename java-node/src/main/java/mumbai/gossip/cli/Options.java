package mumbai.gossip.cli;

import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.DoubleNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.fasterxml.jackson.databind.node.TextNode;
import com.fasterxml.jackson.dataformat.toml.TomlMapper;
import com.fasterxml.jackson.dataformat.toml.TomlReadFeature;
import java.io.IOException;
import java.nio.charset.CharacterCodingException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.runtime.LiteralPath;
import mumbai.gossip.runtime.TextFile;
import mumbai.gossip.wire.CanonicalJson;
import mumbai.gossip.wire.Json;
import mumbai.gossip.wire.Reason;
import mumbai.gossip.wire.RefusedException;

/**
 * The settings of {@code run}, from flags and from a TOML file. The file uses the same names with
 * {@code _} for {@code -}.
 */
final class Options {
    private static final List<String> PAIRS = List.of("metadata", "set", "register");
    private static final List<String> FROM_ENVIRONMENT = List.of("id", "advertise");
    private static final Map<String, Option> TABLE = new LinkedHashMap<>();

    private record Option(String value, String help) {}

    static {
        TABLE.put("id", new Option("ID", "node id of 1 to 64 characters, or @hostname [$MUMBAI_GOSSIP_ID]"));
        TABLE.put("host", new Option("HOST", "address to listen on [127.0.0.1]"));
        TABLE.put("port", new Option("PORT", "UDP port to listen on, or 0 for any free port [0]"));
        TABLE.put("advertise", new Option("HOST[:PORT]", "address that peers use [$MUMBAI_GOSSIP_ADVERTISE]"));
        TABLE.put("seed", new Option("HOST:PORT", "seed node to join through; may be repeated"));
        TABLE.put("cluster", new Option("NAME", "cluster name; nodes ignore peers that have a different name"));
        TABLE.put("legacy", new Option("[BOOL]", "also accept version 0 messages [false]"));
        TABLE.put("key-file", new Option("FILE", "file with the encryption keys (see keygen); reloaded on change"));
        TABLE.put("plain", new Option("MODE", "with --key-file, whether to send, accept or refuse plaintext [refuse]"));
        TABLE.put("metadata", new Option("KEY=VALUE", "metadata to publish to peers; may be repeated"));
        TABLE.put("set", new Option("KEY=VALUE", "write a JSON value or a string at startup; may be repeated"));
        TABLE.put("register", new Option("KEY=VALUE", "like --set, but visible only while this node is alive"));
        TABLE.put("state-dir", new Option("DIR", "directory for state that survives restarts; one for each node"));
        TABLE.put("lease-ms", new Option("N", "keep registrations visible for this long after the node is gone [0]"));
        TABLE.put("config", new Option("FILE", "TOML file with these settings in snake_case; flags override it"));
        TABLE.put("log", new Option("LEVEL", "log level: off, error, warn, info, debug or trace [info]"));
        TABLE.put("log-format", new Option("FORMAT", "log format: text, or json for one object per line [text]"));
        for (Parameter parameter : Parameter.values()) {
            TABLE.put(parameter.flag(), new Option("N", parameter.meaning() + " [" + parameter.defaultValue() + "]"));
        }
    }

    private final Map<String, List<String>> values = new HashMap<>();
    /** The tables of the file, with the types that it gives their values. */
    private final Map<String, Map<String, JsonNode>> tables = new HashMap<>();
    /** Keeps the warnings about a value from being logged twice. */
    private final Map<String, Map<String, JsonNode>> parsedPairs = new HashMap<>();
    /** Where settings stand in the file, for errors. */
    private final Map<String, String> places = new HashMap<>();

    private List<Misplaced> misplaced = List.of();

    private Options() {}

    /** One line for each flag. */
    static String help() {
        StringBuilder help = new StringBuilder();
        TABLE.forEach((name, option) ->
                help.append(String.format("  --%-34s %s%n", name + " " + option.value(), option.help())));
        return help.toString();
    }

    /** Returns whether an argument is a flag that takes the next argument as its value. */
    static boolean needsValue(String argument) {
        return argument.startsWith("--") && !argument.equals("--legacy") && TABLE.containsKey(argument.substring(2));
    }

    /** Reads flags, environment and file; the first of these that has an option wins. */
    static Options parse(List<String> arguments, Map<String, String> environment) throws UsageException, IOException {
        // The JVM has replaced what it could not read.
        boolean isUtf8 = System.getProperty("native.encoding", "UTF-8").equals("UTF-8");
        if (!isUtf8 && arguments.stream().anyMatch(argument -> argument.indexOf('\uFFFD') >= 0)) {
            throw new UsageException(
                    "an argument has characters that this locale cannot represent; set LC_ALL=C.UTF-8, or use --config");
        }
        Options flags = new Options();
        for (int i = 0; i < arguments.size(); i++) {
            String argument = arguments.get(i);
            int equals = argument.indexOf('=');
            String flag = equals < 0 ? argument : argument.substring(0, equals);
            if (!flag.startsWith("--") || !TABLE.containsKey(flag.substring(2))) {
                throw unexpected(flag, meant(flag));
            }
            boolean last = i + 1 == arguments.size();
            if (equals >= 0) {
                flags.add(flag.substring(2), argument.substring(equals + 1));
            } else if (flag.equals("--legacy") && (last || arguments.get(i + 1).startsWith("--"))) {
                flags.add("legacy", "true");
            } else if (last) {
                throw new UsageException(flag + " needs a value");
            } else {
                flags.add(flag.substring(2), arguments.get(++i));
            }
        }
        Options options = flags.has("config") ? file(flags.text("config", null)) : new Options();
        for (String name : FROM_ENVIRONMENT) {
            String value = environment.getOrDefault("MUMBAI_GOSSIP_" + name.toUpperCase(Locale.ROOT), "");
            if (!value.isEmpty()) {
                options.values.put(name, List.of(value));
            }
        }
        options.values.putAll(flags.values);
        options.places.keySet().removeAll(flags.values.keySet());
        return options;
    }

    /** Names an unknown flag, but neither its value nor a stray argument, which may be secrets. */
    static UsageException unexpected(String argument, String advice) {
        String flag = argument.split("=", 2)[0];
        return new UsageException(
                flag.matches("--\\S*|-.")
                        ? "unknown flag " + flag + advice + "; see --help"
                        : "unexpected argument <hidden>; give each flag one value, and quote spaces; see --help");
    }

    /** Advice for a flag that is cut off or too long, such as `--seeds`. */
    private static String meant(String flag) {
        return TABLE.keySet().stream()
                .map(name -> "--" + name)
                .filter(known -> flag.length() > 4 && (flag.startsWith(known) || known.startsWith(flag)))
                .findFirst()
                .map(known -> "; did you mean " + known + "?")
                .orElse("");
    }

    /** Whether a value is a date, or no finite number. */
    private static boolean hasNoJson(JsonNode value) {
        boolean isOne = value.isPojo() || value.isFloatingPointNumber() && !Double.isFinite(value.doubleValue());
        for (JsonNode part : value) {
            isOne |= hasNoJson(part);
        }
        return isOne;
    }

    /** A TOML float is a double, but Jackson reads it as a decimal, which the node would not round. */
    private static JsonNode withDoubles(JsonNode value) {
        if (value instanceof ObjectNode object) {
            object.properties().forEach(field -> field.setValue(withDoubles(field.getValue())));
        } else if (value instanceof ArrayNode array) {
            for (int i = 0; i < array.size(); i++) {
                array.set(i, withDoubles(array.get(i)));
            }
        }
        return value.isBigDecimal() ? new DoubleNode(value.doubleValue()) : value;
    }

    private static String place(String path, String text, String key) {
        Matcher found = Pattern.compile("(?m)^[ \t\\[]*([\"']?)" + Pattern.quote(key) + "\\1[ \t]*[=.\\]]")
                .matcher(text);
        long before = found.find() ? text.substring(0, found.start()).lines().count() : 0;
        return path + ": line " + (before + 1) + ": `" + key + "`";
    }

    private static String kind(String name) {
        if (PAIRS.contains(name)) {
            return "a table such as {key = 1}";
        }
        return name.equals("seed") ? "a list such as [\"HOST:PORT\"]" : "a single value";
    }

    private static boolean isSetting(String key) {
        return TABLE.containsKey(key.replace('_', '-')) && !key.equals("config");
    }

    private static String unknown(String name, JsonNode value) {
        if (name.startsWith("http") || name.equals("dns")) {
            return " is unknown; only the Rust node has it";
        } else if (isSetting(name)) {
            return " is unknown; write `" + name.replace('-', '_') + "`";
        }
        return value.isObject() ? " is unknown; settings need no section" : " is unknown; see --help";
    }

    private static Options file(String path) throws UsageException, IOException {
        Options options = new Options();
        // Not a constant: few nodes need it, and it loads slowly. It keeps dates apart from texts.
        TomlMapper toml =
                TomlMapper.builder().enable(TomlReadFeature.PARSE_JAVA_TIME).build();
        String text = "";
        try {
            text = TextFile.decode(TextFile.read(path));
            JsonNode settings = toml.readTree(text);
            for (Map.Entry<String, JsonNode> setting : settings.properties()) {
                String name = setting.getKey().replace('_', '-');
                JsonNode value = setting.getValue();
                boolean known = isSetting(name) && setting.getKey().indexOf('-') < 0;
                if (!known || PAIRS.contains(name) != value.isObject() || name.equals("seed") != value.isArray()) {
                    throw new UsageException(place(path, text, setting.getKey())
                            + (known ? " must be " + kind(name) : unknown(name, value)));
                }
                options.places.put(name, place(path, text, setting.getKey()));
                for (Map.Entry<String, JsonNode> pair : value.properties()) {
                    if (hasNoJson(pair.getValue())) {
                        throw new UsageException(
                                place(path, text, pair.getKey()) + " needs quotes: JSON has no dates, inf or nan");
                    }
                    options.tables
                            .computeIfAbsent(name, any -> new LinkedHashMap<>())
                            .put(pair.getKey(), withDoubles(pair.getValue()));
                }
                for (JsonNode element : value.isArray() ? value : List.of(value)) {
                    // Such as the cluster 1.10, which would become 1.1.
                    if (element.isFloatingPointNumber()
                            && TABLE.get(name).value().length() > 1
                            && !name.equals("port")) {
                        throw new UsageException(place(path, text, setting.getKey()) + " must be a quoted string");
                    }
                    if (!value.isObject()) {
                        options.add(name, element.asText());
                    }
                }
            }
            options.misplaced = Misplaced.find(path, text, toml, name -> isSetting(name) && !settings.has(name));
            return options;
        } catch (JsonProcessingException e) {
            int line = e.getLocation() == null ? 0 : e.getLocation().getLineNr();
            boolean hasPath = text.lines()
                    .skip(Math.max(0, line - 1))
                    .findFirst()
                    .orElse("")
                    .contains("\\");
            throw new UsageException(path + ": line " + line + ": "
                    + e.getOriginalMessage().lines().findFirst().orElse("not TOML")
                    + (hasPath ? "; write a path with \\ in single quotes" : ""));
        } catch (CharacterCodingException e) {
            throw new UsageException(path + " is neither UTF-8 nor UTF-16; save it as UTF-8");
        } catch (IllegalArgumentException e) {
            throw new UsageException(path + ": " + e.getMessage());
        } catch (IOException e) {
            if (Files.isRegularFile(Path.of(path))) {
                throw new IOException("cannot read " + path + ": " + e.getMessage(), e);
            }
            throw new UsageException(
                    path + " is not a file" + LiteralPath.shellAdvice(path).orElse(""));
        }
    }

    private void add(String name, String value) {
        values.computeIfAbsent(name, any -> new ArrayList<>()).add(value);
    }

    /** The keys of the file that look like settings but are in a table. */
    List<Misplaced> misplaced() {
        return misplaced;
    }

    boolean has(String name) {
        return values.containsKey(name);
    }

    /** All values of a flag. */
    List<String> all(String name) {
        return values.getOrDefault(name, List.of());
    }

    /** The last value of a flag. */
    String text(String name, String otherwise) {
        return has(name) ? all(name).get(all(name).size() - 1) : otherwise;
    }

    long number(String name, long otherwise) throws UsageException {
        String text = text(name, Long.toString(otherwise));
        try {
            return Long.parseLong(text);
        } catch (NumberFormatException e) {
            throw new UsageException(places.getOrDefault(name, "--" + name) + " must be a number, not " + text);
        }
    }

    boolean flag(String name) throws UsageException {
        String text = text(name, "false");
        if (!text.equals("true") && !text.equals("false")) {
            throw new UsageException(places.getOrDefault(name, "--" + name) + " must be true or false, not " + text);
        }
        return text.equals("true");
    }

    /** A table of the file, and the values {@code KEY=VALUE} of its flag as JSON or else text. */
    Map<String, JsonNode> pairs(String name) throws UsageException {
        if (!parsedPairs.containsKey(name)) {
            parsedPairs.put(name, parsePairs(name));
        }
        return parsedPairs.get(name);
    }

    private Map<String, JsonNode> parsePairs(String name) throws UsageException {
        Map<String, JsonNode> pairs = new LinkedHashMap<>(tables.getOrDefault(name, Map.of()));
        for (String pair : all(name)) {
            int equals = pair.indexOf('=');
            if (equals < 1) {
                throw new UsageException("--" + name + " must be KEY=VALUE, not " + pair);
            }
            String key = pair.substring(0, equals);
            String value = pair.substring(equals + 1);
            if (key.endsWith(" ")) {
                // As in a configuration file.
                key = key.strip();
                value = value.strip();
            }
            JsonNode json;
            try {
                json = Json.value(value, Json.MAX_DEPTH);
                // Such as the version 1.10.
                boolean changes = json.isNumber() && !CanonicalJson.text(json).equals(value.strip());
                json = changes ? new TextNode(value) : json;
                if (json.isContainerNode() && value.matches("(?s).*\\d{16}.*")) {
                    // Keeps all digits, so that the node can refuse them. It loads slowly.
                    json = new ObjectMapper().readTree(value);
                }
            } catch (RefusedException | JsonProcessingException e) {
                if (e instanceof RefusedException refused && refused.reason() == Reason.JSON_DUPLICATE) {
                    throw new UsageException("--" + name + " `" + value + "` has a duplicate field; remove one");
                }
                json = new TextNode(value);
                if (value.startsWith("{") || value.startsWith("[")) {
                    // Some shells take its quotes out. The log starts after this class loads.
                    System.getLogger(Options.class.getName())
                            .log(
                                    System.Logger.Level.WARNING,
                                    CanonicalJson.printable(json) + " is not JSON, so it is stored as a string");
                }
            }
            pairs.put(key, json);
        }
        return pairs;
    }
}
