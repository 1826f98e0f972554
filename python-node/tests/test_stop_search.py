"""Random faults around a clean stop, in virtual time.

If a node leaves without a warning, a peer must have held each of its entries. The check reads the peers' stores,
not the node's bookkeeping. Only the clock, the network and CPU time are simulated.
"""

import heapq
import itertools
import json
import os
import unittest
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import NamedTuple

from virtual import WALL, address

from mumbai_gossip._protocol.config import Config
from mumbai_gossip._protocol.machine import Machine, Snapshot
from mumbai_gossip._runtime.inbox import Inbox, Priority
from mumbai_gossip._runtime.sockets import Datagram
from mumbai_gossip._time import Now, Wall
from mumbai_gossip._wire.entry import Entry
from mumbai_gossip._wire.message import inflate
from mumbai_gossip._wire.sealed import Keyring
from mumbai_gossip.parameters import Parameters

# Raise this for a longer search.
SCHEDULES = int(os.environ.get("STOP_SCHEDULES", "40"))
NEVER = 1 << 60


@dataclass
class Faults:
    """The state of the network. The rates are shares of all datagrams."""

    loss: float = 0
    duplication: float = 0
    # These datagrams take up to three seconds.
    stragglers: float = 0
    # So do all messages with this field: `digests` for SYNC requests, or `prefix` for responses too.
    late_field: str | None = None
    # Whether entries leave node 0 only in its probes and answers.
    drops_entries: bool = False
    # The milliseconds that each node takes for a full datagram.
    cost: Counter[int] = field(default_factory=Counter)


class Outcome(NamedTuple):
    has_warned: bool
    # The keys of the entries that no trusted peer has held.
    unheld: list[str]


class Run:
    """One run of a node, with the inbox of a real node."""

    def __init__(self, world: World, number: int, earlier: Snapshot | None) -> None:
        self.world = world
        self.number = number
        self.keyring = Keyring("5a" * 32) if world.is_sealed else None

        seeds = []
        # Node 0 founds the cluster, but has seeds after a restart.
        if number > 0 or world.mono > 0:
            seeds = [address(peer) for peer in range(world.size) if peer != number]
        parameters = Parameters(sync_interval=world.sync_interval)
        config = Config(f"n{number}", address(number), seeds=seeds, parameters=parameters, keyring=self.keyring)
        self.machine = Machine(config, self.now(), Random(world.random.random()), earlier)
        self.inbox = Inbox(lambda: world.mono / 1000, self.machine.members.has_address, self.priority)
        self.busy_until = 0

    def now(self) -> Now:
        return Now(WALL + self.world.mono + self.world.clocks[self.number], self.world.mono)

    def frame(self, payload: bytes) -> bytes:
        return self.keyring.open(payload, 0, NEVER).frame if self.keyring else payload

    def priority(self, datagram: Datagram) -> Priority:
        run = self.machine.members.verified_run(datagram.source)
        return Priority.of(self.frame(datagram.payload), run, is_loaded=self.machine.is_loaded)

    def holds(self, entry: Entry) -> bool:
        held = self.machine.store.get(entry.key)
        return held is not None and not entry.beats(held)

    def due(self) -> int:
        return max(self.busy_until, self.machine.wake if self.inbox.is_empty() else 0)

    def step(self) -> None:
        if self.machine.wake <= self.world.mono:
            self.machine.tick(self.now())
        elif (datagram := self.inbox.take()) is not None:
            self.machine.receive(self.now(), datagram.source, datagram.payload)
            cost = self.world.faults.cost[self.number] * (0.1 + len(datagram.payload) / 1_300)
            self.busy_until = self.world.mono + round(cost)


class World:
    """A cluster whose node 0 stops."""

    def __init__(self, random: Random) -> None:
        self.random = random
        self.size = random.choice((2, 2, 2, 3))
        self.is_sealed = random.random() < 0.25
        self.sync_interval = random.choice((1_000, 2_000))
        self.mono = 0
        self.clocks: Counter[int] = Counter()
        self.faults = Faults()

        # The current run at each address, and all runs so far.
        self.up: dict[str, Run] = {}
        self.runs: list[Run] = []

        # A heap of the scheduled actions, by their time and then by the order of scheduling.
        self._queue: list[tuple[int, int, Callable[[], None]]] = []
        self._order = itertools.count()

        for number in range(self.size):
            self.start(number)

    def at(self, mono: int, action: Callable[[], None]) -> None:
        heapq.heappush(self._queue, (mono, next(self._order), action))

    def start(self, number: int, *, keeps_state: bool = False) -> None:
        """Starts a node. Its previous run crashes."""
        earlier = self.up[address(number)].machine.snapshot() if keeps_state else None
        run = self.up[address(number)] = Run(self, number, earlier)
        self.runs.append(run)
        self.flush(run)

    def write(self, number: int, prefix: str, count: int, size: int) -> None:
        run = self.up[address(number)]
        for index in range(count):
            run.machine.write(run.now(), f"{prefix}{index}", self.random.randbytes(size // 2).hex())
            self.flush(run)

    def flush(self, run: Run) -> None:
        faults = self.faults
        random = self.random
        sent, _ = run.machine.take_effects()
        for to, payload in sent:
            data = json.loads(inflate(run.frame(payload)))["data"]
            is_transfer = run.number == 0 and data.get("localData") and "pingId" not in data
            if (faults.drops_entries and is_transfer) or random.random() < faults.loss:
                continue

            stragglers = 1 if faults.late_field in data else faults.stragglers
            copies = 2 if random.random() < faults.duplication else 1
            for _ in range(copies):
                delay = random.randint(0, 3_000 if random.random() < stragglers else 10)
                self.at(self.mono + delay, partial(self.arrive, address(run.number), to, payload))

    def arrive(self, source: str, to: str, payload: bytes) -> None:
        waiting = iter([Datagram(payload, source, self.mono / 1000, is_for_other=False)])
        self.up[to].inbox.fill(lambda: next(waiting, None))

    def run(self, end: int, until: Callable[[], bool] = lambda: False) -> None:
        while not until():
            run = min(self.up.values(), key=Run.due)
            action = self._queue[0][0] if self._queue else NEVER
            self.mono = max(self.mono, min(run.due(), action, end))

            if self.mono == end:
                return
            if action <= self.mono:
                _, _, perform = heapq.heappop(self._queue)
                perform()
            else:
                run.step()
                self.flush(run)

    def stop(self) -> Outcome | None:
        """Stops node 0. Returns None if it leaves as the last node, which waits for nobody."""
        run = self.up[address(0)]
        machine = run.machine
        machine.stop(run.now(), 5_000)
        self.flush(run)
        self.run(self.mono + 6_000, until=lambda: machine.has_left)

        assert machine.has_left
        if not machine.members.has_staying_live_member():
            return None

        # A run that has crashed counts, unless the node has noticed the crash.
        is_staying = machine.members.is_staying
        trusted = [peer for peer in self.runs if is_staying(address(peer.number), Wall(peer.machine.updated))]
        unheld = [entry.key for entry in machine.store if not any(peer.holds(entry) for peer in trusted)]
        has_warned = any("may be lost" in text for text in machine.take_warnings())
        return Outcome(has_warned, unheld)


def play(seed: int) -> Outcome | None:
    """Plays one schedule. The faults gather around the stop."""
    random = Random(seed)
    world = World(random)
    world.run(1_200)
    world.write(random.randrange(world.size), "old", count=60, size=10)
    world.run(2_500)

    world.faults = Faults(
        loss=random.choice((0, 0, 0.2)),
        duplication=random.choice((0, 0.5)),
        stragglers=random.choice((0, 0, 0.3)),
        late_field=random.choice((None, "prefix", "digests", "digests")),
        drops_entries=random.random() < 0.8,
        cost=Counter({number: random.choice((0, 0, 200)) for number in range(1, world.size)}),
    )

    stop = random.randint(4_000, 6_000)

    def shortly_before() -> int:
        return stop - random.randint(1, random.choice((100, 1_500)))

    # A batch with the prefix `old` rewrites keys.
    for prefix in random.sample(("old", "new", "newer"), random.randint(1, 2)):
        world.at(shortly_before(), partial(world.write, 0, prefix, count=random.choice((2, 10, 20)), size=500))

    # Sometimes a node crashes and restarts.
    if random.random() < 0.3:
        number = random.randrange(world.size)
        world.at(shortly_before(), partial(world.start, number, keeps_state=number == 0 or random.random() < 0.5))

    # Sometimes a node's clock jumps.
    if random.random() < 0.15:
        step = {random.randrange(world.size): random.choice((-3_000, 3_000))}
        world.at(shortly_before(), partial(world.clocks.update, step))

    world.run(stop)
    return world.stop()


class RandomFaults(unittest.TestCase):
    def test_a_node_leaves_without_a_warning_only_if_peers_have_held_all_its_entries(self) -> None:
        outcomes = {seed: outcome for seed in range(SCHEDULES) if (outcome := play(seed)) is not None}
        silent = {seed: outcome.unheld for seed, outcome in outcomes.items() if not outcome.has_warned}
        self.assertEqual([seed for seed, unheld in silent.items() if unheld], [])

        # The schedules must be neither harmless nor hopeless.
        self.assertGreater(len(silent), SCHEDULES // 10)
        self.assertGreater(sum(bool(outcome.unheld) for outcome in outcomes.values()), SCHEDULES // 10)


if __name__ == "__main__":
    unittest.main()
