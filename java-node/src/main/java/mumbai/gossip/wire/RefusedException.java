package mumbai.gossip.wire;

/**
 * A datagram, an entry or a local write breaks a rule. It has no stack trace, because any host can
 * cause many.
 */
public final class RefusedException extends Exception {
    private static final long serialVersionUID = 1L;

    private final Reason reason;

    /** A refusal for a reason. */
    public RefusedException(Reason reason) {
        super(reason.code(), null, false, false);
        this.reason = reason;
    }

    /** A refusal that says what to do. */
    RefusedException(Reason reason, String advice) {
        super(reason.code() + ": " + advice, null, false, false);
        this.reason = reason;
    }

    /** The rule that was broken. */
    public Reason reason() {
        return reason;
    }
}
