"""The bookkeeping of leases (chapter 18)."""

import unittest

import pytest
from virtual import address

from mumbai_gossip import ConfigError
from mumbai_gossip._protocol.config import Config
from mumbai_gossip._protocol.leases import Leases
from mumbai_gossip._protocol.lifecycle import Run
from mumbai_gossip._time import Mono, Wall
from mumbai_gossip._wire.message import Lease, Message

LEASE = 15_000


def test_a_negative_lease_is_refused() -> None:
    with pytest.raises(ConfigError, match="lease"):
        Config("me", address(0), lease=-1)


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
