package mumbai.gossip.runtime;

/** A thread of the library, which the application cannot interrupt. */
final class NodeThread extends Thread {
    private static final long PAUSE_AFTER_ERROR_MILLIS = 20;

    NodeThread(Runnable work, String name) {
        super(work, name);
    }

    @Override
    public void interrupt() {
        // Ignored, because an interrupt would close the socket.
    }

    /** Waits for this thread to exit, even if the caller is interrupted. The caller keeps its interrupt. */
    void awaitExit() {
        boolean interrupted = false;
        while (isAlive()) {
            try {
                join();
            } catch (InterruptedException _) {
                interrupted = true;
            }
        }
        if (interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** Sleeps briefly, so that a persistent error does not cause a busy loop. */
    static void pauseAfterError() {
        try {
            Thread.sleep(PAUSE_AFTER_ERROR_MILLIS);
        } catch (InterruptedException _) {
            Thread.currentThread().interrupt();
        }
    }
}
