package mumbai.gossip.protocol;

import static java.util.Objects.requireNonNull;

import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import mumbai.gossip.protocol.Broadcast.Source;
import mumbai.gossip.protocol.Witnesses.Doubt;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.Message.Body;
import org.jspecify.annotations.Nullable;

/**
 * Moves a node through the states of {@link Shutdown} (chapter 16), and carries out the policy of {@link Stop}.
 *
 * <p>During the <em>handoff</em>, the node works in <em>rounds</em>. A round broadcasts the entries that peers may
 * lack, and then probes members. An answer acknowledges the round, and can start an exchange that shows which entries
 * the member holds. Rounds continue while {@link Handoff} needs answers or {@link Witnesses} awaits a confirmation.
 * A flush that is overdue runs the same rounds.
 */
final class CleanStop {
    private final NodeState node;
    private final Ticker ticker;

    CleanStop(NodeState node, Ticker ticker) {
        this.node = node;
        this.ticker = ticker;
    }

    /** Makes a node that is handing off leave by itself within {@code timeout} milliseconds. */
    void leaveWithin(long timeout, boolean needsProgress) {
        if (!(node.shutdown instanceof Shutdown.HandingOff(Handoff handoff, Stop stop))) {
            return;
        }

        if (stop == null) {
            stop = new Stop(node.mono());
            node.shutdown = new Shutdown.HandingOff(handoff, stop);
            // Without any confirmation, such a stop ends at overtime, and the queue must have been sent by then.
            beginFirstRound(needsProgress ? Math.min(timeout, Stop.OVERTIME_AFTER) : timeout);
        }

        stop.limit(node.mono().plus(timeout));
        if (needsProgress) {
            stop.requireProgress();
        }
    }

    /** Queues a round now, and chooses a pace at which its entries are sent within {@code timeout} milliseconds. */
    void beginFirstRound(long timeout) {
        beginHandoffRound();
        node.broadcast.chooseStopPace(node.mono(), timeout);
    }

    /** Returns whether the node has left, or will leave by itself. */
    boolean isRequested() {
        return node.hasLeft() || stop() != null;
    }

    private @Nullable Stop stop() {
        return node.shutdown instanceof Shutdown.HandingOff handingOff ? handingOff.stop() : null;
    }

    /** Returns when the next round can begin, or the stop may be over. */
    Mono due() {
        Mono nextRound = node.handoff().map(Handoff::nextRound).orElse(node.flushes.overdue());
        Stop stop = stop();
        Mono stopEnds = stop == null ? Mono.NEVER : stop.wake(node.mono());
        return nextRound.isAfter(node.mono()) ? nextRound.min(stopEnds) : stopEnds;
    }

    /** Leaves if a stop has been requested and is over. */
    void leaveIfStopped() {
        Stop stop = stop();
        if (stop == null) {
            return;
        }

        stop.trackProgress(node.mono(), node.witnesses.unconfirmedCount());
        if (stop.isOver(node.mono(), hasUnsentEntries())) {
            leave();
        }
    }

    /** Records a new entry from a version 0 node. */
    void onLegacyWrite() {
        Stop stop = stop();
        if (stop != null) {
            stop.onLegacyWrite(node.mono());
        }
    }

    /** Begins to wait for those of this node's own entries that have no witness now. */
    Flush beginFlush() {
        node.witnesses.review(node.members);
        return node.flushes.begin(node.mono());
    }

    /** Keeps rounds going for as long as a running node has an overdue flush. */
    void updateFlushRounds() {
        if (node.mono().isBefore(node.flushes.overdue()) || !(node.shutdown instanceof Shutdown.Running)) {
            node.flushRounds = null;
        } else if (node.flushRounds == null) {
            node.flushRounds = newHandoff();
        }
    }

    /** The first round waits until it may probe a peer (MGP1-DIS-005). A job has only just probed all of them. */
    private Handoff newHandoff() {
        return new Handoff(node.config.halfInterval(), node.probes.nextAllowed(node.mono()));
    }

    /** Begins the handoff (MGP1-REC-010). */
    void confirmEntries() {
        if (node.shutdown instanceof Shutdown.Running) {
            node.shutdown = new Shutdown.HandingOff(newHandoff(), /* stop= */ null);
        }
        node.handoff().ifPresent(handoff -> handoff.setRoundsNeeded(node.pendingWrites.roundsNeeded()));
    }

    private boolean needsRound() {
        Handoff handoff = node.handoff().orElse(null);
        return handoff != null && (handoff.isRunning() || awaitsWitness());
    }

    /** Returns whether a staying member has yet to confirm an entry. It may never do so, so a stop can give up. */
    private boolean awaitsWitness() {
        Stop stop = stop();
        boolean hasGivenUp = stop != null && stop.hasGivenUp(node.mono());
        return !hasGivenUp && node.witnesses.awaited().findAny().isPresent() && node.members.hasStayingLiveMember();
    }

    /** Queues the pending writes for a broadcast, if a round is due. */
    void beginHandoffRound() {
        Handoff handoff = node.handoff().orElse(null);
        if (handoff == null) {
            return;
        }

        node.witnesses.review(node.members);
        if (!needsRound() || node.members.isAlone()) {
            return;
        }

        if (node.mono().hasReached(handoff.nextRound())) {
            handoff.beginRound();
            for (Entry entry : entriesToRepeat(handoff)) {
                if (entry.equals(node.store.get(entry.key()))) {
                    node.broadcast.add(entry, Source.GOSSIP, node.mono());
                }
            }
        }
    }

    /**
     * Returns the unconfirmed entries, and the last writes while MGP1-REC-010 asks for them. Confirmed
     * writes come last, because time can run out during the round. A whole store can be orphaned, so
     * only a sample of the orphaned entries is sent until a comparison finds a difference.
     */
    private Set<Entry> entriesToRepeat(Handoff handoff) {
        List<Entry> last = handoff.isRunning() ? node.pendingWrites.entries() : List.of();

        Set<Entry> entries = new LinkedHashSet<>();
        last.stream().filter(node.witnesses::isUnconfirmed).forEach(entries::add);
        node.witnesses.unconfirmed(Doubt.WRITTEN, Doubt.MISSING, Doubt.SKIPPED).forEach(entries::add);
        entries.addAll(node.witnesses.sample());
        entries.addAll(last);
        return entries;
    }

    /** Probes members once a round's broadcast is out. Their answers acknowledge the round. */
    void endHandoffRound() {
        Handoff handoff = node.handoff().orElse(null);
        if (handoff == null || ticker.isBroadcastScheduled() || node.members.isAlone()) {
            return;
        }

        if (handoff.isBroadcasting()) {
            handoff.endRound(node.mono());
            List<Entry> sample = node.witnesses.sample();
            node.members.handoffTargets(node.mono()).forEach(member -> node.sender.probeWith(member, sample));
        }
    }

    /**
     * Counts an answer. If entries remain unconfirmed, an exchange finds out whether the member
     * holds them.
     *
     * <p>Later answers can get a turn too, because the first may lack what the next holds. A
     * member without anti-entropy has no entry from before its start.
     */
    void onAnswer(Message answer, Mono probeSent) {
        node.pendingWrites.acknowledge(probeSent);
        node.witnesses.onAnswer(answer, node.horizon());
        Handoff handoff = node.handoff().orElse(null);
        if (handoff == null) {
            return;
        }

        boolean isFirst = handoff.answered(probeSent);
        if (awaitsSenior()) {
            // Only an exchange with a member that can confirm the writes helps, so no other answer may displace it.
            if (!node.witnesses.canConfirmWrites(answer.address())) {
                return;
            }
            String partner = node.sync.partner();
            isFirst |= partner == null || !node.witnesses.canConfirmWrites(partner);
        }

        if (awaitsWitness() && node.members.isLive(answer.address())) {
            node.witnesses.beginComparison(answer);
            if (isFirst) {
                node.sync.switchTo(answer.address(), node.mono());
            } else {
                node.sync.followWith(answer.address());
                node.compareWithNext();
            }
        }
    }

    /** Returns whether this node has unconfirmed writes that only some of its live members can confirm. */
    private boolean awaitsSenior() {
        return node.witnesses.unconfirmed(Doubt.WRITTEN).findAny().isPresent()
                && node.members.seniors(node.mono()).orElse(Set.of()).stream().anyMatch(node.members::isLive);
    }

    /** Returns whether waiting could still deliver an entry that the peers lack (MGP1-REC-002). */
    boolean hasUnsentEntries() {
        if (node.hasLeft()) {
            return false;
        }

        boolean isSending = ticker.isBroadcastScheduled() || node.pendingWrites.isUnacknowledged();
        if (isSending && node.members.hasStayingLiveMember()) {
            return true;
        }
        if (needsRound() && node.members.mayHearFromAny()) {
            return true;
        }

        // Peers ignore the entries of a node that is still joining.
        return node.hasSeeds
                && !node.probes.hasJoined()
                && node.broadcast.hasRecent(node.mono())
                && !node.members.haveAllDeparted();
    }

    /**
     * Returns whether an entry is unconfirmed. The last node of a cluster outlives all its witnesses, so
     * it counts only the writes that never had one.
     */
    boolean mayLoseWrites() {
        Doubt[] doubts =
                node.members.hasStayingLiveMember() ? Doubt.values() : new Doubt[] {Doubt.WRITTEN, Doubt.SKIPPED};
        return node.witnesses.unconfirmed(doubts).findAny().isPresent();
    }

    /**
     * Returns the keys of the application's writes that no peer ever confirmed. A node without seeds whose members have
     * all left is a cluster of its own, and has nobody to deliver to.
     */
    List<String> lostWrites() {
        if (node.members.mayHavePeers()) {
            return node.witnesses.unshared().keys();
        }
        return node.hasSeeds ? node.witnesses.unshared().unservedKeys() : List.of();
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
