package mumbai.gossip;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonAutoDetect;
import com.fasterxml.jackson.annotation.JsonAutoDetect.Visibility;
import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonIgnore;
import java.lang.reflect.Array;
import java.lang.reflect.Field;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.stream.Stream;
import mumbai.gossip.MumbaiGossipProtocol.RefusedWriteException;
import mumbai.gossip.StoredValues.Stored;
import mumbai.gossip.wire.Json;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;

/** Stored values outlive a release, and two releases share a cluster during an upgrade. */
class StoredValuesTest {
    private final MumbaiGossipProtocol node = new MumbaiGossipProtocol("a", "127.0.0.1", 0);

    @ParameterizedTest
    @MethodSource("mumbai.gossip.StoredValues#all")
    void aStoredValueReadsBackEqualAndIsStillWrittenTheSameWay(Stored stored) throws Exception {
        node.setLocalData("old", Json.value(stored.json().replace('\'', '"'), Json.MAX_DEPTH));
        assertEquals(contents(stored.value()), contents(node.get("old", stored.type())));

        node.setLocalData("new", stored.value());
        assertEquals(node.getClusterData("old"), node.getClusterData("new"));
    }

    @Test
    void everyLocaleReadsBackEqual() {
        List<Locale> locales = new ArrayList<>(Locale.availableLocales().toList());
        locales.add(Locale.forLanguageTag("sr-Latn-u-nu-arab-x-test"));
        for (Locale locale : locales) {
            node.setLocalData("k", locale);
            assertEquals(locale, node.get("k", Locale.class));
        }
    }

    @Test
    void aMissingFieldKeepsTheDefaultOfItsClass() {
        node.setLocalData("k", Map.of("name", "n"));
        assertEquals(3, node.get("k", StoredValues.TwoConstructors.class).tries);
    }

    @Test
    void aClassWithoutPropertiesIsRefused() {
        assertThrows(RefusedWriteException.class, () -> node.setLocalData("k", new StoredValues.Private()));
    }

    /** What Kotlin generates for {@code val isEnabled: Boolean = false}, with a later property. */
    public static class Flag {
        private final boolean isEnabled;
        public int limit = 7;

        public Flag() {
            this(false);
        }

        Flag(boolean isEnabled) {
            this.isEnabled = isEnabled;
        }

        public boolean isEnabled() {
            return isEnabled;
        }
    }

    @JsonFormat(shape = JsonFormat.Shape.ARRAY)
    public static class FlagAsArray extends Flag {
        public FlagAsArray() {}

        FlagAsArray(boolean isEnabled) {
            super(isEnabled);
        }
    }

    @JsonAutoDetect(fieldVisibility = Visibility.ANY, isGetterVisibility = Visibility.NONE)
    public static class FlagByField extends Flag {
        public FlagByField() {}

        FlagByField(boolean isEnabled) {
            super(isEnabled);
        }
    }

    static Stream<Arguments> flags() {
        return Stream.of(
                Arguments.of(new Flag(true), Map.of("enabled", true, "limit", 7)),
                Arguments.of(new FlagAsArray(true), List.of(7, true)),
                Arguments.of(new FlagByField(true), Map.of("isEnabled", true, "limit", 7)));
    }

    @ParameterizedTest
    @MethodSource("flags")
    void aFlagWithoutASetterKeepsItsStoredFormAndReadsBack(Flag flag, Object stored) {
        node.setLocalData("k", flag);
        assertEquals(stored, node.getClusterData("k"));
        assertTrue(node.get("k", flag.getClass()).isEnabled());
    }

    public static class IgnoredFlag {
        @JsonIgnore
        private boolean isDirty = true;

        public int limit = 7;

        public boolean isDirty() {
            return isDirty;
        }
    }

    @Test
    void anIgnoredFlagIsNeitherWrittenNorRead() {
        node.setLocalData("k", new IgnoredFlag());
        assertEquals(Map.of("limit", 7), node.getClusterData("k"));

        node.setLocalData("k", Map.of("dirty", false));
        assertTrue(node.get("k", IgnoredFlag.class).isDirty());
    }

    /** Replaces arrays and the fixture's classes, which have no {@code equals}, with lists of their parts. */
    private static Object contents(Object value) throws IllegalAccessException {
        if (value == null || value instanceof Enum) {
            return value;
        }

        List<Object> parts = new ArrayList<>(List.of(value.getClass()));
        if (value.getClass().isArray()) {
            for (int i = 0; i < Array.getLength(value); i++) {
                parts.add(Array.get(value, i));
            }
        } else if (value.getClass().getEnclosingClass() == StoredValues.class) {
            for (Field field : value.getClass().getDeclaredFields()) {
                field.setAccessible(true);
                parts.add(contents(field.get(value)));
            }
        } else {
            return value;
        }
        return parts;
    }
}
