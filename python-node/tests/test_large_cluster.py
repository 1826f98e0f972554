"""One node among many scripted peers, in virtual time."""

import unittest
from random import Random
from typing import Any

from virtual import WALL, address

from mumbai_gossip._protocol.config import Config
from mumbai_gossip._protocol.machine import Machine
from mumbai_gossip._time import Now, Wall
from mumbai_gossip._wire.json_text import parse
from mumbai_gossip._wire.message import Message, inflate, read, write


class Scripted:
    """A node whose peers have empty stores, answer at once, and name no other members."""

    def __init__(self) -> None:
        self.mono = 0
        self.probes = 0
        self._started = {address(1): WALL - 60_000}
        self.node = Machine(Config("me", address(0), seeds=[address(1)]), self._now(), Random(1))

    def _now(self) -> Now:
        return Now(WALL + self.mono, self.mono)

    def _send(self, peer: str, type: str, **data: Any) -> None:
        message = Message(type, f"peer-{peer}", peer, Wall(self._started[peer]), Wall(WALL + self.mono), **data)
        self.node.receive(self._now(), peer, write(message).encode())

    def introduce(self, count: int, *, are_new: bool = False) -> None:
        """Makes more peers probe the node. Unless they are new, they started before the node."""
        for _ in range(count):
            peer = address(len(self._started) + 1)
            self._started[peer] = WALL + self.mono if are_new else WALL - 60_000
            self._send(peer, "PING", ping_id="p")

    def run(self, milliseconds: int) -> None:
        end = self.mono + milliseconds
        while True:
            while sent := self.node.take_effects()[0]:
                for peer, datagram in sent:
                    self._respond(peer, read(parse(inflate(datagram)), []))

            if self.node.wake > end:
                break
            self.mono = self.node.wake
            self.node.tick(self._now())
        self.mono = end

    def _respond(self, peer: str, m: Message) -> None:
        if m.type == "SYNC":
            self._send(peer, "SYNC", prefix=m.prefix, more="")
        elif m.type != "PONG" and m.ping_id is not None:
            self.probes += 1
            self._send(peer, "PONG", ping_id=m.ping_id, metadata={}, heartbeats={} if m.type == "GOSSIP" else None)


class EarlyProbe(unittest.TestCase):
    def probes_just_before_members_become_silent(self, members: int) -> int:
        cluster = Scripted()
        cluster.introduce(members - 1)
        cluster.run(1_999)

        cluster.probes = 0
        cluster.run(900)
        return cluster.probes

    def test_from_64_members_each_tick_probes_one_member_that_is_almost_silent(self) -> None:
        self.assertIn(self.probes_just_before_members_become_silent(64), (4, 5))

    def test_a_smaller_cluster_sends_only_its_gossip_round(self) -> None:
        self.assertLessEqual(self.probes_just_before_members_become_silent(63), 1)


class Readiness(unittest.TestCase):
    def synchronized(self, members: int) -> Scripted:
        cluster = Scripted()
        cluster.introduce(members - 1)
        cluster.run(600)
        self.assertTrue(cluster.node.is_synchronized)
        return cluster

    def test_a_node_is_not_ready_while_it_keeps_finding_members(self) -> None:
        cluster = self.synchronized(40)
        for _ in range(8):
            cluster.introduce(3)
            cluster.run(1_500)
            self.assertFalse(cluster.node.is_loaded)

        cluster.run(1_800)
        self.assertTrue(cluster.node.is_loaded)

        cluster.introduce(3)
        cluster.run(300)
        self.assertTrue(cluster.node.is_loaded)

    def test_members_that_start_later_do_not_delay_readiness(self) -> None:
        cluster = self.synchronized(40)
        for _ in range(8):
            cluster.introduce(1, are_new=True)
            cluster.run(600)
        self.assertTrue(cluster.node.is_loaded)

    def test_a_node_is_ready_after_30_intervals_at_the_latest(self) -> None:
        cluster = self.synchronized(32)
        for _ in range(34):
            cluster.introduce(1)
            cluster.run(900)
        self.assertTrue(cluster.node.is_loaded)

    def test_a_node_in_a_small_cluster_is_ready_as_soon_as_it_is_synchronized(self) -> None:
        self.assertTrue(self.synchronized(5).node.is_loaded)


if __name__ == "__main__":
    unittest.main()
