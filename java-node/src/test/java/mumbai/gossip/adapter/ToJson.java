package mumbai.gossip.adapter;

import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.List;
import mumbai.gossip.protocol.Event;
import mumbai.gossip.protocol.Snapshot;
import mumbai.gossip.protocol.State;
import mumbai.gossip.protocol.Status;
import mumbai.gossip.protocol.Status.MemberStatus;
import mumbai.gossip.wire.Entry;

/** States and events as the adapter protocol shows them. */
final class ToJson {
    private ToJson() {}

    static ObjectNode of(Status status, List<Entry> all) {
        ObjectNode json = JsonNodeFactory.instance.objectNode();
        json.set("self", of(status.self()).put("address", status.self().address()));

        ObjectNode members = json.putObject("members");
        for (MemberStatus member : status.members()) {
            members.set(member.address(), of(member).put("state", member.state().name()));
        }

        json.set("entries", byKey(all));
        status.counters().forEach(json.putObject("counters")::put);
        return json.put("synchronized", status.isSynchronized());
    }

    private static ObjectNode of(MemberStatus member) {
        ObjectNode json = JsonNodeFactory.instance.objectNode();
        json.put("id", member.id()).put("updated", member.updated());
        return json.set("metadata", member.metadata());
    }

    private static ObjectNode byKey(List<Entry> entries) {
        ObjectNode json = JsonNodeFactory.instance.objectNode();
        for (Entry entry : entries) {
            json.set(entry.key(), entry.json(/* all= */ true));
        }
        return json;
    }

    /** The event, or null if the adapter protocol has none like it. */
    static ObjectNode of(Event event) {
        ObjectNode json = JsonNodeFactory.instance.objectNode();
        if (event instanceof Event.MemberChanged changed) {
            json.put("event", "member").put("id", changed.id()).put("address", changed.address());
            return json.put("from", name(changed.from())).put("to", name(changed.to()));
        } else if (event instanceof Event.Restarted restarted) {
            return json.put("event", "restarted").put("id", restarted.id()).put("address", restarted.address());
        } else if (event instanceof Event.EntryChanged changed) {
            return json.put("event", "entry").put("key", changed.key()).put("deleted", changed.deleted());
        } else if (event instanceof Event.IdConflict conflict) {
            return json.put("event", "idConflict").put("address", conflict.address());
        } else if (event instanceof Event.ClockSkew clock) {
            json.put("event", "clockSkew").put("id", clock.id()).put("address", clock.address());
            return json.put("difference", clock.difference());
        }
        return event instanceof Event.Synchronized ? json.put("event", "synchronized") : null;
    }

    private static String name(State state) {
        return state == null ? null : state.name();
    }

    static ObjectNode of(Snapshot snapshot) {
        ObjectNode json = JsonNodeFactory.instance.objectNode().put("updated", snapshot.updated());
        snapshot.members().forEach(json.putArray("members")::add);
        json.set("entries", byKey(snapshot.entries()));
        return json;
    }
}
