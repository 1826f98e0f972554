package mumbai.gossip;

import mumbai.gossip.protocol.Event;
import mumbai.gossip.runtime.ShutdownSafeLogger;
import mumbai.gossip.wire.Entry;
import org.jspecify.annotations.Nullable;

/** Converts the values of changes for a listener that has asked for a type. */
final class TypedListener<T> implements ChangeListener<Event.KeyChanged> {
    private static final System.Logger LOGGER = new ShutdownSafeLogger(ChangeListener.class);

    private final ChangeListener<ValueChange<T>> listener;
    private final TypedReader<T> reader;

    TypedListener(ChangeListener<ValueChange<T>> listener, TypedReader<T> reader) {
        this.listener = listener;
        this.reader = reader;
    }

    @Override
    public void changed(Event.KeyChanged change) {
        Entry after = change.after();
        T newValue = null;
        try {
            newValue = reader.read(after);
        } catch (ValueTypeException e) {
            if (e.isCausedByClass()) {
                // A listener that expects values of other types would not notice that it can read none.
                LOGGER.log(System.Logger.Level.ERROR, e.getMessage() + "; make the class readable for Jackson");
            }
            listener.unreadable(e);
            if (!e.isUnhandled()) {
                return;
            }
        }

        T oldValue = readOld(change.before());
        listener.changed(
                new ValueChange<>(change.key(), oldValue, newValue, after == null ? null : after.sourceNode()));
    }

    /** An unreadable old value must not hide the write that corrects it. */
    private @Nullable T readOld(@Nullable Entry before) {
        try {
            return reader.read(before);
        } catch (ValueTypeException _) {
            return null;
        }
    }

    @Override
    public void missed(long changes) {
        listener.missed(changes);
    }

    @Override
    public void failed(IllegalStateException reason) {
        listener.failed(reason);
    }
}
