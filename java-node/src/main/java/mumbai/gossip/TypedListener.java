package mumbai.gossip;

import mumbai.gossip.protocol.Event;
import mumbai.gossip.wire.Entry;

/** Converts the values of changes for a listener that has asked for a type. */
final class TypedListener<T> implements ChangeListener<Event.KeyChanged> {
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
            listener.unreadable(e);
            if (!e.isUnhandled()) {
                return;
            }
        }

        // An old value of another type must not hide the write that corrects it.
        T oldValue = reader.readOrNull(change.before());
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
