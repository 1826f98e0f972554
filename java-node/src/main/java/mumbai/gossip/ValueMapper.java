package mumbai.gossip;

import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.json.JsonMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.Map;
import mumbai.gossip.MumbaiGossipProtocol.MumbaiNode.NodeState;
import mumbai.gossip.protocol.State;
import mumbai.gossip.wire.CanonicalJson;
import mumbai.gossip.wire.Entry;

/** Converts between Java values and JSON. */
final class ValueMapper {
    static final TypeReference<Map<String, Object>> JSON_OBJECT = new TypeReference<>() {};
    private static final TypeReference<Object> JSON_VALUE = new TypeReference<>() {};

    private ValueMapper() {}

    /** Loaded on first use: a node that gets and returns only JSON starts much faster without it. */
    private static final class Mapper {
        private static final ObjectMapper INSTANCE = JsonMapper.builder().build();
    }

    static JsonNode json(Object value) {
        return value instanceof JsonNode json ? json : Mapper.INSTANCE.valueToTree(value);
    }

    static Object plain(Entry entry) {
        return entry == null ? null : plain(entry.value());
    }

    static Map<String, Object> plain(ObjectNode object) {
        return plain(object, JSON_OBJECT);
    }

    static NodeState state(State state) {
        return state == null ? null : NodeState.valueOf(state.name());
    }

    static Object plain(JsonNode value) {
        return plain(value, JSON_VALUE);
    }

    /** The value as plain Java, the same on every node, its writer included. */
    static <T> T plain(JsonNode value, TypeReference<T> type) {
        try {
            return Mapper.INSTANCE.readValue(CanonicalJson.bytes(value), type);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }
}
