package mumbai.gossip.wire;

/**
 * A datagram, an entry or a local write breaks a rule. It has no stack trace, because any host can
 * cause many.
 */
public final class RefusedException extends Exception {
    private static final long serialVersionUID = 1L;

    private final Reason reason;

    private final String explanation;

    /** Creates a refusal that has only a reason code. */
    public RefusedException(Reason reason) {
        this(reason, null, null);
    }

    /** Creates a refusal of a local write that says what is wrong and what to do. */
    public RefusedException(Reason reason, String explanation) {
        this(reason, explanation, null);
    }

    /** Creates a refusal of a local write whose value could not be serialized. */
    public RefusedException(Reason reason, String explanation, Throwable cause) {
        super(explanation == null ? reason.code() : reason.code() + ": " + explanation, cause, false, false);
        this.reason = reason;
        this.explanation = explanation;
    }

    /** Returns what is wrong in words, or the reason code if there is no explanation. */
    public String explanation() {
        return explanation == null ? reason.code() : explanation;
    }

    /** The rule that was broken. */
    public Reason reason() {
        return reason;
    }
}
