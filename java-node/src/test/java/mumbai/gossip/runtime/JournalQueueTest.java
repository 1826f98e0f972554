package mumbai.gossip.runtime;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.FutureTask;
import mumbai.gossip.wire.Entry;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** What waits for an entry that is queued, but not yet in the journal. */
@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class JournalQueueTest {
    private final JournalQueue queue = new JournalQueue();

    @BeforeEach
    void addEntry() throws Exception {
        queue.add(List.of(Entry.parse("{\"k\":{\"sourceNode\":\"a\",\"timestamp\":6,\"value\":1}}")));
    }

    @Test
    void anInterruptedWriterWaitsForItsLineAndKeepsItsInterrupt() throws Exception {
        FutureTask<Boolean> write = new FutureTask<>(() -> {
            Thread.currentThread().interrupt();
            queue.await(JournalQueue.WRITE_PATIENCE_NANOS);
            return Thread.interrupted();
        });
        Thread writer = Thread.ofPlatform().daemon().start(write);
        while (writer.getState() != Thread.State.TIMED_WAITING) {
            assertFalse(write.isDone(), "the write did not wait");
            Thread.sleep(1);
        }

        queue.endAppend(queue.beginAppend());
        assertTrue(write.get());
    }

    @Test
    void datagramsLeaveInOrderOnceTheEarlierEntriesAreAppended() {
        List<String> calls = new ArrayList<>();
        HeldDatagrams held = new HeldDatagrams(queue, () -> calls.add("wake up"));
        held.add(() -> calls.add("first"));
        held.add(() -> calls.add("second"));
        held.sendDue();
        assertEquals(List.of(), calls);

        queue.endAppend(queue.beginAppend());
        held.sendDue();
        assertEquals(List.of("wake up", "first", "second"), calls);
    }

    @Test
    void aWaitThatBeginsDuringAStallIsOverAtOnce() {
        queue.beginAppend();
        queue.await(JournalQueue.SEND_PATIENCE_NANOS);

        assertEquals(0, queue.nanosLeft(queue.position(), JournalQueue.SEND_PATIENCE_NANOS));
    }
}
