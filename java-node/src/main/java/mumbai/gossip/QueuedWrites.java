package mumbai.gossip;

import com.fasterxml.jackson.databind.JsonNode;
import java.util.Map;
import java.util.concurrent.ConcurrentSkipListMap;
import mumbai.gossip.MumbaiGossipProtocol.RefusedWriteException;
import mumbai.gossip.protocol.Machine;
import mumbai.gossip.protocol.Now;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.RefusedException;

/** Writes that wait for the next start. */
final class QueuedWrites {
    private final String nodeId;
    private final Map<String, Write> waiting = new ConcurrentSkipListMap<>();

    record Write(JsonNode value, boolean registered) {}

    QueuedWrites(String nodeId) {
        this.nodeId = nodeId;
    }

    void add(String key, Write write) {
        try {
            Entry.of(
                    key,
                    Entry.checked(key, write.value()),
                    System.currentTimeMillis(),
                    nodeId,
                    false,
                    write.registered());
            waiting.put(key, write);
        } catch (RefusedException e) {
            throw new RefusedWriteException(key, e);
        }
    }

    Write get(String key) {
        return waiting.get(key);
    }

    boolean remove(String key) {
        return waiting.remove(key) != null;
    }

    void clear() {
        waiting.clear();
    }

    void applyTo(Machine machine, Now now) {
        waiting.forEach((key, write) -> write(machine, now, key, write));
    }

    static void write(Machine machine, Now now, String key, Write write) {
        try {
            machine.write(now, key, write.value(), write.registered());
        } catch (RefusedException e) {
            throw new RefusedWriteException(key, e);
        }
    }
}
