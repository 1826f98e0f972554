package mumbai.gossip;

import com.fasterxml.jackson.databind.node.TextNode;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.protocol.Event;
import mumbai.gossip.runtime.BackgroundLogger;
import mumbai.gossip.wire.CanonicalJson;

/** Chooses the log level and message of each event. */
final class EventLogger {
    private static final System.Logger LOGGER = new BackgroundLogger(MumbaiGossipProtocol.class);

    private EventLogger() {}

    static void log(String nodeId, Event event) {
        System.Logger.Level level = level(event);
        if (LOGGER.isLoggable(level)) {
            String text = describe(event);
            if (text != null) {
                LOGGER.log(level, nodeId + ": " + text);
            }
        }
    }

    private static System.Logger.Level level(Event event) {
        if (event instanceof Event.EntryChanged) {
            return System.Logger.Level.DEBUG;
        }
        return event instanceof Event.IdConflict
                        || event instanceof Event.ClockSkew
                        || event instanceof Event.SeedSilent
                        || event instanceof Event.NetworkWarning
                ? System.Logger.Level.WARNING
                : System.Logger.Level.INFO;
    }

    /** The log message of an event, or null. */
    private static String describe(Event event) {
        if (event instanceof Event.EntryChanged changed) {
            return "entry " + CanonicalJson.printable(new TextNode(changed.key())) + " was "
                    + (changed.deleted() ? "deleted" : "changed");
        } else if (event instanceof Event.MemberChanged changed) {
            String member = "member " + changed.id() + " at " + changed.address();
            return changed.to() == null ? member + " was removed from the list" : member + " is " + changed.to();
        } else if (event instanceof Event.Restarted restarted) {
            return "member " + restarted.id() + " at " + restarted.address() + " has restarted";
        } else if (event instanceof Event.IdConflict conflict) {
            return "the node at " + conflict.address() + " has the same id; give one of the two another id";
        } else if (event instanceof Event.ClockSkew clock) {
            // The limit of that member is probably the default.
            boolean isRefused = -clock.difference() > Parameter.MAX_FUTURE_SKEW.defaultValue();
            return String.format(
                    "the clock of %s at %s differs by %+.1f seconds from the clock of this host%s; set the wrong one",
                    clock.id(),
                    clock.address(),
                    clock.difference() / 1_000.0,
                    isRefused ? ", so it refuses what this node writes" : "");
        }
        if (event instanceof Event.SeedSilent seed) {
            return "the seed " + seed.address()
                    + " does not answer; check its address, cluster and keys, and the firewall";
        }
        if (event instanceof Event.NetworkWarning warning) {
            return warning.text();
        }
        return event instanceof Event.Synchronized ? "synchronized" : null;
    }
}
