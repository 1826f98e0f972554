"""Losses that a node reports or prevents: unconfirmed writes, jobs that confirm each other, and wrong clocks.

Each situation runs in virtual time with a few random seeds. Set `LOSS_SEEDS=5000:5100` to try others.
The verdicts read the nodes' stores, not their bookkeeping.
"""

import base64
import os
from collections.abc import Iterable

import pytest
from virtual import Cluster, address

from mumbai_gossip import Refused
from mumbai_gossip._protocol.machine import Machine
from mumbai_gossip._wire.message import inflate

SECOND, MINUTE, HOUR = 1_000, 60_000, 3_600_000
LONGEST_STOP = 20 * SECOND


class World(Cluster):
    """A cluster whose nodes are used as the library uses them, and disappear when they have left."""

    def __init__(self, seed: int) -> None:
        super().__init__(0, seed)
        self.gone: dict[int, Machine] = {}
        # Of this address's datagrams, only the probes arrive, which carry a few entries each.
        self.only_probes_from: str | None = None

    def send(self, source: str, to: str, datagram: bytes, delay: int) -> None:
        if source != self.only_probes_from or b"pingId" in inflate(datagram):
            super().send(source, to, datagram, delay)

    def start(self, *sizes: int) -> range:
        """Starts a cluster with one of these sizes, and returns the numbers of its nodes."""
        numbers = range(self.random.choice(sizes))
        for number in numbers:
            self.add(number)
            self.run(self.random.randint(0, 400))
        self.run(3 * SECOND)
        return numbers

    def join(self, number: int, seeds: Iterable[int] = (0,)) -> None:
        node = self.add(number, seeds=[address(seed) for seed in seeds])
        self.run(30 * SECOND, until=lambda: node.is_loaded)

    def age(self, milliseconds: int) -> None:
        """Lets a long time pass, of which only the end is simulated."""
        self.mono += milliseconds
        self.run(4 * SECOND)

    def set(self, number: int, key: str, value: object = 1) -> None:
        self.do(number, Machine.check_clock)
        self.write(number, key, value)

    def delete(self, number: int, key: str) -> None:
        self.do(number, lambda node, now: node.delete(now, key))

    def burst(self, number: int, count: int, size: int = 4) -> list[str]:
        keys = [f"{number}/{self.mono}/{index}" for index in range(count)]
        for key in keys:
            self.set(number, key, self.random.randbytes(size).hex())
        return sorted(keys)

    def crash(self, *numbers: int) -> None:
        for number in numbers:
            self.gone[number] = self.nodes.pop(address(number))

    def stop(self, *numbers: int) -> int:
        """Stops nodes at once with the default timeout, and returns how long that took."""
        began = self.mono
        for number in numbers:
            self.do(number, Machine.stop)

        stopping = list(numbers)
        while stopping:
            self.run(LONGEST_STOP, until=lambda: any(self[number].has_left for number in stopping))
            assert self.mono - began <= LONGEST_STOP
            for number in [number for number in stopping if self[number].has_left]:
                stopping.remove(number)
                self.crash(number)
        return self.mono - began

    def cut_off(self, numbers: Iterable[int]) -> None:
        side = set(map(address, numbers))
        self.is_cut = lambda source, to: (source in side) != (to in side)

    def reported(self) -> list[str]:
        """Returns the keys that the stops have reported as lost."""
        return sorted(key for node in self.gone.values() for key in node.lost_writes())

    def missing(self, keys: Iterable[str]) -> list[str]:
        """Returns the keys that no running node has."""
        return [key for key in keys if not any(node.read(key) for node in self.nodes.values())]


@pytest.fixture(params=range(*map(int, os.environ.get("LOSS_SEEDS", "0:3").split(":"))))
def world(request: pytest.FixtureRequest) -> World:
    return World(request.param)


# Stops


@pytest.mark.parametrize("loss", [0, 0.2])
@pytest.mark.parametrize("is_simultaneous", [False, True])
def test_an_orderly_stop_of_a_cluster_reports_nothing(world: World, is_simultaneous: bool, loss: float) -> None:
    numbers = world.start(2, 3, 5)
    for number in numbers:
        world.burst(number, 5)
        world.write(number, f"service/{number}", registered=True)
    world.run(world.random.randint(SECOND, 11 * SECOND))

    world.loss = loss
    if is_simultaneous:
        world.stop(*numbers)
    else:
        for number in world.random.sample(numbers, len(numbers)):
            world.delete(number, f"service/{number}")
            world.stop(number)
            world.run(world.random.choice((0, 50, 3 * SECOND)))
    assert world.reported() == []


def test_a_cluster_that_writes_until_the_end_reports_only_real_losses(world: World) -> None:
    numbers = world.start(2, 3, 5)
    keys = [key for number in numbers for key in world.burst(number, 1)]
    world.stop(*numbers)

    lonely = [key for key in keys if sum(node.read(key) is not None for node in world.gone.values()) == 1]
    assert world.reported() == lonely


@pytest.mark.parametrize("absence", [100, 70 * SECOND])
def test_a_node_without_seeds_reports_nothing_after_a_visitor_has_left(world: World, absence: int) -> None:
    world.start(2)
    world.stop(1)
    world.run(absence)
    world.burst(0, 3)
    world.stop(0)
    assert world.reported() == []

    previous = world.gone[0]
    world.add(0, earlier=previous.snapshot()).inherit_writes(previous)
    world.burst(0, 3)
    world.stop(0)
    assert world.reported() == []


def test_the_last_node_reports_nothing_that_a_peer_has_loaded_before_leaving(world: World) -> None:
    world.start(2)
    world.stop(0)
    keys = world.burst(1, 3)
    world.run(5 * SECOND)

    visitor = world.add(0, seeds=[address(1)])
    world.run(10 * SECOND, until=lambda: all(map(visitor.read, keys)))
    world.stop(0)
    world.run(SECOND)
    world.stop(1)
    assert world.reported() == []


@pytest.mark.parametrize("loss", [0, 0.2])
@pytest.mark.parametrize("is_ready", [False, True])
def test_a_healthy_job_delivers_its_writes(world: World, is_ready: bool, loss: float) -> None:
    job = len(world.start(2, 3, 5))
    world.loss = loss
    (world.join if is_ready else world.add)(job)
    keys = world.burst(job, world.random.choice((1, 20, 200)))
    world.stop(job)
    assert world.missing(keys) == world.reported() == []


@pytest.mark.parametrize("cause", ["seeds are down", "peers crash", "peers leave", "network fails"])
def test_a_job_reports_exactly_the_writes_that_nobody_got(world: World, cause: str) -> None:
    peers = world.start(2, 3, 5)
    job = len(peers)
    if cause == "seeds are down":
        world.cut_off([job])
    world.join(job)
    if cause == "peers crash":
        world.crash(*peers)
    elif cause == "peers leave":
        world.stop(*peers)
    else:
        world.cut_off([job])
    world.run(world.random.choice((0, 3 * SECOND, 8 * SECOND, 70 * SECOND)))

    keys = world.burst(job, world.random.choice((1, 20, 200)))
    world.write(job, "service", registered=True)
    world.write(job, "ended", registered=True)
    world.delete(job, "ended")
    assert world.stop(job) <= 5 * SECOND
    assert world.reported() == keys


def test_a_deletion_is_reported_like_a_write(world: World) -> None:
    world.start(2)
    world.set(0, "k")
    world.run(SECOND)
    world.crash(0)
    world.delete(1, "k")
    world.stop(1)
    assert world.reported() == ["k"]


def test_a_default_stop_waits_while_a_peer_slowly_confirms_a_backlog(world: World) -> None:
    world.start(2)
    world.only_probes_from = address(1)
    keys = world.burst(1, 60, size=250)
    assert world.stop(1) > 5 * SECOND
    assert world.missing(keys) == world.reported() == []


def test_a_default_stop_sends_a_backlog_in_five_seconds_if_it_hears_no_confirmation() -> None:
    world = World(seed=0)
    world.start(2)
    world.is_cut = lambda source, _to: source == address(0)
    # Only two of these values fit into a datagram.
    keys = [str(number) for number in range(4_500)]
    for key in keys:
        world.set(1, key, base64.b85encode(world.random.randbytes(440)).decode())
    assert world.stop(1) <= 5 * SECOND
    assert world.missing(keys) == []


def test_the_next_run_delivers_the_lost_writes_with_their_timestamps(world: World) -> None:
    world.start(2)
    world.cut_off([1])
    world.set(1, "kept")
    world.set(1, "overwritten", "old")
    world.stop(1)
    world.set(0, "overwritten", "new")

    world.cut_off([])
    previous = world.gone.pop(1)
    world.add(1, earlier=previous.snapshot()).inherit_writes(previous)
    world.stop(1)
    assert world.reported() == []
    assert {entry.key: entry.value for entry in world[0].store} == {"kept": 1, "overwritten": "new"}


# Jobs


def start_jobs(world: World, count: int) -> tuple[range, range]:
    """Returns the numbers of some agents, and of jobs that have joined them much later."""
    agents = world.start(1, 2, 3)
    world.age(world.random.choice((2, 60, 600)) * MINUTE)
    jobs = range(len(agents), len(agents) + count)
    for job in jobs:
        world.join(job, agents)
    world.run(SECOND)
    return agents, jobs


@pytest.mark.parametrize("count", [2, 12])
def test_jobs_that_are_cut_off_do_not_confirm_each_other(world: World, count: int) -> None:
    _, jobs = start_jobs(world, count)
    world.cut_off(jobs)
    world.run(world.random.choice((0, 8 * SECOND)))
    keys = [key for job in world.random.sample(jobs, 2) for key in world.burst(job, 3)]
    world.stop(*jobs)
    assert world.reported() == world.missing(sorted(keys)) == sorted(keys)


@pytest.mark.parametrize("loss", [0, 0.2])
@pytest.mark.parametrize("count", [2, 12])
def test_jobs_hand_their_writes_to_an_agent(world: World, count: int, loss: float) -> None:
    _, jobs = start_jobs(world, count)
    world.loss = loss
    keys = [key for job in world.random.sample(jobs, 2) for key in world.burst(job, 20)]
    world.stop(*jobs)
    assert world.missing(keys) == world.reported() == []


def test_newcomers_confirm_each_other_once_the_old_nodes_have_left(world: World) -> None:
    agents, jobs = start_jobs(world, 2)
    world.stop(*agents)
    keys = world.burst(jobs[0], 3)
    world.stop(jobs[0])
    assert world.missing(keys) == world.reported() == []


def test_a_node_is_no_job_after_ten_minutes(world: World) -> None:
    agents, jobs = start_jobs(world, 2)
    world.age(10 * MINUTE)
    world.crash(*agents)
    keys = world.burst(jobs[0], 3)
    world.stop(jobs[0])
    assert world.missing(keys) == world.reported() == []


# Clocks


def shift_clocks(world: World, numbers: Iterable[int], error: int) -> None:
    world.clocks.update(dict.fromkeys(map(address, numbers), error))


@pytest.mark.parametrize(("sign", "reason", "side"), [(1, "entry.future", "ahead of"), (-1, "entry.expired", "behind")])
def test_a_node_refuses_writes_while_its_clock_is_days_off(world: World, sign: int, reason: str, side: str) -> None:
    world.start(3, 4, 5)
    shift_clocks(world, [0], sign * (72 * HOUR + MINUTE))
    world.run(6 * SECOND)
    with pytest.raises(Refused, match=f"^{reason}: this node's clock is 72 hours {side} the clocks of most nodes"):
        world.set(0, "k")

    shift_clocks(world, [0], 0)
    world.set(0, "k")
    world.run(SECOND)
    assert world[1].read("k") is not None


@pytest.mark.parametrize("sign", [1, -1])
@pytest.mark.parametrize("wrong", ["one peer", "the only peer", "all nodes", "the writer, by hours"])
def test_other_clock_errors_stop_no_writer(world: World, wrong: str, sign: int) -> None:
    numbers = world.start(2) if wrong == "the only peer" else world.start(3, 4, 5)
    if wrong == "the writer, by hours":
        shift_clocks(world, [0], sign * 23 * HOUR)
    else:
        shift_clocks(world, numbers if wrong == "all nodes" else [1], sign * 72 * HOUR)

    for index, pause in enumerate((0, 100, 500, 6 * SECOND)):
        world.run(pause)
        world.set(0, "k", index)
    assert [entry.value for entry in world[0].store] == [3]


@pytest.mark.parametrize("sign", [1, -1])
def test_an_update_before_the_first_answer_is_reported_if_the_clock_is_days_off(world: World, sign: int) -> None:
    job = len(world.start(2, 3, 5))
    world.set(0, "k", "old")
    world.run(SECOND)
    world.add(job, clock=sign * 72 * HOUR)
    world.set(job, "k", "new")
    world.stop(job)
    assert [entry.value for entry in world[0].store] == ["old"]
    assert world.reported() == ["k"]
