package mumbai.gossip.protocol;

import java.util.LinkedHashMap;
import java.util.Map;

/**
 * The writes of an encrypted node that no peer's clock has vouched for.
 *
 * <p>With a wrong clock, such a node hears from nobody (MGP1-SEA-008), so it cannot refuse a write.
 * It dates these writes again when its clock steps, or they would lose against older values.
 */
final class BlindWrites {
    private final boolean isEncrypted;
    /** When each key was written since the start or the last step. */
    private Map<String, Mono> written = new LinkedHashMap<>();
    /** Whether no peer has agreed with the clock since then. */
    private boolean isBlind;

    BlindWrites(boolean isEncrypted) {
        this.isEncrypted = isEncrypted;
        this.isBlind = isEncrypted;
    }

    /** Records a write or deletion of the application. */
    void record(String key, Mono time) {
        if (isBlind) {
            written.put(key, time);
        }
    }

    /** Forgets an entry that the store has replaced or dropped. */
    void forget(String key) {
        written.remove(key);
    }

    /** Records that a peer's clock is close to this node's. */
    void onAgreement() {
        isBlind = false;
        written.clear();
    }

    /** Records a step of the wall clock, and returns the writes to date again. */
    Map<String, Mono> onStep() {
        Map<String, Mono> blind = written;
        written = new LinkedHashMap<>();
        isBlind = isEncrypted;
        return blind;
    }
}
