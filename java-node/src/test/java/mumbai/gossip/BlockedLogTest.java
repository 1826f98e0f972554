package mumbai.gossip;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.Semaphore;
import mumbai.gossip.MumbaiGossipProtocol.GossipConfig;
import mumbai.gossip.runtime.KeyFile;
import mumbai.gossip.runtime.StateFile;
import mumbai.gossip.wire.Keyring;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class BlockedLogTest {
    /** A start holds the node's monitor, and the handler may be waiting for a thread that needs that monitor. */
    @Test
    void aBlockedLogHandlerDoesNotBlockAStartThatWarnsAboutItsFiles(@TempDir Path folder) throws Exception {
        String keyInComment = " " + Keyring.generate();
        Path keys = Files.writeString(folder.resolve("keys"), Keyring.generate() + keyInComment);
        Files.writeString(folder.resolve("state.json"), """
                {"cluster":"","entries":{},"members":["invalid"],"updated":5,"version":1}""");
        GossipConfig config =
                GossipConfig.builder().keyFile(keys).stateDir(folder).build();

        Semaphore unblocked = new Semaphore(0);
        try (RecordedLog keyLog = new RecordedLog(KeyFile.class, unblocked::acquireUninterruptibly);
                RecordedLog stateLog = new RecordedLog(StateFile.class, unblocked::acquireUninterruptibly);
                MumbaiGossipProtocol node = new MumbaiGossipProtocol("a", "127.0.0.1", 0, config)) {
            node.start();
            assertTrue(node.isRunning());

            unblocked.release(Integer.MAX_VALUE);
            while (!keyLog.contains("a key in its comment") || !stateLog.contains("state.json")) {
                Thread.sleep(5);
            }
        }
    }
}
