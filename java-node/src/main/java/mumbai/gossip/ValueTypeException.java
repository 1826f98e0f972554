package mumbai.gossip;

import mumbai.gossip.values.ValueMapper;

/** Thrown by a typed read if the stored value cannot be converted to the requested type. */
public final class ValueTypeException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    /** The key that was read. */
    private final String key;
    /** Whether a listener has left this exception to the default {@link ChangeListener#unreadable}. */
    private boolean isUnhandled;

    ValueTypeException(String key, String type, String why, Throwable cause) {
        super("cannot read " + EventLogger.quote(key) + " as " + type + ": " + EventLogger.escape(why), cause);
        this.key = key;
    }

    /** {@return the key whose value has another type} */
    public String key() {
        return key;
    }

    /** Returns whether Jackson cannot construct the requested class, or a class within it, whatever the value is. */
    boolean isCausedByClass() {
        return ValueMapper.isCausedByClass(getCause());
    }

    void markUnhandled() {
        isUnhandled = true;
    }

    boolean isUnhandled() {
        return isUnhandled;
    }
}
