"""Leases (chapter 18), in virtual time."""

import unittest

from virtual import Cluster, address

from mumbai_gossip import ConfigError
from mumbai_gossip._protocol.config import Config
from mumbai_gossip._protocol.leases import Leases
from mumbai_gossip._protocol.lifecycle import Run
from mumbai_gossip._protocol.machine import Machine
from mumbai_gossip._time import Mono, Wall
from mumbai_gossip._wire.message import Lease, Message

LEASE = 15_000
OBSERVER, AGENT, NEWCOMER = 0, 5, 9


class AgentTest(unittest.TestCase):
    """An observer, and an agent with a lease that has registered `web` and `db`."""

    def setUp(self) -> None:
        self.cluster = Cluster(1)
        self.start_agent()
        self.cluster.write(AGENT, "web", registered=True)
        self.cluster.write(AGENT, "db", registered=True)
        self.cluster.run(3_000)

    def start_agent(self, number: int = AGENT) -> None:
        self.cluster.add(number, node_id="agent", lease=LEASE)

    def crash(self, number: int = AGENT) -> None:
        del self.cluster.nodes[address(number)]

    def time_until_hidden(self, key: str, reader: int = OBSERVER) -> int:
        return self.cluster.run(60_000, until=lambda: self.cluster[reader].read(key) is None)


class OwnLease(AgentTest):
    def test_registrations_outlive_a_crash_by_the_failure_timeout_and_the_lease(self) -> None:
        self.crash()
        self.assertAlmostEqual(self.time_until_hidden("web"), 6_000 + LEASE, delta=1_000)

    def test_a_clean_stop_does_not_delete_leased_registrations(self) -> None:
        for step in (Machine.end_registrations, Machine.confirm_entries, Machine.leave):
            self.cluster.do(AGENT, step)
        self.crash()
        self.assertGreater(self.time_until_hidden("web"), LEASE)

    def test_a_restarted_agent_deletes_only_what_is_not_renewed_within_its_lease(self) -> None:
        self.start_agent()
        self.cluster.run(5_000)

        self.cluster.write(AGENT, "web", registered=True)
        self.assertAlmostEqual(self.time_until_hidden("db"), LEASE - 5_000, delta=1_000)
        self.assertIsNotNone(self.cluster[OBSERVER].read("web"))

    def test_an_agent_that_returns_after_its_lease_does_not_revive_its_registrations(self) -> None:
        self.crash()
        self.cluster.run(30_000)

        self.start_agent()
        self.assertEqual(self.cluster.run(2_000, until=lambda: self.cluster[OBSERVER].read("db") is not None), 2_000)
        self.assertIsNone(self.cluster[AGENT].read("db"))

    def test_a_node_that_loads_from_the_restarted_agent_sees_the_previous_run(self) -> None:
        self.start_agent()
        self.cluster.run(2_000)

        self.cluster.is_cut = lambda source, to: {source, to} == {address(OBSERVER), address(NEWCOMER)}
        self.cluster.add(NEWCOMER, seeds=[address(AGENT)])
        self.cluster.run(2_000)
        self.assertIsNotNone(self.cluster[NEWCOMER].read("db"))

    def test_a_negative_lease_is_refused(self) -> None:
        with self.assertRaisesRegex(ConfigError, "lease"):
            self.cluster.add(NEWCOMER, lease=-1)


class NewAddress(AgentTest):
    def test_registrations_survive_a_restart_at_another_address(self) -> None:
        for number in (AGENT - 1, AGENT + 1):
            with self.subTest(address(number)):
                self.setUp()
                self.crash()
                self.start_agent(number)
                self.assertAlmostEqual(self.time_until_hidden("web"), LEASE, delta=1_000)

    def test_a_node_that_joins_while_one_id_has_two_addresses_sees_the_registrations(self) -> None:
        self.crash()
        self.start_agent(AGENT + 1)
        self.cluster.run(1_000)

        self.cluster.add(NEWCOMER)
        self.cluster.run(1_000)
        self.assertAlmostEqual(self.time_until_hidden("web", NEWCOMER), LEASE - 2_000, delta=1_000)

    def test_the_lease_starts_when_another_node_takes_over_the_address(self) -> None:
        self.cluster.add(AGENT, node_id="other")
        self.assertAlmostEqual(self.time_until_hidden("web"), LEASE, delta=1_000)


class SameRun(unittest.TestCase):
    def test_a_dead_member_that_returns_without_a_restart_keeps_its_own_cutoff(self) -> None:
        leases = Leases(Config("me", address(0)), Run(Wall(1), Mono(0)))
        answer = Message("PONG", "agent", address(1), Wall(500), Wall(500), lease=LEASE)

        leases.member_listed(answer, Mono(0))
        leases.member_died(address(1), Mono(0))
        leases.expire(Mono(LEASE))

        leases.adopt({"agent": Lease(LEASE, Wall(100))}, Mono(LEASE))
        leases.member_listed(answer, Mono(LEASE))
        self.assertEqual(leases.visible_from()["agent"], 500)


if __name__ == "__main__":
    unittest.main()
