package mumbai.gossip.adapter.library;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Handler;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import java.util.logging.Logger;

/** The threads of one application, and the errors that the library has thrown in them or logged. */
final class Leftovers extends ThreadGroup {
    /** All nodes share this logger, so a logged error counts for every application. */
    private static final Logger LOGGER = Logger.getLogger("mumbai.gossip");

    private final List<String> errors = new CopyOnWriteArrayList<>();

    Leftovers() {
        super("application");
        LOGGER.addHandler(new Handler() {
            @Override
            public void publish(LogRecord line) {
                if (line.getThrown() != null || line.getLevel().equals(Level.SEVERE)) {
                    addError(line.getMessage() + ": " + line.getThrown());
                }
            }

            @Override
            public void flush() {}

            @Override
            public void close() {}
        });
    }

    @Override
    public void uncaughtException(Thread thread, Throwable thrown) {
        addError(thread.getName() + ": " + thrown);
    }

    void addError(String error) {
        errors.add(printable(error));
    }

    void forgetErrors() {
        errors.clear();
    }

    /** Returns the errors, and the names of the library's threads that are still running. */
    List<String> find() {
        List<String> found = new ArrayList<>(errors);
        for (Thread thread : Thread.getAllStackTraces().keySet()) {
            String name = thread.getName();
            boolean isOfThisApplication = equals(thread.getThreadGroup());
            // All nodes share the thread that logs, so another application can keep it alive.
            boolean isShared = name.endsWith("-log");
            if (isOfThisApplication && name.startsWith("mumbai-gossip") && !isShared) {
                found.add(name);
            }
        }
        return found;
    }

    /** A message can quote half a surrogate pair, which Rust cannot read. */
    static String printable(String message) {
        return message.replaceAll("[^ -~]", "?");
    }
}
