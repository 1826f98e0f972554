package mumbai.gossip.adapter;

import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.WeakHashMap;
import mumbai.gossip.protocol.Event;
import mumbai.gossip.protocol.Flush;
import mumbai.gossip.protocol.Machine;
import mumbai.gossip.protocol.ReadPlan;
import mumbai.gossip.protocol.Status;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.RefusedException;
import tools.jackson.databind.node.ArrayNode;
import tools.jackson.databind.node.JsonNodeFactory;
import tools.jackson.databind.node.ObjectNode;

/** The private capability of the reference adapters (conformance/cluster-tests/README.md). The suite never uses it. */
final class PrivateOps {
    /** The flush that each machine has begun last. */
    private static final Map<Machine, Flush> FLUSHES = Collections.synchronizedMap(new WeakHashMap<>());

    private PrivateOps() {}

    static void beginFlush(Machine machine, Request request) throws AdapterException {
        FLUSHES.put(machine, machine.beginFlush(request.now()));
    }

    static ObjectNode endFlush(Machine machine) {
        ObjectNode json = JsonNodeFactory.instance.objectNode();
        machine.endFlush(FLUSHES.remove(machine)).forEach(json.putArray("unconfirmed")::add);
        return json;
    }

    static ObjectNode read(Machine machine, Request request) throws AdapterException {
        String key = request.json().hasNonNull("key") ? request.text("key") : null;
        ObjectNode json = JsonNodeFactory.instance.objectNode();
        return switch (machine.planRead(key, request.now())) {
            case ReadPlan.Answer _ -> json.put("read", "answer");
            case ReadPlan.Wait(long until) -> json.put("read", "wait").put("until", until);
            case ReadPlan.Fail _ -> json.put("read", "fail");
        };
    }

    static ObjectNode failRead(Machine machine) {
        String explanation = machine.failRead().orElse(null);
        return JsonNodeFactory.instance.objectNode().put("explanation", explanation);
    }

    static ObjectNode takeStored(Machine machine) {
        ObjectNode json = JsonNodeFactory.instance.objectNode();
        machine.takeStored().stream().map(Entry::key).forEach(json.putArray("keys")::add);
        return json;
    }

    static ObjectNode status(Machine machine) {
        Status status = machine.status();
        ObjectNode json = JsonNodeFactory.instance.objectNode();
        json.put("synchronized", status.isSynchronized());
        json.put("loaded", machine.isLoaded());
        json.put("flushed", FLUSHES.containsKey(machine) && FLUSHES.get(machine).isDone());
        json.put("acceptsWrites", machine.acceptsWrites());
        json.put("left", machine.hasLeft());
        json.put("confirmed", machine.hasLeft() && machine.areEntriesConfirmed());
        machine.lostWrites().forEach(json.putArray("lostWrites")::add);
        status.acceptedByKey().forEach(json.putObject("acceptedByKey")::put);
        return json;
    }

    static ObjectNode checkClock(Machine machine, Request request) throws AdapterException {
        ObjectNode result = JsonNodeFactory.instance.objectNode();
        if (request.json().hasNonNull("deletes") && machine.isOwnRegistration(request.text("deletes"))) {
            return result;
        }

        try {
            machine.checkClock(request.now());
            return result;
        } catch (RefusedException e) {
            return result.put("refused", e.reason().code()).put("advice", e.explanation());
        }
    }

    static void stop(Machine machine, Request request) throws AdapterException {
        if (request.json().hasNonNull("timeout")) {
            machine.stop(request.now(), request.integer("timeout"));
        } else {
            machine.stop(request.now(), Machine.MAX_DEFAULT_WAIT, /* needsProgress= */ true);
        }
    }

    /** Returns the events that the adapter protocol does not show. */
    static ArrayNode reports(List<Event> events) {
        ArrayNode reports = JsonNodeFactory.instance.arrayNode();
        for (Event event : events) {
            switch (event) {
                case Event.KeyChanged(String key, Entry before, Entry after) -> {
                    ObjectNode change = add(reports, "changed").put("key", key);
                    change.set("before", before == null ? null : before.value());
                    change.set("after", after == null ? null : after.value());
                }
                case Event.SeedSilent(String address) ->
                    add(reports, "seedsSilent").putArray("addresses").add(address);
                case Event.NetworkWarning(String text) ->
                    add(reports, "warning").put("text", text);
                default -> {}
            }
        }
        return reports;
    }

    private static ObjectNode add(ArrayNode reports, String event) {
        return reports.addObject().put("event", event);
    }
}
