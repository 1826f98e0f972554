package mumbai.gossip.protocol;

import java.util.List;
import mumbai.gossip.protocol.Sync.Partner;
import mumbai.gossip.protocol.Sync.Progress;
import mumbai.gossip.protocol.Witnesses.Doubt;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.Message.Body;
import mumbai.gossip.wire.Message.Skip;
import mumbai.gossip.wire.Reason;
import org.jspecify.annotations.Nullable;

/** Runs anti-entropy exchanges (chapter 8), and the rules of chapter 16 that depend on them. */
final class Exchanges {
    private final NodeState node;
    private final Replica replica;
    private final SyncResponder responder;

    Exchanges(NodeState node, Replica replica) {
        this.node = node;
        this.replica = replica;
        this.responder = new SyncResponder(node.store, node.outbox);
    }

    /** Starts the exchange that is due, and sends or retries its requests. */
    void tick() {
        Mono now = node.mono();
        updateClockRepair(now);
        if (!node.sync.isRunning() && waitsForSeeds()) {
            return;
        }

        node.founding.noteMutePartner();
        boolean hasNothingToLoad = node.isSynchronized() && (node.hasStore() || node.founding.isStranded());
        node.sync.tick(hasNothingToLoad ? Partner.PREFERRED_OR_RANDOM : Partner.OLDEST, now);
    }

    /** Returns whether the first exchange still waits for seeds that have not answered. */
    private boolean waitsForSeeds() {
        return node.bootstrap instanceof Bootstrap.Loading loading
                && node.mono().isBefore(loading.seedsUntil())
                && node.probes.isSeedMissing();
    }

    /** Ends the wait for missed deletions once no restored entry is in doubt, or peers have stopped asking. */
    void reviewLongAbsence() {
        LongAbsence absence = node.longAbsence;
        if (absence == null) {
            return;
        }

        Mono now = node.mono();
        long orphans = node.witnesses.unconfirmed(Doubt.ORPHANED, Doubt.MISSING).count();
        boolean hasProgressed = orphans < absence.orphans();
        if (hasProgressed) {
            node.loadProgressed();
        }

        Mono lastProgress = hasProgressed || !node.isSynchronized() ? now : absence.lastProgress();
        boolean isOver = orphans == 0 || now.since(lastProgress) >= Sync.longestExchange(node.config);
        node.longAbsence = isOver ? null : new LongAbsence(orphans, lastProgress);
    }

    /** Schedules an exchange when the store turns out to hold future-dated entries. */
    private void updateClockRepair(Mono now) {
        if (node.clockRepair == ClockRepair.IDLE && node.store.mayBeAhead(node.wall())) {
            // The future-dated entry may have been replaced, so check before starting a repair.
            node.store.findLatest();
        }

        if (!node.store.mayBeAhead(node.wall())) {
            node.clockRepair = ClockRepair.IDLE;
        } else if (node.clockRepair == ClockRepair.IDLE) {
            // Only an exchange that begins after the clock was corrected counts (MGP1-REC-007).
            node.clockRepair = ClockRepair.AWAITING_EXCHANGE;
            node.sync.restart(now);
        }
    }

    /**
     * Returns whether a member that has just answered may have entries that no other member has.
     * That is the case if the member was DEAD (MGP1-REC-001) or SUSPECT (MGP1-REC-009), or if it is
     * new and has run for longer than everyone else (MGP1-REC-014).
     *
     * @param before the member's state before the answer, or null if the member is new
     */
    boolean mayHaveMoreEntries(String address, @Nullable State before) {
        if (before != null) {
            return before != State.ALIVE;
        }
        boolean hasChosenPartner = node.isSynchronized() || node.sync.isRunning();
        return hasChosenPartner && node.members.hasOutlivedAll(address);
    }

    /**
     * Makes sure that a loading node's partner has the store from the first request on, if any member has it. Call this
     * before the answer is applied.
     *
     * <p>A partner's new run may be empty, and would then complete the exchange at once. Its responses count only after
     * its answer, because it is unverified until then.
     */
    void reviewPartner(Message answer) {
        if (node.hasStore()) {
            return;
        }

        String sender = answer.address();
        boolean hasRestarted = node.members.hasRestarted(answer);
        if (hasRestarted || node.members.state(sender) != State.ALIVE) {
            node.founding.unmute(sender);
        }

        String partner = node.sync.partner();
        boolean needsPartner = partner == null ? node.isSynchronized() : node.members.awaitedBy(partner) != null;
        boolean offersStore = answer.loading() == null && !node.founding.isMute(sender);
        if (sender.equals(partner) && hasRestarted) {
            node.sync.avoid(sender);
            node.sync.restart(node.mono());
        } else if (needsPartner && offersStore) {
            node.sync.restart(node.mono());
        }
    }

    /** Handles a SYNC message from a verified sender, after its entries have been merged. */
    void onSync(Message message, List<Skip> skipped, boolean hasChanges) {
        if (message.body().digests() != null) {
            onSyncRequest(message.address(), message.body());
            return;
        }

        node.founding.unmute(message.address());
        if (hasChanges) {
            node.reachability.progressed(node.mono());
        }
        // A stranded node's members could otherwise keep reads waiting forever, just by writing.
        if (hasChanges && !node.founding.isStranded()) {
            node.loadProgressed();
        }

        boolean skippedFuture = skipped.stream().anyMatch(skip -> skip.reason() == Reason.ENTRY_FUTURE);
        Progress progress = node.sync.receive(message, hasChanges, skippedFuture, node.mono());
        if (progress instanceof Progress.Done done) {
            onExchangeDone(message, done);
            node.compareWithNext();
        }
    }

    private void onSyncRequest(String sender, Body request) {
        if (request.prefix().isEmpty()) {
            if (node.sync.digests("").equals(request.digests())) {
                // Equal digests prove that the sender has all of this node's writes (MGP1-REC-010).
                node.pendingWrites.clear();
                node.handoff().ifPresent(handoff -> handoff.setRoundsNeeded(0));
            } else {
                node.sync.differs(sender, node.mono());
            }
        }

        SyncResponder.Response response = responder.respond(request);
        response.entries().forEach(entry -> node.witnesses.unshared().markServed(entry.key()));
        node.outbox.send(sender, response.datagram());
    }

    private void onExchangeDone(Message response, Progress.Done done) {
        // Regular reviews let the requests of peers confirm orphaned entries long before a stop.
        node.witnesses.review(node.members);

        Wall latestMemberClock = node.members.latestClock(node.mono());
        if (ClockRepair.isClockSlow(response, node.horizon(), latestMemberClock, done.skippedFuture())) {
            // Either this node's clock is slow or the partner's is fast, so try another (MGP1-REC-013).
            node.sync.avoid(response.address());
        } else {
            node.setSynchronized();
            node.sync.resumeQueue(node.mono());

            String partner = response.address();
            if (node.founding.offersStore(partner) || partner.equals(node.founding.coFounder())) {
                node.setHasStore();
            }
        }

        boolean isPartnerAhead = Wall.timestamp(response).isAfter(node.horizon());
        if (node.clockRepair == ClockRepair.AWAITING_EXCHANGE && !isPartnerAhead) {
            boolean isClockRight = ClockRepair.isClockRight(node.run, node.mono(), node.horizon(), latestMemberClock);
            repairFutureEntries(isClockRight);
        }
    }

    /** Rewrites the entries that peers skip as future-dated (MGP1-REC-007, MGP1-REC-012). */
    private void repairFutureEntries(boolean isClockRight) {
        for (Entry entry : node.store.all()) {
            if (node.store.isAhead(entry, node.wall())) {
                ClockRepair.repair(entry, node.config.nodeId(), isClockRight).ifPresent(repair -> {
                    switch (repair) {
                        case REWRITE -> replica.rewrite(entry);
                        case FORGET -> node.store.forget(entry.key());
                    }
                });
            }
        }
        node.store.findLatest();
    }
}
