package mumbai.gossip.protocol;

import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.HashMap;
import java.util.Map;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.protocol.Status.MemberStatus;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.Message.Type;

/** A member: an address that answered. Times are monotonic milliseconds of this node. */
final class Member {
    private static final long NEVER = Long.MIN_VALUE / 2;
    static final long TENTH_OF_A_SECOND = 100;
    private static final long REPORT_INTERVAL = 60_000;

    final String address;
    /** Whether it speaks version 0, and gets only answers (MGP1-LEG-006). */
    final boolean legacy;

    private String id;
    private long updated;
    /** The {@code run} of its last answer, or null. */
    private String run;
    /** How long its registrations outlive it, in milliseconds. */
    private long lease;
    /** The least timestamp of its registrations that readers see. */
    long shownFrom;

    private ObjectNode metadata = JsonNodeFactory.instance.objectNode();
    private State state = State.ALIVE;
    private long heard;
    private long unverifiedSince = NEVER;
    private long deadSince;
    private long clock;
    private long entriesSent = NEVER;
    /** When each kind of warning about this member was reported last. */
    private final Map<Class<? extends Event>, Long> reported = new HashMap<>();

    Member(Message first, long now) {
        this.address = first.address();
        this.legacy = first.dialect() != null;
        this.heard = now;
        identify(first);
    }

    private void identify(Message message) {
        id = message.senderId();
        updated = message.updated();
    }

    /** Applies an answer, which also verifies the member. */
    void answered(Message answer, long probed, long now) {
        identify(answer);
        run = answer.run();
        lease = answer.lease();
        metadata = answer.body().metadata();
        state = State.ALIVE;
        heard = now;
        unverifiedSince = NEVER;
        clock = probed - answer.timestamp();
    }

    /** Takes a message of version 0 as sign of life, because its sender never answers. */
    void heardLegacy(Message message, long now) {
        identify(message);
        state = State.ALIVE;
        heard = now;
    }

    /** Whether the heartbeats and entries of a message from this address count. */
    boolean isVerified(Message message) {
        return isLive()
                && !isUnverified()
                && !legacy
                && message.address().equals(address)
                && message.updated() == updated
                && message.type() != Type.MEMBERSHIP;
    }

    /** Whether a message has the {@code run} of this member (MGP1-NET-002). */
    boolean isProvenBy(Message message) {
        return isLive() && run != null && run.equals(message.run());
    }

    /** Whether a message is one of a node of an earlier release, which has no {@code run}. */
    boolean isEarlier(Message message) {
        return isLive()
                && !legacy
                && run == null
                && message.updated() == updated
                && message.senderId().equals(id);
    }

    long lease() {
        return lease;
    }

    /** When a message was sent, in terms of this node's clock, and never too late. */
    long timeOf(Message message, long now) {
        return Math.min(now, message.timestamp() + clock);
    }

    /** When its process started, in terms of this node's clock. */
    long started() {
        return updated + clock;
    }

    /** The time that its wall clock shows. */
    long wall(long now) {
        return now - clock;
    }

    /** Notes a sign of life at that time. */
    void heard(long time) {
        heard = Math.max(heard, time);
    }

    /** Notes that the member left, restarted or changed: only an answer clears this. */
    void markUnverified(long now) {
        unverifiedSince = isUnverified() || legacy || !isLive() ? unverifiedSince : now;
    }

    /**
     * Whether recent entries may follow an answer to this member: once per {@code pause}. Otherwise,
     * copies of one probe would cause much traffic to it.
     */
    boolean admitEntries(long now, long pause) {
        boolean due = now - entriesSent >= pause;
        entriesSent = due ? now : entriesSent;
        return due;
    }

    /** Takes the time for which this node was paused out of the silence (MGP1-LIV-013). */
    void postpone(long pause, long now) {
        heard = Math.min(now, heard + pause);
        unverifiedSince = isUnverified() ? Math.min(now, unverifiedSince + pause) : NEVER;
    }

    /** Sets the state that follows from the times. */
    void check(Config config, long now) {
        long silence = now - heard;
        if (!isLive()) {
            return;
        }
        boolean unanswered = isUnverified() && now - unverifiedSince > config.get(Parameter.VERIFY_TIMEOUT);
        if (unanswered || silence > config.get(Parameter.FAILURE_TIMEOUT)) {
            state = State.DEAD;
            deadSince = now;
        } else {
            state = silence > config.get(Parameter.SUSPECT_TIMEOUT) ? State.SUSPECT : State.ALIVE;
        }
    }

    /** Whether a warning of that kind may be reported now: at most once a minute (chapter 5). */
    boolean mayReport(Class<? extends Event> kind, long now) {
        boolean due = now - reported.getOrDefault(kind, NEVER) >= REPORT_INTERVAL;
        reported.merge(kind, now, (last, current) -> due ? current : last);
        return due;
    }

    String id() {
        return id;
    }

    long updated() {
        return updated;
    }

    MemberStatus status(Now now) {
        return new MemberStatus(id, address, state, updated, metadata, now.wall() - silence(now.mono()));
    }

    State state() {
        return state;
    }

    boolean isLive() {
        return state != State.DEAD;
    }

    boolean isUnverified() {
        return unverifiedSince != NEVER;
    }

    /** When the member became DEAD. */
    long deadSince() {
        return deadSince;
    }

    /** Milliseconds since the last sign of life. */
    long silence(long now) {
        return now - heard;
    }

    /** The value of a heartbeat (chapter 1): tenths of a second since the last sign of life. */
    long age(long now) {
        return silence(now) / TENTH_OF_A_SECOND + 1;
    }
}
