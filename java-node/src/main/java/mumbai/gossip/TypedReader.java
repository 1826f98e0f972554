package mumbai.gossip;

import static java.util.Objects.requireNonNull;

import java.lang.reflect.Type;
import mumbai.gossip.values.ValueMapper;
import mumbai.gossip.wire.Entry;
import org.jspecify.annotations.Nullable;
import tools.jackson.databind.ObjectReader;

/** Reads the values of entries as one of the application's types. */
final class TypedReader<T> {
    private final Type type;
    private final ObjectReader reader;

    /** Throws an {@link IllegalArgumentException} if the type depends on Jackson 2. */
    TypedReader(ValueMapper values, Type type) {
        this.type = requireNonNull(type, "type");
        this.reader = values.readerFor(type);
    }

    /** Returns null for a missing entry, and throws a {@link ValueTypeException} for a value of another type. */
    @Nullable
    T read(@Nullable Entry entry) {
        if (entry == null) {
            return null;
        }

        try {
            return reader.readValue(entry.valueText());
        } catch (Exception e) {
            // Jackson does not wrap what the application's deserializer throws for the top level of a value.
            // In Kotlin, that can be a checked exception too.
            throw new ValueTypeException(entry.key(), type.getTypeName(), ValueMapper.explain(e), e);
        }
    }

    /** Like {@link #read}, but throws only if the application's class is at fault, which would hide every value. */
    @Nullable
    T readOrNull(@Nullable Entry entry) {
        try {
            return read(entry);
        } catch (ValueTypeException e) {
            if (e.isCausedByClass()) {
                throw e;
            }
            return null;
        }
    }
}
