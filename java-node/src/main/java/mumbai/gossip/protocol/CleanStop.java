package mumbai.gossip.protocol;

import static java.util.Objects.requireNonNull;

import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import mumbai.gossip.protocol.Broadcast.Source;
import mumbai.gossip.protocol.Stop.Awaiting;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.Message.Body;
import org.jspecify.annotations.Nullable;

/** Moves a node through the states of {@link Shutdown} (chapter 16), and carries out the policy of {@link Stop}. */
final class CleanStop {
    private final NodeState node;
    private final Ticker ticker;
    /** Set if the node decides by itself when to leave. */
    private @Nullable Stop stop;

    CleanStop(NodeState node, Ticker ticker) {
        this.node = node;
        this.ticker = ticker;
    }

    /** Makes the node leave by itself within {@code timeout} milliseconds. */
    void leaveWithin(long timeout) {
        if (stop == null) {
            stop = new Stop(node.mono());
        }
        stop.limit(node.mono().plus(timeout));
    }

    boolean isRequested() {
        return stop != null;
    }

    /** Returns when the stop may be over. */
    Mono due() {
        return stop == null ? Mono.NEVER : stop.wake(node.mono());
    }

    /** Leaves if a stop has been requested and is over. */
    void leaveIfStopped() {
        if (stop != null && stop.isOver(node.mono(), awaiting())) {
            leave();
        }
    }

    private Awaiting awaiting() {
        if (hasUnsentEntries()) {
            return Awaiting.HANDOFF;
        }
        return mayLoseWrites() && node.members.hasStayingLiveMember() ? Awaiting.CONFIRMATION : Awaiting.NOTHING;
    }

    /** Begins the handoff (MGP1-REC-010). */
    void confirmEntries() {
        if (node.shutdown instanceof Shutdown.Running) {
            node.shutdown = new Shutdown.HandingOff(new Handoff(node.config.halfInterval()));
        }
        node.handoff().ifPresent(handoff -> handoff.setRoundsNeeded(node.pendingWrites.roundsNeeded()));
    }

    private boolean needsRound() {
        return node.shutdown instanceof Shutdown.HandingOff state
                && (state.handoff().isRunning() || hasMissingWrites());
    }

    /**
     * Returns whether there is evidence of packet loss: peers send writes back, but have not sent back
     * all. A peer whose store is full never sends a write back, so the evidence does not count in overtime.
     */
    private boolean hasMissingWrites() {
        boolean isInOvertime = stop != null && stop.isInOvertime(node.mono());
        return !isInOvertime && node.unconfirmed.areRelayed() && mayLoseWrites();
    }

    /** Queues the pending writes for a broadcast, if a round is due. */
    void beginHandoffRound() {
        if (node.shutdown instanceof Shutdown.HandingOff state
                && needsRound()
                && !node.members.isAlone()
                && state.handoff().beginRound(node.mono())) {
            for (Entry entry : writesToRepeat(state.handoff())) {
                if (entry.equals(node.store.get(entry.key()))) {
                    node.broadcast.add(entry, Source.GOSSIP, node.mono());
                }
            }
        }
    }

    /**
     * Returns all unconfirmed writes, and the last writes while MGP1-REC-010 asks for them. Confirmed
     * writes come last, because time can run out during the round.
     */
    private Set<Entry> writesToRepeat(Handoff handoff) {
        List<Entry> last = handoff.isRunning() ? node.pendingWrites.entries() : List.of();
        Set<Entry> writes = new LinkedHashSet<>();
        last.stream().filter(node.unconfirmed::contains).forEach(writes::add);
        node.unconfirmed.held().forEach(writes::add);
        writes.addAll(last);
        return writes;
    }

    /** Probes members once a round's broadcast is out. Their answers acknowledge the round. */
    void endHandoffRound() {
        if (node.shutdown instanceof Shutdown.HandingOff state
                && !ticker.isBroadcastScheduled()
                && !node.members.isAlone()
                && state.handoff().endRound(node.mono())) {
            node.members.broadcastTargets().forEach(address -> node.probes.probe(address, node.now()));
        }
    }

    /** Counts an answer. If writes are missing after a round, an exchange finds out whether the member holds them. */
    void onAnswer(Message answer, Mono probeSent) {
        node.pendingWrites.acknowledge(probeSent);
        if (node.shutdown instanceof Shutdown.HandingOff state
                && state.handoff().answered(probeSent)
                && hasMissingWrites()
                && node.members.isLive(answer.address())) {
            node.unconfirmed.beginComparison(answer, probeSent);
            node.sync.restartWith(answer.address(), node.mono());
        }
    }

    /** Returns whether waiting could still deliver an entry that the peers lack (MGP1-REC-002). */
    boolean hasUnsentEntries() {
        if (node.hasLeft()) {
            return false;
        }
        if ((ticker.isBroadcastScheduled() || node.pendingWrites.isUnacknowledged())
                && node.members.hasStayingLiveMember()) {
            return true;
        }
        if (needsRound() && node.members.mayHearFromAny()) {
            return true;
        }
        return node.hasSeeds
                && node.probes.isJoining(node.mono())
                && node.broadcast.hasRecent(node.mono())
                && !node.members.haveAllDeparted();
    }

    private boolean mayLoseWrites() {
        return node.unconfirmed.held().findAny().isPresent();
    }

    /** Sends the leave message to all live members (MGP1-LIV-019), and warns if writes may be lost. */
    void leave() {
        if (mayLoseWrites()) {
            node.warnings.warn(Warning.UNACKNOWLEDGED_WRITES, node.mono());
        }
        byte[] message = requireNonNull(node.outbox.encode(Message.Type.MEMBERSHIP, Body.EMPTY));
        node.members.live().forEach(member -> node.outbox.send(member.address, message));
        node.shutdown = new Shutdown.Left();
    }
}
