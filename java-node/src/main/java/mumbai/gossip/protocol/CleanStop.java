package mumbai.gossip.protocol;

import static java.util.Objects.requireNonNull;

import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Stream;
import mumbai.gossip.protocol.Broadcast.Source;
import mumbai.gossip.protocol.Comparison.Peer;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.Message.Body;
import org.jspecify.annotations.Nullable;

/** Moves a node through the states of {@link Shutdown} (chapter 16), and carries out the policy of {@link Stop}. */
final class CleanStop {
    /** The most datagrams that are sent in return for one SYNC response. */
    private static final int MAX_BURST = 4;

    private final NodeState node;
    private final Ticker ticker;
    private final SuccessorSearch successor;
    private final DatagramFill missingFit = new DatagramFill();
    /** Set if the node decides by itself when to leave. */
    private @Nullable Stop stop;

    CleanStop(NodeState node, Ticker ticker) {
        this.node = node;
        this.ticker = ticker;
        this.successor = new SuccessorSearch(node.store);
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

    /** Returns when a request is retried, or the stop may be over. */
    Mono due() {
        return stop == null ? Mono.NEVER : stop.wake(node.mono()).min(successor.wake(node.mono()));
    }

    /** Leaves if a stop has been requested and is over. */
    void leaveIfStopped() {
        if (stop != null && (stop.isTimeUp(node.mono()) || !(hasUnsentEntries() || awaitsSuccessor(stop)))) {
            leave();
        }
    }

    /** Stalled peers are waited for only if a write is at risk. A full peer never stores it, so not in overtime. */
    private boolean awaitsSuccessor(Stop stop) {
        boolean isAtRisk = mayLoseWrites() && !stop.isInOvertime(node.mono());
        return successor.isRunning() || (isAtRisk && node.members.mayHearFromAny());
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
                && state.handoff().isRunning();
    }

    /** Queues the pending writes for a broadcast, if a round is due. */
    void beginHandoffRound() {
        if (node.shutdown instanceof Shutdown.HandingOff state
                && needsRound()
                && !node.members.isAlone()
                && state.handoff().beginRound(node.mono())) {
            for (Entry entry : writesToRepeat()) {
                if (entry.equals(node.store.get(entry.key()))) {
                    node.broadcast.add(entry, Source.GOSSIP, node.mono());
                }
            }
        }
    }

    /**
     * Returns all unconfirmed writes, and the last writes (MGP1-REC-010). Confirmed writes come last,
     * because time can run out during the round.
     */
    private Set<Entry> writesToRepeat() {
        List<Entry> last = node.pendingWrites.entries();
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

    /** Counts the answer to a GOSSIP that was sent at {@code probeSent}. */
    void onAnswer(Mono probeSent) {
        node.pendingWrites.acknowledge(probeSent);
        node.handoff().ifPresent(handoff -> handoff.answered(probeSent));
    }

    /** Sends the requests that are due. They wait for queued broadcasts, whose entries would seem to be missing. */
    void seekSuccessor() {
        if (stop == null || (ticker.isBroadcastScheduled() && node.members.hasStayingLiveMember())) {
            return;
        }
        Stream<Peer> peers = node.members.live().stream()
                .filter(member -> !member.hasDeparted())
                .map(member -> new Peer(member.updated().millis(), member.address));
        Comparison comparison = successor.advance(peers, mayLoseWrites(), node.mono());
        if (comparison != null) {
            comparison.requests().forEach(request -> sendRequest(comparison.peer.address(), request));
        }
    }

    /** Applies a SYNC from a verified sender to the search for a successor, and sends the entries that it lacks. */
    void onSync(Message message) {
        if (stop == null) {
            return;
        }
        if (message.body().digests() == null) {
            retransmit(message.address(), successor.onResponse(message, node.mono()));
            successor.confirmedUntil().ifPresent(node.unconfirmed::confirmBefore);
        } else if (message.body().prefix().isEmpty() && successor.onRequest(message)) {
            sendRequest(message.address(), Body.syncRequest("", Map.of()));
        }
    }

    private void sendRequest(String to, Body request) {
        node.outbox.send(to, requireNonNull(node.outbox.encode(Message.Type.SYNC, request)));
    }

    /** Sends as many of the entries as fit into one burst. */
    private void retransmit(String to, List<Entry> entries) {
        int sent = 0;
        for (int i = 0; i < MAX_BURST; i++) {
            List<Entry> rest = entries.subList(sent, entries.size());
            DatagramFill.Result fitting = missingFit.largest(
                    rest.size(),
                    count -> node.outbox.encode(
                            Message.Type.GOSSIP, Body.gossip(null, Map.of(), rest.subList(0, count))));
            byte[] datagram = fitting.datagram();
            if (datagram == null) {
                return;
            }
            node.outbox.send(to, datagram);
            sent += fitting.count();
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
        return node.unconfirmed.held().findAny().isPresent()
                || (successor.hasFoundMissing() && node.members.mayHearFromAny());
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
