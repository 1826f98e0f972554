"""Clusters in virtual time."""

import time
import unittest
from typing import Any

from virtual import Cluster, address

from mumbai_gossip._protocol.probes import Candidates
from mumbai_gossip._protocol.store import Store, path
from mumbai_gossip._runtime.event_log import _describe
from mumbai_gossip._time import Mono, Wall
from mumbai_gossip._wire.entry import Entry
from mumbai_gossip._wire.message import read
from mumbai_gossip.errors import Refused, Rejected
from mumbai_gossip.events import ClockSkew, EntryChanged, IdConflict, Restarted, SeedsSilent
from mumbai_gossip.parameters import Parameters

ALIVE, SUSPECT, DEAD = "ALIVE", "SUSPECT", "DEAD"


def stores_are_equal(cluster: Cluster) -> bool:
    return all(cluster.contents(number) == cluster.contents(0) for number in range(len(cluster.nodes)))


class Membership(unittest.TestCase):
    def settled(self, size: int, **options: int) -> Cluster:
        cluster = Cluster(size, **options)
        self.assertLess(cluster.run(10_000, cluster.agree), 10_000, "all nodes have all others ALIVE")
        return cluster

    def test_a_writer_learns_that_a_slow_clock_refuses_its_entries(self) -> None:
        day = 86_400_000
        for difference, is_refused in [(-day - 1, True), (-day, False), (day + 1, False)]:
            _, text = _describe(ClockSkew("b", "127.0.0.1:1", difference))
            self.assertEqual("skips this node's writes" in text, is_refused, text)

    def test_a_cold_start_takes_seconds(self) -> None:
        cluster = Cluster(60)
        self.assertLess(cluster.run(60_000, cluster.agree), 3_000)

    def test_an_idle_cluster_reports_no_events(self) -> None:
        cluster = self.settled(12)
        seen = {where: len(events) for where, events in cluster.events.items()}

        cluster.run(60_000)
        self.assertEqual([event for where in seen for event in cluster.events[where][seen[where] :]], [])

    def test_only_a_killed_node_is_dead_after_failure_timeout(self) -> None:
        cluster = self.settled(10)
        cluster.run(5_000)

        del cluster.nodes[address(3)]
        cluster.run(7_000)

        for number in (0, 1, 9):
            states = cluster.states(number)
            self.assertEqual(states.pop(address(3)), DEAD)
            self.assertEqual(set(states.values()), {ALIVE})

    def test_a_full_member_list_is_a_warning(self) -> None:
        cluster = Cluster(3, max_members=1)
        cluster.run(100_000)

        (text,) = cluster[0].take_warnings()
        self.assertRegex(text, r"^the member list is full with 1 members, so n\d at 10.* was refused: .*--max-members$")

    def test_a_full_store_is_a_warning(self) -> None:
        cluster = Cluster(2, max_entries=1)
        cluster.run(5_000)
        cluster.write(0, "k", 1)
        cluster.run(10_000)

        (text,) = cluster[1].take_warnings()
        self.assertRegex(text, "^the store is full with 1 entries, .*--max-entries$")

    def test_a_node_that_leaves_is_dead_after_verify_timeout(self) -> None:
        cluster = self.settled(5)
        cluster.do(2, lambda machine, now: machine.leave(now))
        sent = len(cluster.sent)
        cluster.run(2_500)

        self.assertEqual([cluster.states(number)[address(2)] for number in (0, 1, 3, 4)], [DEAD] * 4)
        self.assertNotIn(address(2), [source for source, _, _ in cluster.sent[sent:]], "it is silent")

    def test_watchers_see_each_change_that_readers_see(self) -> None:
        cluster = self.settled(3)

        cluster.write(1, "k", 1)
        cluster.write(1, "r", "x", registered=True)
        cluster.run(100)
        cluster.write(0, "k", 2)
        cluster.run(100)
        cluster.do(0, lambda machine, now: machine.delete(now, "k"))
        cluster.do(1, lambda machine, now: machine.leave(now))
        del cluster.nodes[address(1)]
        cluster.run(3_000)

        for number in (0, 2):
            changes = [event for event in cluster.events[address(number)] if isinstance(event, EntryChanged)]
            self.assertEqual(
                sorted(changes[:2]) + changes[2:],
                [
                    EntryChanged("k", None, 1, deleted=False),
                    EntryChanged("r", None, "x", deleted=False),
                    EntryChanged("k", 1, 2, deleted=False),
                    EntryChanged("k", 2, None, deleted=True),
                    EntryChanged("r", "x", None, deleted=True),
                ],
            )

    def test_watchers_see_no_change_when_the_value_stays_the_same(self) -> None:
        cluster = self.settled(2, tombstone_retention=20_000)
        for value in (1, 1, True, [1], [1]):
            cluster.write(0, "k", value)
            cluster.run(100)

        cluster.write(0, "r", "x", registered=True)
        first = cluster[0].store.get("r")
        cluster.run(60_000)
        self.assertNotEqual(cluster[0].store.get("r"), first, "the registration was renewed")

        for number in (0, 1):
            changes = [event for event in cluster.events[address(number)] if isinstance(event, EntryChanged)]
            self.assertEqual(
                [repr((change.key, change.before, change.after)) for change in changes],
                [
                    "('k', None, 1)",
                    "('k', 1, True)",
                    "('k', True, [1])",
                    "('r', None, 'x')",
                ],
            )

    def test_a_seed_that_never_answers_is_reported(self) -> None:
        cluster = self.settled(2)
        cluster.add(2, seeds=[address(0), address(9)])
        cluster.add(3, seeds=[address(9)])
        cluster.run(80_000)

        # Node 2 has joined through its other seed, so it reports less often than node 3.
        silent = SeedsSilent((address(9),))
        reports = [cluster.events[address(number)].count(silent) for number in range(4)]
        self.assertEqual(reports, [0, 0, 1, 2])

    def test_a_restart_with_an_earlier_clock_is_reported(self) -> None:
        cluster = self.settled(5)
        cluster.add(2, clock=-3_600_000)

        def is_reported() -> bool:
            return all(Restarted("n2", address(2)) in cluster.events[address(number)] for number in (0, 1, 3, 4))

        self.assertLess(cluster.run(5_000, is_reported), 2_000)
        self.assertTrue(cluster.agree())
        self.assertIn(ClockSkew, map(type, cluster.events[address(0)]))

    def test_a_founder_that_returns_has_the_entries_of_its_cluster_when_it_is_synchronized(self) -> None:
        cluster = self.settled(2)
        earlier = cluster[0].snapshot()
        del cluster.nodes[address(0)]
        cluster.write(1, "k", 1)

        founder = cluster.add(0, earlier=earlier)
        self.assertFalse(founder.is_synchronized)
        self.assertLess(cluster.run(10_000, lambda: founder.is_synchronized), 3_000)
        self.assertIsNotNone(founder.read("k"))

        cluster.nodes.clear()
        alone = cluster.add(0, earlier=earlier)
        cluster.run(5_000)
        self.assertFalse(alone.is_synchronized, "the other could return")
        self.assertLess(cluster.run(10_000, lambda: alone.is_synchronized), 2_000)

    def test_a_partition_heals_after_its_members_were_removed(self) -> None:
        cluster = self.settled(6)
        cluster.is_cut = lambda source, to: (source < address(3)) != (to < address(3))
        cluster.run(100_000)
        self.assertNotIn(address(5), cluster.states(0))

        cluster.is_cut = lambda _source, _to: False
        self.assertLess(cluster.run(60_000, cluster.agree), 25_000)

    def test_a_node_suspects_no_member_after_its_own_pause(self) -> None:
        cluster = self.settled(4)
        cluster.paused.add(address(1))
        cluster.run(30_000)
        self.assertEqual(cluster.states(0)[address(1)], DEAD)

        events = len(cluster.events[address(1)])
        cluster.paused.clear()
        self.assertLess(cluster.run(30_000, cluster.agree), 12_000)
        self.assertEqual(cluster.events[address(1)][events:], [])

    def test_clocks_that_differ_by_days_do_not_affect_members(self) -> None:
        cluster = Cluster(1)
        for number in range(1, 6):
            cluster.add(number, clock=(-1) ** number * number * 86_000_000)

        cluster.run(5_000, cluster.agree)
        cluster.run(20_000)
        self.assertTrue(cluster.agree())

    def test_a_candidate_that_never_answers_delays_no_other_one(self) -> None:
        candidates = Candidates(Parameters())
        named = [f"10.9.9.9:{port}" for port in range(1, 50)]
        candidates.add(named, Mono(0))
        probed: list[str] = []

        def probe(candidate: str) -> bool:
            # A host without a member gets one probe at a time (MGP1-DIS-006).
            is_allowed = len(probed) <= turn
            if is_allowed:
                probed.append(candidate)
            return is_allowed

        for turn in range(49):
            candidates.probe(probe, Mono(500 * turn))
        self.assertEqual(probed, named)

    def test_two_nodes_with_one_id_report_each_other(self) -> None:
        cluster = self.settled(5)
        begin = cluster.mono
        cluster.add(7, node_id="n3")

        for one, other in ((3, 7), (7, 3)):
            events = cluster.events[address(one)]
            cluster.run(5_000, lambda events=events, other=other: IdConflict(address(other)) in events)  # type: ignore[misc]
        self.assertLess(cluster.mono - begin, 2_000)


class Attacks(unittest.TestCase):
    def test_a_thousand_forged_datagrams_a_second_change_no_member(self) -> None:
        cluster = Cluster(4)
        cluster.run(10_000)
        names = {address(number): f"n{number}" for number in range(4)}
        generator = cluster.random

        for _ in range(200):
            for victim in names:
                for _ in range(50):
                    self.forge(cluster, victim, generator.choice(list(names)), generator.randrange(10**6))
            cluster.run(50)
            for machine in cluster.nodes.values():
                known = {member.address: member.id for member in machine.members}
                self.assertEqual(known, {where: names[where] for where in names if where != machine.config.address})
                self.assertNotIn(DEAD, [member.state for member in machine.members])

        self.assertLess(cluster.run(60_000, cluster.agree), 8_000)

    def test_a_value_that_is_too_long_is_not_read_to_its_end(self) -> None:
        endless = ["x" * 700, object()]
        with self.assertRaises(Refused) as refused:
            Entry("k", {"value": endless, "timestamp": 1, "sourceNode": "a"})
        self.assertEqual(refused.exception.reason, "entry.size")

        envelope = {"protocolVersion": 1, "senderId": "a", "address": "10.0.0.1:1", "updated": 1, "timestamp": 1}
        with self.assertRaises(Rejected) as rejected:
            read({**envelope, "type": "PONG", "data": {"pingId": "q", "metadata": {"a": endless}}}, [])
        self.assertEqual(rejected.exception.reason, "body.metadata")

    def forge(self, cluster: Cluster, victim: str, member: str, number: int) -> None:
        """Sends a message that an attacker can write in the name of a member."""
        updated = cluster.nodes[member].updated
        attacker = f"11.{number >> 16}.{number >> 8 & 255}.{number & 255}:9"
        ages = {address(other): 10**9 for other in range(4)}
        attacks: list[dict[str, Any]] = [
            {"type": "GOSSIP", "updated": updated, "timestamp": 1, "data": {"heartbeats": ages}},
            {"type": "MEMBERSHIP", "updated": updated},
            {"type": "PING", "senderId": "n1", "updated": number, "data": {"pingId": "x"}},
            {"type": "PONG", "senderId": "y", "updated": updated, "data": {"pingId": "x"}},
            {"type": "GOSSIP", "address": attacker, "data": {"heartbeats": {attacker: 1}}},
        ]
        cluster.forge(member, victim, **attacks[number % 5])
        cluster.forge(attacker, victim, type="GOSSIP", address=member, data={"heartbeats": {attacker: 1}})


class Stores(unittest.TestCase):
    def test_a_write_reaches_all_nodes_in_100_ms(self) -> None:
        cluster = Cluster(30)
        cluster.run(5_000)
        cluster.write(7, "k", {"a": [1]})

        def has_arrived() -> bool:
            return all(machine.store.get("k") is not None for machine in cluster.nodes.values())

        self.assertLess(cluster.run(5_000, has_arrived), 100)

    def test_writes_survive_loss(self) -> None:
        cluster = Cluster(10, loss=0.25, sync_interval=2_000)
        cluster.run(20_000)

        for number in range(100):
            cluster.write(number % 10, f"k{number}", number)
            cluster.run(10)

        self.assertLess(cluster.run(60_000, lambda: stores_are_equal(cluster)), 60_000)
        self.assertEqual(len(cluster.contents(0)), 100)

    def test_a_new_node_loads_all_entries_and_is_synchronized(self) -> None:
        cluster = Cluster(1)
        for number in range(3_000):
            cluster.write(0, f"k{number}", "v" * (number % 500))
        cluster.run(5_000)

        new_node = cluster.add(1)
        cluster.run(10_000, lambda: new_node.is_synchronized)
        self.assertEqual(cluster.contents(1), cluster.contents(0))
        self.assertLess(cluster.mono, 10_000)

    def test_a_new_node_loads_65536_entries_in_seconds(self) -> None:
        cluster = Cluster(1)
        for number in range(65_536):
            cluster.write(0, f"k{number}", number)
        cluster.run(5_000)

        new_node = cluster.add(1)
        begin = time.process_time()
        self.assertLess(cluster.run(60_000, lambda: new_node.is_synchronized), 3_000)
        self.assertLess(time.process_time() - begin, 10)
        self.assertEqual(new_node.store.digest(""), cluster[0].store.digest(""))

    def test_a_slow_initial_sync_that_makes_progress_does_not_blame_the_network(self) -> None:
        cluster = Cluster(1)
        for number in range(3_000):
            cluster.write(0, f"k{number}", cluster.random.randbytes(240).hex())
        cluster.run(10_000)

        cluster.parameters = Parameters(gossip_interval=20)
        new_node = cluster.add(1)
        took = cluster.run(60_000, lambda: new_node.is_synchronized)
        self.assertGreater(took, 40 * 20, "the sync must outlast the patience of 30 intervals")
        self.assertTrue(new_node.is_synchronized)
        self.assertEqual(new_node.take_warnings(), [])

    def test_full_stores_become_equal_and_quiet(self) -> None:
        cluster = Cluster(4, max_entries=100, sync_interval=1_000)
        cluster.run(5_000)

        cluster.is_cut = lambda _source, _to: True
        for number in range(4):
            for key in range(100):
                cluster.write(number, f"{number}-{key}")

        cluster.is_cut = lambda _source, _to: False
        cluster.run(60_000, lambda: stores_are_equal(cluster))
        # A store accepts twice `max_entries` from its peers.
        self.assertEqual([len(cluster.contents(number)) for number in range(4)], [200] * 4)

        # A node that relayed the entries which it drops on arrival would send them forever.
        cluster.run(10_000)
        cluster.sent.clear()
        cluster.run(10_000)
        self.assertLess(len(cluster.sent) / 4 / 10, 10, "datagrams per node and second")

        with self.assertRaises(Refused) as refused:
            cluster.write(1, "one more")
        self.assertEqual(refused.exception.reason, "entry.capacity")

    def test_a_full_store_refuses_cheaply(self) -> None:
        store = Store(Parameters(max_entries=200), lambda _before, _after: None)
        begin = time.process_time()
        for number in range(20_000):
            store.merge(Entry(f"k{number}", {"timestamp": 1, "sourceNode": "a"}), Wall(1), [])
        self.assertLess(time.process_time() - begin, 3)

        # The store keeps twice `max_entries`, and prefers the smallest paths.
        first = sorted((f"k{number}" for number in range(20_000)), key=path)[:400]
        self.assertEqual({entry.key for entry in store}, set(first))

    def test_deletions_make_room(self) -> None:
        cluster = Cluster(2, max_entries=100, max_tombstones=500)
        cluster.run(2_000)

        for key in range(1_000):
            cluster.write(key % 2, f"k{key}")
            cluster.do(key % 2, lambda machine, now, key=key: machine.delete(now, f"k{key}"))  # type: ignore[misc]
            cluster.run(5)

        cluster.write(0, "next")
        cluster.run(1_000)
        self.assertIsNotNone(cluster[1].read("next"))
        self.assertEqual(len(cluster.contents(1)), 501, "the 500 newest tombstones, and one entry")

    def test_a_registration_is_visible_while_its_writer_is_a_live_member(self) -> None:
        cluster = Cluster(4)
        cluster.run(5_000)

        cluster.write(1, "service/x", "10.0.0.2:80", registered=True)
        cluster.run(100)
        self.assertIsNotNone(cluster[3].read("service/x"))

        cluster.paused.add(address(1))
        cluster.run(8_000)
        self.assertIsNone(cluster[3].read("service/x"))

        cluster.paused.clear()
        cluster.run(15_000)
        self.assertIsNotNone(cluster[3].read("service/x"))

        cluster.add(1)
        cluster.run(15_000)
        self.assertIsNone(cluster[3].read("service/x"), "the node did not register it after its restart")

    def test_a_registration_with_a_wrong_timestamp_is_visible_after_the_clock_is_corrected(self) -> None:
        cluster = Cluster(2)
        cluster.run(5_000)

        cluster.clocks[address(1)] = 200_000_000
        cluster.write(1, "service/x", registered=True)
        cluster.run(1_000)
        self.assertIsNone(cluster[0].read("service/x"))

        cluster.clocks[address(1)] = 0
        cluster.run(1_000)
        self.assertIsNotNone(cluster[0].read("service/x"))

    def test_registrations_survive_a_second_node_with_the_same_id(self) -> None:
        cluster = Cluster(4)
        cluster.run(5_000)
        cluster.write(1, "service/x", 1, registered=True)
        cluster.run(1_000)

        cluster.add(9, node_id="n1")
        cluster.run(10_000)
        for number in (0, 1, 2, 3, 9):
            self.assertIsNotNone(cluster[number].read("service/x"))


if __name__ == "__main__":
    unittest.main()
