package mumbai.gossip.cli;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.LocalDateTime;
import java.time.ZoneId;
import java.util.List;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import org.junit.jupiter.api.Test;

class TextFormatterTest {
    private final LogRecord line = new LogRecord(Level.INFO, "100% {0}");

    private List<String> lines() {
        return new TextFormatter().format(line).lines().toList();
    }

    @Test
    void aLineStartsWithTheLocalTimeInMillisecondsAndTheLevel() {
        for (String time : List.of("2026-01-02 12:00:00.000", "2026-07-31 23:59:59.999")) {
            LocalDateTime local = LocalDateTime.parse(time.replace(' ', 'T'));
            line.setInstant(local.atZone(ZoneId.systemDefault()).toInstant());
            assertEquals(List.of(time + " INFO 100% {0}"), lines());
        }
    }

    @Test
    void aStackTraceFollowsTheMessage() {
        line.setThrown(new IllegalStateException("why"));
        assertEquals("java.lang.IllegalStateException: why", lines().get(1));
        assertTrue(lines().get(2).startsWith("\tat "));
    }
}
