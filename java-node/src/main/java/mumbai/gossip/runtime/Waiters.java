package mumbai.gossip.runtime;

import java.time.Duration;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;

/**
 * The application's threads that wait for a node. The node checks their conditions after each step,
 * so that a datagram does not wake all threads of a server.
 */
final class Waiters {
    private final Map<Thread, BooleanSupplier> conditions = new ConcurrentHashMap<>();

    /**
     * Waits until a condition holds, the time is up, or the caller is interrupted. The caller keeps
     * its interrupt.
     *
     * @param condition must be quick, because the node's thread checks it too
     */
    void await(BooleanSupplier condition, Duration timeout) {
        long begin = System.nanoTime();
        long limit = TimeUnit.NANOSECONDS.convert(timeout);
        Thread caller = Thread.currentThread();

        conditions.put(caller, condition);
        try {
            long waited = 0;
            while (waited < limit && !condition.getAsBoolean() && !caller.isInterrupted()) {
                LockSupport.parkNanos(this, limit - waited);
                waited = System.nanoTime() - begin;
            }
        } finally {
            conditions.remove(caller);
        }
    }

    /** Wakes the threads whose conditions hold. */
    void wake() {
        conditions.forEach((thread, condition) -> {
            if (condition.getAsBoolean()) {
                LockSupport.unpark(thread);
            }
        });
    }
}
