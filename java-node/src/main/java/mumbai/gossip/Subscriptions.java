package mumbai.gossip;

import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Flow;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;
import mumbai.gossip.MumbaiGossipProtocol.Subscription;
import mumbai.gossip.protocol.Event;

/** Passes a node's events to its listeners and subscribers. */
final class Subscriptions {
    private final String nodeId;
    private final List<Subscriber> subscribers = new CopyOnWriteArrayList<>();

    /** A queue, and what puts selected events into it. */
    private record Subscriber(ChangeQueue<?> queue, Consumer<Event> events) {}

    Subscriptions(String nodeId) {
        this.nodeId = nodeId;
    }

    <T> Subscription watch(ChangeListener<T> listener, Function<Event, Supplier<T>> selection) {
        ChangeQueue<T> queue = new ChangeQueue<>(listener);
        queue.request(Long.MAX_VALUE);
        Runnable unsubscribe = subscribe(queue, selection);
        return () -> {
            unsubscribe.run();
            queue.cancel();
        };
    }

    <T> Flow.Publisher<T> publisher(Function<Event, Supplier<T>> selection) {
        return subscriber -> {
            ChangeQueue.ForSubscriber<T> subscription = new ChangeQueue.ForSubscriber<>(subscriber);
            subscription.start(subscribe(subscription.queue(), selection));
        };
    }

    /** Adds what is selected from each event to a queue, until the result is called. */
    private <T> Runnable subscribe(ChangeQueue<T> queue, Function<Event, Supplier<T>> selection) {
        Subscriber subscriber = new Subscriber(queue, event -> {
            Supplier<T> change = selection.apply(event);
            if (change != null) {
                queue.add(change);
            }
        });
        subscribers.add(subscriber);
        return () -> subscribers.remove(subscriber);
    }

    static Function<Event, Supplier<KeyChange>> keysBelow(String prefix) {
        return event ->
                event instanceof Event.KeyChanged changed && changed.key().startsWith(prefix)
                        ? () -> new KeyChange(
                                changed.key(),
                                ValueMapper.plain(changed.before()),
                                ValueMapper.plain(changed.after()),
                                changed.after() == null)
                        : null;
    }

    static Supplier<MemberChange> memberChange(Event event) {
        return event instanceof Event.MemberChanged changed
                ? () -> new MemberChange(
                        changed.id(),
                        changed.address(),
                        ValueMapper.state(changed.from()),
                        ValueMapper.state(changed.to()))
                : null;
    }

    void publish(Event event) {
        subscribers.forEach(subscriber -> subscriber.events().accept(event));
    }

    void fail(Throwable cause) {
        for (Subscriber subscriber : subscribers) {
            subscriber
                    .queue()
                    .fail(new IllegalStateException(
                            "the node " + nodeId
                                    + " has failed, which ends this subscription; start it again, and subscribe again",
                            cause));
            subscribers.remove(subscriber);
        }
    }
}
