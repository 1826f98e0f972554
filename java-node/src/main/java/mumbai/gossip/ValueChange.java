package mumbai.gossip;

import org.jspecify.annotations.Nullable;

/**
 * A change to a key, with its values converted to the type that the listener asked for.
 *
 * @param <T> the type of the values
 */
public final class ValueChange<T> {
    private final String key;
    private final @Nullable T oldValue;
    private final @Nullable T newValue;
    private final @Nullable String writer;

    ValueChange(String key, @Nullable T oldValue, @Nullable T newValue, @Nullable String writer) {
        this.key = key;
        this.oldValue = oldValue;
        this.newValue = newValue;
        this.writer = writer;
    }

    /** {@return the key that changed} */
    public String key() {
        return key;
    }

    /** {@return the previous value, or null if the key is new or its value had another type} */
    public @Nullable T oldValue() {
        return oldValue;
    }

    /** {@return the current value, or null if the key was deleted, or its value is JSON null or has another type} */
    public @Nullable T newValue() {
        return newValue;
    }

    /** {@return whether the key was deleted, or was a registration whose node is gone} */
    public boolean deleted() {
        return writer == null;
    }

    /** {@return the id of the node that wrote the current value, or null if the key was deleted} */
    public @Nullable String writer() {
        return writer;
    }

    @Override
    public String toString() {
        return "ValueChange[key=" + key + ", oldValue=" + oldValue + ", newValue=" + newValue + ", writer=" + writer
                + "]";
    }
}
