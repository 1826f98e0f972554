package mumbai.gossip;

import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Handler;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import java.util.logging.Logger;

/** The log messages of a class until {@link #close}. */
public final class RecordedLog extends Handler implements AutoCloseable {
    private final List<String> lines = new CopyOnWriteArrayList<>();
    private final Logger logger;
    private final Runnable action;

    public RecordedLog(Class<?> of) {
        this(of, () -> {});
    }

    /** A log that first does something for each message. */
    public RecordedLog(Class<?> of, Runnable action) {
        this.action = action;
        logger = Logger.getLogger(of.getName());
        // Other tests change the level of the root logger.
        logger.setLevel(Level.INFO);
        logger.addHandler(this);
    }

    public boolean contains(String text) {
        return count(text) > 0;
    }

    public long count(String text) {
        return lines.stream().filter(line -> line.contains(text)).count();
    }

    @Override
    public void publish(LogRecord line) {
        action.run();
        lines.add(line.getMessage());
    }

    @Override
    public void flush() {
        // Nothing is buffered.
    }

    @Override
    public void close() {
        logger.removeHandler(this);
    }
}
