package mumbai.gossip.protocol;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;

import mumbai.gossip.config.Parameter;
import mumbai.gossip.protocol.Simulation.Node;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** Leases (chapter 18): an observer, and an agent that has registered two services. */
class LeasesTest {
    private static final long FAILURE_TIMEOUT = Parameter.FAILURE_TIMEOUT.defaultValue();
    private static final long VERIFY_TIMEOUT = Parameter.VERIFY_TIMEOUT.defaultValue();
    private static final long LEASE = 15_000;
    /** The number of the agent's first address. */
    private static final int AGENT = 5;

    private final Simulation network = new Simulation();
    private final Node observer = network.start("observer", Simulation.address(0));
    private Node agent;

    @BeforeEach
    void registerServices() {
        startAgent(AGENT);
        agent.register("web", 1);
        agent.register("db", 2);
        network.run(3_000);
    }

    private void startAgent(int number) {
        agent = network.start("agent", Simulation.address(number), observer.address);
        agent.machine.inheritRegistrations(LEASE);
    }

    private void assertHiddenAfter(long milliseconds, Node reader, String key) {
        long took = network.until(() -> reader.read(key) == null, 60_000);
        assertEquals(milliseconds, took, /* delta= */ 1_000);
    }

    @Test
    void registrationsOutliveACrashByTheFailureTimeoutAndTheLease() {
        agent.kill();
        assertHiddenAfter(FAILURE_TIMEOUT + LEASE, observer, "web");
    }

    @Test
    void aCleanStopDoesNotDeleteLeasedRegistrations() {
        agent.stop();
        assertHiddenAfter(VERIFY_TIMEOUT + LEASE, observer, "web");
    }

    @Test
    void aRestartedAgentDeletesOnlyWhatIsNotRenewedWithinItsLease() {
        agent.kill();
        startAgent(AGENT);
        network.run(5_000);

        agent.register("web", 1);
        assertHiddenAfter(LEASE - 5_000, observer, "db");
        assertNotNull(observer.read("web"));
    }

    @Test
    void anAgentThatReturnsAfterItsLeaseDoesNotReviveItsRegistrations() {
        agent.kill();
        network.run(30_000);

        startAgent(AGENT);
        assertEquals(-1, network.until(() -> observer.read("db") != null, 2_000));
        assertNull(agent.read("db"));
    }

    @Test
    void aNodeThatLoadsFromTheRestartedAgentSeesThePreviousRun() {
        agent.kill();
        startAgent(AGENT);
        network.run(2_000);

        Node newcomer = network.start("newcomer", Simulation.address(9), agent.address);
        network.cut = (from, to) -> from.equals(newcomer.address) && to.equals(observer.address);
        network.run(2_000);
        assertNotNull(newcomer.read("db"));
    }

    @Test
    void registrationsSurviveARestartAtALowerAddress() {
        agent.kill();
        startAgent(AGENT - 1);
        assertHiddenAfter(LEASE, observer, "web");
    }

    @Test
    void registrationsSurviveARestartAtAHigherAddress() {
        agent.kill();
        startAgent(AGENT + 1);
        assertHiddenAfter(LEASE, observer, "web");
    }

    @Test
    void aNodeThatJoinsWhileOneIdHasTwoAddressesSeesTheRegistrations() {
        agent.kill();
        startAgent(AGENT + 1);
        network.run(1_000);

        Node newcomer = network.start("newcomer", Simulation.address(9), observer.address);
        network.run(1_000);
        assertHiddenAfter(LEASE - 2_000, newcomer, "web");
    }

    @Test
    void theLeaseStartsWhenAnotherNodeTakesOverTheAddress() {
        agent.kill();
        network.start("other", agent.address, observer.address);
        assertHiddenAfter(LEASE, observer, "web");
    }
}
