package mumbai.gossip;

import java.util.function.Function;
import mumbai.gossip.protocol.Event;
import mumbai.gossip.wire.Entry;
import org.jspecify.annotations.Nullable;

/** Converts the values of changes for a listener that has asked for a type. */
final class TypedListener<T> implements ChangeListener<Event.KeyChanged> {
    private final ChangeListener<ValueChange<T>> listener;
    private final Function<Entry, @Nullable T> reader;

    TypedListener(ChangeListener<ValueChange<T>> listener, Function<Entry, @Nullable T> reader) {
        this.listener = listener;
        this.reader = reader;
    }

    @Override
    public void changed(Event.KeyChanged change) {
        Entry after = change.after();
        T newValue = null;
        try {
            newValue = after == null ? null : reader.apply(after);
        } catch (ValueTypeException e) {
            listener.unreadable(e);
            if (!e.isUnhandled()) {
                return;
            }
        }

        // An old value of another type must not hide the write that corrects it.
        T oldValue = ValueMapper.readOrNull(change.before(), reader);
        listener.changed(
                new ValueChange<>(change.key(), oldValue, newValue, after == null ? null : after.sourceNode()));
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
