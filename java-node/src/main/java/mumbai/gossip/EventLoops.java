package mumbai.gossip;

import java.util.Arrays;
import java.util.Set;
import org.jspecify.annotations.Nullable;

/** Recognizes the threads of event loops by their types, because the JDK has no mark for them. */
final class EventLoops {
    /** Netty's type covers Vert.x and Quarkus, and Reactor's covers Spring WebFlux. Swing uses the last one. */
    private static final Set<String> THREAD_TYPES = Set.of(
            "io.netty.util.concurrent.FastThreadLocalThread",
            "reactor.core.scheduler.NonBlocking",
            "java.awt.EventDispatchThread");

    private EventLoops() {}

    static boolean isCurrentThread() {
        Thread thread = Thread.currentThread();
        return isEventLoop(thread.getClass()) && !isWorker(thread);
    }

    /** Vert.x uses one type for its event loops and for its workers, which may block. */
    private static boolean isWorker(Thread thread) {
        try {
            return Boolean.TRUE.equals(thread.getClass().getMethod("isWorker").invoke(thread));
        } catch (ReflectiveOperationException _) {
            return false;
        }
    }

    private static boolean isEventLoop(@Nullable Class<?> type) {
        if (type == null) {
            return false;
        }
        return THREAD_TYPES.contains(type.getName())
                || isEventLoop(type.getSuperclass())
                || Arrays.stream(type.getInterfaces()).anyMatch(EventLoops::isEventLoop);
    }
}
