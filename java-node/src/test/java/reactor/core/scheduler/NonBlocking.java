package reactor.core.scheduler;

/** Stands in for Reactor's mark of threads that must not block, so that the tests need not download Reactor. */
public interface NonBlocking {}
