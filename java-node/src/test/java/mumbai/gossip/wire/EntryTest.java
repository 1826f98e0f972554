package mumbai.gossip.wire;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import org.junit.jupiter.api.Test;

class EntryTest {
    private static final String HELD = "{'sourceNode':'a','timestamp':1,'value':null}";

    private static Entry read(String item, Entry held) throws RefusedException {
        return Entry.readOrShare("k", Json.value(item.replace('\'', '"'), Json.MAX_DEPTH), held);
    }

    @Test
    void aDuplicateSharesTheHeldEntryHoweverItIsWritten() throws RefusedException {
        Entry held = read(HELD, null);
        assertSame(held, read(HELD, held));
        assertSame(held, read("{'timestamp':1,'deleted':false,'x':1,'sourceNode':'a'}", held));
    }

    @Test
    void anyOtherItemIsReadAsIfNothingWereHeld() throws RefusedException {
        Entry held = read(HELD, null);

        List<String> differentInOneField = List.of(
                HELD.replace("'a'", "'b'"),
                HELD.replace(":1", ":2"),
                HELD.replace("null", "'null'"),
                HELD.replace("null", "null,'deleted':true"),
                HELD.replace("null", "null,'registered':true"));
        for (String item : differentInOneField) {
            assertEquals(read(item, null), read(item, held), item);
        }

        List<String> invalid = List.of(HELD.replace(":1", ":1.0"), HELD.replace("null", "null,'deleted':0"));
        for (String item : invalid) {
            assertThrows(RefusedException.class, () -> read(item, held), item);
        }
    }

    @Test
    void theLowerBoundNeverExceedsTheSize() throws RefusedException {
        Entry shortest = read(HELD, null);
        assertEquals(shortest.size(), shortest.minSize());

        Entry other = read("{'sourceNode':'a','timestamp':1000,'registered':true,'value':'é'}", null);
        assertTrue(other.minSize() < other.size());
    }
}
