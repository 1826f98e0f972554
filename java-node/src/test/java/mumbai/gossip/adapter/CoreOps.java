package mumbai.gossip.adapter;

import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.HexFormat;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import mumbai.gossip.protocol.Config;
import mumbai.gossip.protocol.Effects;
import mumbai.gossip.protocol.Machine;
import mumbai.gossip.protocol.Now;
import mumbai.gossip.protocol.Outcome;
import mumbai.gossip.wire.Address;
import mumbai.gossip.wire.Codec;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Keyring;
import mumbai.gossip.wire.Names;
import mumbai.gossip.wire.RefusedException;

/** The capability {@code core}: machines under handles. Each is locked while it works. */
final class CoreOps {
    private final Map<String, Node> nodes = new ConcurrentHashMap<>();

    /** A machine with its keys, or null. */
    private record Node(Machine machine, Keyring keyring) {}

    /** The result, or null if {@code core} does not have this operation. */
    ObjectNode handle(String op, Request request) throws AdapterException {
        return switch (op) {
            case "create" -> create(request);
            case "destroy" -> {
                node(request);
                nodes.remove(request.text("node"));
                yield JsonNodeFactory.instance.objectNode();
            }
            case "keys" -> {
                Node node = node(request);
                synchronized (node.machine()) {
                    yield replaceKeys(node, request);
                }
            }
            case "datagram", "tick", "set", "delete", "get", "stop", "leave", "state", "digest", "save" -> {
                Machine machine = node(request).machine();
                synchronized (machine) {
                    yield call(op, machine, request);
                }
            }
            default -> null;
        };
    }

    private ObjectNode create(Request request) throws AdapterException {
        Config config = request.object("config").config();
        Machine machine =
                new Machine(config, request.now(), request.object("config").saved(), Map.of());
        machine.inheritRegistrations(request.object("config").lease());
        if (nodes.putIfAbsent(request.text("node"), new Node(machine, config.keyring())) != null) {
            throw AdapterException.badRequest("node " + request.text("node") + " exists already");
        }
        return effects(machine);
    }

    private Node node(Request request) throws AdapterException {
        Node node = nodes.get(request.text("node"));
        if (node == null) {
            throw new AdapterException("unknown-node", "unknown node " + request.text("node"));
        }
        return node;
    }

    private static ObjectNode replaceKeys(Node node, Request request) throws AdapterException {
        if (node.keyring() == null) {
            throw AdapterException.badRequest("node " + request.text("node") + " was created without keys");
        }
        try {
            node.keyring().replace(request.text("keys"));
        } catch (IllegalArgumentException e) {
            throw AdapterException.badRequest(e.getMessage());
        }
        return effects(node.machine());
    }

    private static ObjectNode call(String op, Machine machine, Request request) throws AdapterException {
        ObjectNode result = JsonNodeFactory.instance.objectNode();
        Now now = request.now();
        try {
            switch (op) {
                case "datagram" -> {
                    ObjectNode outcome = outcome(machine.receive(now, address(request), request.hex("datagram")));
                    return effects(machine).set("outcome", outcome);
                }
                case "tick" -> machine.tick(now);
                case "set" -> machine.write(now, request.text("key"), request.any("value"), request.flag("registered"));
                case "delete" -> machine.delete(now, request.text("key"));
                case "stop" -> {
                    machine.endRegistrations(now);
                    machine.confirmEntries(now);
                }
                case "leave" -> machine.leave(now);
                case "get" -> {
                    Entry entry = machine.visibleEntries().get(request.text("key"));
                    return result.set("entry", entry == null ? null : entry.json(true));
                }
                case "save" -> {
                    return result.set("saved", ToJson.of(machine.snapshot()));
                }
                case "digest" -> {
                    if (!Names.isHex(request.text("prefix"), 0, 64)) {
                        throw AdapterException.badRequest("prefix is not 0 to 64 lower-case hexadecimal digits");
                    }
                    return result.put("digest", machine.digest(request.text("prefix")));
                }
                default -> {
                    return ToJson.of(machine.status(), machine.allEntries());
                }
            }
            return effects(machine);
        } catch (RefusedException e) {
            return result.put("refused", e.reason().code());
        }
    }

    private static String address(Request request) throws AdapterException {
        String address = request.text("from");
        if (!Address.isValid(address)) {
            throw AdapterException.badRequest("from is not an address such as 127.0.0.1:9100");
        }
        return address;
    }

    private static ObjectNode effects(Machine machine) {
        Effects effects = machine.takeEffects();
        ObjectNode result = JsonNodeFactory.instance.objectNode();
        ArrayNode sent = result.putArray("sent");
        effects.sent().forEach(outbound -> sent.addObject()
                .put("to", outbound.to())
                .put("datagram", HexFormat.of().formatHex(outbound.datagram())));
        ArrayNode events = result.putArray("events");
        effects.events().stream().map(ToJson::of).filter(Objects::nonNull).forEach(events::add);
        return result.put("wake", machine.wake()).put("unsent", machine.hasUnsentEntries());
    }

    private static ObjectNode outcome(Outcome outcome) {
        return outcome.rejected() != null
                ? Codec.rejection(outcome.rejected())
                : JsonNodeFactory.instance
                        .objectNode()
                        .put("verdict", "accepted")
                        .set("skipped", Codec.json(outcome.skipped()));
    }
}
