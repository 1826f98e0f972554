package mumbai.gossip.protocol;

import static java.util.Objects.requireNonNull;

import mumbai.gossip.protocol.Broadcast.Source;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.Message.Body;

/** Moves a node through the states of {@link Shutdown} (chapter 16). */
final class CleanStop {
    private final NodeState node;
    private final Ticker ticker;

    CleanStop(NodeState node, Ticker ticker) {
        this.node = node;
        this.ticker = ticker;
    }

    /** Begins the handoff (MGP1-REC-010). */
    void confirmEntries() {
        if (node.shutdown instanceof Shutdown.Running) {
            node.shutdown = new Shutdown.HandingOff(new Handoff(node.config.halfInterval()));
        }
        node.handoff().ifPresent(handoff -> handoff.setRoundsNeeded(node.pendingWrites.roundsNeeded()));
    }

    /** Queues the pending writes for a broadcast, if a round is due. */
    void beginHandoffRound() {
        if (node.shutdown instanceof Shutdown.HandingOff state
                && state.handoff().beginRound(node.mono())) {
            for (Entry entry : node.pendingWrites.entries()) {
                if (entry.equals(node.store.get(entry.key()))) {
                    node.broadcast.add(entry, Source.GOSSIP, node.mono());
                }
            }
        }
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

    /** Returns whether waiting could still deliver an entry that the peers lack (MGP1-REC-002). */
    boolean hasUnsentEntries() {
        if (node.hasLeft()) {
            return false;
        }
        if ((ticker.isBroadcastScheduled() || node.pendingWrites.isUnacknowledged())
                && node.members.hasStayingLiveMember()) {
            return true;
        }
        if (node.handoff().filter(Handoff::isRunning).isPresent() && node.members.mayHearFromAny()) {
            return true;
        }
        return node.hasSeeds
                && node.probes.isJoining(node.mono())
                && node.broadcast.hasRecent(node.mono())
                && !node.members.haveAllDeparted();
    }

    /**
     * Returns whether leaving now deserves a warning. A handoff that only DEAD members could answer does not, if a
     * peer has acknowledged the writes before.
     */
    private boolean mayLoseWrites() {
        return node.pendingWrites.hasDataAtRisk() || (hasUnsentEntries() && node.members.hasStayingLiveMember());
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
