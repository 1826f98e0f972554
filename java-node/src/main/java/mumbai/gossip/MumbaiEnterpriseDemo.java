package mumbai.gossip;

import static java.util.Objects.requireNonNull;

import java.io.IOException;
import java.io.PrintStream;
import java.util.ArrayList;
import java.util.List;
import java.util.function.BooleanSupplier;
import java.util.function.Predicate;
import java.util.logging.Level;
import java.util.logging.Logger;
import mumbai.gossip.MumbaiGossipProtocol.MumbaiNode.NodeState;
import mumbai.gossip.wire.Address;

/** Five offices on loopback: they find each other, share their data, and notice when one fails. */
final class MumbaiEnterpriseDemo {
    private static final String[] OFFICES = {
        "mumbai_bkc", "mumbai_nariman", "mumbai_andheri", "mumbai_powai", "mumbai_worli"
    };
    /** The index of the office whose network fails. */
    private static final int FAILING = 3;

    private static final long TIMEOUT_MILLIS = 30_000;
    private static final long POLL_INTERVAL_MILLIS = 20;

    /** The demonstration prints what happens, so the log has only warnings. */
    private static final Logger LOGGER = Logger.getLogger("mumbai.gossip");

    private final PrintStream out;
    private final List<MumbaiGossipProtocol> nodes = new ArrayList<>();

    MumbaiEnterpriseDemo(PrintStream out) {
        this.out = out;
    }

    void run() throws IOException, InterruptedException {
        LOGGER.setLevel(Level.WARNING);
        try {
            start();
            await("every office knows the other four", () -> allSee(OFFICES.length - 1, NodeState.ALIVE));
            await("every office has the data of all", this::allShare);
            report();

            out.println();
            out.println("The network of " + OFFICES[FAILING] + " fails: it goes silent without a leave message.");
            nodes.get(FAILING).kill();
            await("the other four suspect it", () -> allSeeFailingAs(NodeState.SUSPECT, NodeState.DEAD));
            await("the other four consider it DEAD", () -> allSeeFailingAs(NodeState.DEAD));
            await("its registration is hidden everywhere", this::registrationIsGone);
            report();
        } finally {
            out.println();
            out.println("Shutting down.");
            nodes.forEach(this::stop);
        }
    }

    /** A lost write must neither keep the other nodes running, nor replace the error that ended the demo. */
    private void stop(MumbaiGossipProtocol node) {
        try {
            node.stop();
        } catch (StopException e) {
            out.println("  " + e.getMessage());
        }
    }

    private void start() throws IOException {
        out.println("Mumbai Enterprise Gossip Protocol Demo");
        for (int i = 0; i < OFFICES.length; i++) {
            MumbaiGossipProtocol node = new MumbaiGossipProtocol(OFFICES[i], "127.0.0.1", 0);
            if (i > 0) {
                int seedPort = nodes.getFirst().getLocalAddress().getPort();
                node.addNode(OFFICES[0], "127.0.0.1", seedPort);
            }

            node.register("office_location/" + OFFICES[i], OFFICES[i].substring("mumbai_".length()));
            node.setLocalData("employee_count/" + OFFICES[i], 50 + i * 25);

            node.start();
            nodes.add(node);
            out.println("  " + OFFICES[i] + " listens on " + Address.of(node.getLocalAddress()));
        }
    }

    private boolean allSee(int expected, NodeState state) {
        return allRunning(node -> count(node, state) == expected);
    }

    private boolean allShare() {
        for (MumbaiGossipProtocol node : nodes) {
            for (String office : OFFICES) {
                if (node.getClusterData("employee_count/" + office) == null) {
                    return false;
                }
            }
        }
        return true;
    }

    private boolean allSeeFailingAs(NodeState... states) {
        return allRunning(node -> {
            NodeState state = requireNonNull(node.getMembers().get(OFFICES[FAILING])).state;
            return List.of(states).contains(state);
        });
    }

    private boolean registrationIsGone() {
        return allRunning(node -> node.getClusterData("office_location/" + OFFICES[FAILING]) == null);
    }

    private boolean allRunning(Predicate<MumbaiGossipProtocol> condition) {
        return nodes.stream().filter(MumbaiGossipProtocol::isRunning).allMatch(condition);
    }

    private void await(String what, BooleanSupplier condition) throws IOException, InterruptedException {
        long start = System.nanoTime();
        while (!condition.getAsBoolean()) {
            if (System.nanoTime() - start > TIMEOUT_MILLIS * 1_000_000) {
                throw new IOException("after " + TIMEOUT_MILLIS + " ms this did not happen: " + what);
            }
            Thread.sleep(POLL_INTERVAL_MILLIS);
        }
        out.println("  after " + (System.nanoTime() - start) / 1_000_000 + " ms " + what);
    }

    private void report() {
        for (int i = 0; i < OFFICES.length; i++) {
            MumbaiGossipProtocol node = nodes.get(i);
            if (node.isRunning()) {
                out.println("  " + OFFICES[i] + " sees " + count(node, NodeState.ALIVE) + " alive, "
                        + count(node, NodeState.SUSPECT) + " suspect, " + count(node, NodeState.DEAD)
                        + " dead; statistics: "
                        + node.getClusterStatus().get("statistics"));
            }
        }
    }

    private static long count(MumbaiGossipProtocol node, NodeState state) {
        return node.getMembers().values().stream()
                .filter(member -> member.state == state)
                .count();
    }
}
