"""The members and their states (chapters 1 and 5)."""

from __future__ import annotations

from bisect import bisect
from collections.abc import Iterator
from random import Random
from typing import NamedTuple

from .._wire.identifiers import host_of
from .._wire.json_text import Object
from .._wire.message import Message
from ..events import ClockSkew, IdConflict, MemberChanged, Report, Restarted
from .config import Config

ALIVE, SUSPECT, DEAD = "ALIVE", "SUSPECT", "DEAD"

_REPORT_PAUSE = 60_000


class Now(NamedTuple):
    """Unix time and monotonic time in milliseconds."""

    wall: int
    mono: int


class Member:
    """An address that answered, and the contents of its answer. Times are monotonic."""

    def __init__(self, address: str) -> None:
        self.address = address
        self.id = ""
        self.updated = 0
        self.run: str | None = None
        """The `run` of its last answer."""
        self.lease = 0
        """How long its registrations outlive it."""
        self.shown_from = 0
        """The least `timestamp` of its registrations that readers see."""
        self.metadata: Object = {}
        self.state: str | None = None
        self.since = 0
        """When it entered its state."""
        self.heard = 0
        """Its last sign of life."""
        self.unverified_since: int | None = None
        """When it left, restarted or changed; None for a verified member."""
        self.clock = 0
        """The monotonic time of this node minus the wall clock of the member."""
        self.is_legacy = False
        """Whether it speaks version 0. Such a member gets no messages but answers."""
        self.reported: dict[type, int] = {}
        self.next_entries = 0
        """When recent entries may follow an answer to it again."""

    @property
    def started(self) -> int:
        """When its process started."""
        return self.updated + self.clock


class _Index(NamedTuple):
    ring: list[tuple[str, str]]
    """Id and address of each live member of version 1, in order."""
    shown: dict[str, int]
    hosts: set[str]


class Members:
    """All members. Live members are not DEAD and speak version 1."""

    def __init__(self, me: Config, started: int, random: Random, report: Report) -> None:
        self._me = me
        self._started = started
        self._random = random
        self._report = report
        self._members: dict[str, Member] = {}
        self._lost: dict[str, int] = {}
        self._unvisited: list[str] = []
        self._index: _Index | None = None
        self._leases: dict[str, tuple[int, int]] = {}
        """Lost members whose registrations readers see: until when, and from which `timestamp`."""

    def __iter__(self) -> Iterator[Member]:
        return iter(self._members.values())

    # Messages

    def answered(self, answer: Message, probe_sent: int, now: Now) -> None:
        """Takes an answer: the only way to become a member, to change or to come back."""
        shown_from = self._shown_from(self._members.get(answer.address), answer)
        member = self._members.get(answer.address) or self._add(answer.address, now.mono)
        if member is None:
            return
        if self._leases.pop(answer.sender_id, None) is not None or member.shown_from != shown_from:
            self._index = None
        if member.state is not None and member.updated != answer.updated:
            self._report(Restarted(answer.sender_id, member.address))
        if member.id != answer.sender_id:
            self._index = None
            if member.state is not None:
                # Another node has taken the address of a lost one.
                self._report(MemberChanged(member.id, member.address, member.state, None))
                member.state = None
        member.id, member.updated = answer.sender_id, answer.updated
        member.metadata, member.run = answer.metadata or {}, answer.run
        member.lease, member.shown_from = answer.lease, shown_from
        member.heard, member.unverified_since, member.clock = now.mono, None, probe_sent - answer.timestamp
        member.is_legacy = False
        self._set_state(member, ALIVE, now.mono)
        if member.id == self._me.node_id:
            self._report_rarely(member, IdConflict(member.address), now.mono)
        # The answer was written between the probe and now: report the least possible difference.
        ahead = answer.timestamp - now.wall
        difference = max(ahead, min(ahead + now.mono - probe_sent, 0))
        if abs(difference) > self._me.parameters.clock_warning:
            self._report_rarely(member, ClockSkew(member.id, member.address, difference), now.mono)

    def _report_rarely(self, member: Member, event: IdConflict | ClockSkew, mono: int) -> None:
        last = member.reported.get(type(event))
        if last is None or mono - last >= _REPORT_PAUSE:
            member.reported[type(event)] = mono
            self._report(event)

    def take_legacy(self, message: Message, source: str, mono: int) -> None:
        """Takes a message of version 0, which needs no probe to count (MGP1-LEG-004)."""
        member = self._members.get(source)
        if member is None:
            member = self._add(source, mono)
            if member is None:
                return
            member.is_legacy = True
        if member.is_legacy:
            if member.id != message.sender_id:
                self._index = None
            member.id, member.heard = message.sender_id, mono
            self._set_state(member, ALIVE, mono)

    def _shown_from(self, before: Member | None, answer: Message) -> int:
        """Registrations of an earlier start stay only for the lease of that one (MGP1-LEA-002)."""
        if answer.lease == 0:
            return 0
        if before is not None and before.id == answer.sender_id:
            is_leased = before.state != DEAD and before.lease > 0
            if before.updated == answer.updated or is_leased:
                return before.shown_from
        return self._leases.get(answer.sender_id, (0, answer.updated))[1]

    def leases(self, writers: set[str], mono: int) -> dict[str, list[int]]:
        """The leases of these writers, for a node that loads their registrations (MGP1-LEA-004)."""
        if not writers:
            return {}
        leases = {node_id: [until - mono, since] for node_id, (until, since) in self._leases.items()}
        leases |= {member.id: [member.lease, member.shown_from] for member in self if member.state != DEAD}
        return {node_id: lease for node_id, lease in leases.items() if node_id in writers and lease[0] > 0}

    def take_leases(self, leases: dict[str, list[int]], mono: int) -> None:
        """Shows the registrations of these writers as another node does (MGP1-LEA-005)."""
        limits = self._me.parameters
        live = {member.id: member for member in self if member.state != DEAD}
        for node_id, (left, since) in leases.items():
            if node_id in live:
                live[node_id].shown_from = min(live[node_id].shown_from, since)
            elif len(self._leases) < limits.max_members:
                self._leases.setdefault(node_id, (mono + min(left, limits.tombstone_retention), since))
        self._index = None

    def is_proven(self, message: Message) -> bool:
        """Whether a message has the `run` of the member at the address that it names."""
        return (
            message.run is not None
            and self.is_live(message.address)
            and (self._members[message.address].run == message.run)
        )

    def is_misplaced(self, message: Message, source: str) -> bool:
        """Whether it comes from a member of an earlier release, but not from its address."""
        if message.address == source or not self.is_live(message.address):
            return False
        member = self._members[message.address]
        return member.run is None and (member.id, member.updated) == (message.sender_id, message.updated)

    def verified_sender(self, message: Message, source: str, mono: int) -> Member | None:
        """The sender if it is verified. If it leaves, restarted or changed, it is no longer."""
        if message.address != source or not self.is_live(source):
            return None
        member = self._members[source]
        if member.unverified_since is None and (message.type == "MEMBERSHIP" or message.updated != member.updated):
            member.unverified_since = mono
        return member if member.unverified_since is None else None

    def take_heartbeats(self, message: Message, sender: Member, mono: int, *, is_direct: bool) -> list[str]:
        """Takes the signs of life from a verified sender; returns DEAD members that may be back.

        Others may be unable to reach a sender whose message did not come from its address (MGP1-NET-004).
        """
        # By the sender's clock, so that a delayed copy is not a new sign of life.
        sent = min(mono, message.timestamp + sender.clock)
        if is_direct:
            sender.heard = max(sender.heard, sent)
        back = []
        for address, tenths in (message.heartbeats or {}).items():
            member, heard = self._members.get(address), sent - tenths * 100
            if member is None or member.is_legacy:
                continue
            if member.state == DEAD:
                if mono - heard < self._me.parameters.suspect_timeout:
                    back.append(address)
            elif member.unverified_since is None:
                member.heard = max(member.heard, heard)
        return back

    # Time

    def check(self, mono: int) -> list[str]:
        """Updates all states; returns the silent and unverified members, which need a probe."""
        limits = self._me.parameters
        to_probe = []
        for member in list(self._members.values()):
            silence = mono - member.heard
            unverified = 0 if member.unverified_since is None else mono - member.unverified_since
            if member.state == DEAD:
                if mono - member.since >= limits.dead_retention:
                    self._remove(member, mono)
            elif silence > limits.failure_timeout or unverified > limits.verify_timeout:
                # Any host can answer, and claim any lease.
                if member.lease > 0 and len(self._leases) < limits.max_members:
                    lease = min(member.lease, limits.tombstone_retention)
                    self._leases[member.id] = mono + lease, member.shown_from
                self._set_state(member, DEAD, mono)
            else:
                self._set_state(member, SUSPECT if silence > limits.suspect_timeout else ALIVE, mono)
                # Early, so that a live member answers before it becomes SUSPECT (MGP1-LIV-012).
                is_silent = silence > limits.suspect_timeout - limits.gossip_interval // 2
                if not member.is_legacy and (is_silent or member.unverified_since is not None):
                    to_probe.append(member.address)
        for node_id in [node_id for node_id, (until, _) in self._leases.items() if until <= mono]:
            del self._leases[node_id]
            self._index = None
        self._lost = {a: since for a, since in self._lost.items() if mono - since <= limits.remembered_retention}
        return to_probe

    def postpone(self, pause: int, mono: int) -> None:
        """Takes the time for which this node was paused out of all silences (MGP1-LIV-013)."""
        self._leases = {node_id: (until + pause, since) for node_id, (until, since) in self._leases.items()}
        for member in self._members.values():
            member.heard = min(mono, member.heard + pause)
            if member.unverified_since is not None:
                member.unverified_since = min(mono, member.unverified_since + pause)

    def _add(self, address: str, mono: int) -> Member | None:
        if len(self._members) >= self._me.parameters.max_members:
            dead = [member for member in self._members.values() if member.state == DEAD]
            if not dead:
                return None
            self._remove(min(dead, key=lambda member: member.since), mono)
        self._lost.pop(address, None)
        member = self._members[address] = Member(address)
        return member

    def _remove(self, member: Member, mono: int) -> None:
        self._set_state(member, None, mono)
        del self._members[member.address]
        if not member.is_legacy:
            if len(self._lost) >= self._me.parameters.max_members:
                del self._lost[next(iter(self._lost))]
            self._lost[member.address] = mono

    def _set_state(self, member: Member, state: str | None, mono: int) -> None:
        if member.state != state:
            self._index = None
            self._report(MemberChanged(member.id, member.address, member.state, state))
            member.state, member.since = state, mono

    # Queries

    def _indexed(self) -> _Index:
        if self._index is None:
            live = [member for member in self._members.values() if member.state != DEAD]
            shown = {node_id: since for node_id, (_, since) in self._leases.items()}
            for member in live:
                shown[member.id] = min(shown.get(member.id, member.shown_from), member.shown_from)
            self._index = _Index(
                ring=sorted((member.id, member.address) for member in live if not member.is_legacy),
                shown={**shown, self._me.node_id: 0},
                hosts={host_of(address) for address in self._members},
            )
        return self._index

    def live(self) -> list[str]:
        """The addresses of all live members."""
        return [address for _, address in self._indexed().ring]

    def alive(self) -> list[str]:
        """The addresses of all ALIVE members."""
        return [address for address in self.live() if self._members[address].state == ALIVE]

    def longest_running(self) -> list[str]:
        """The addresses of all ALIVE members, beginning with that of the oldest process."""
        return sorted(self.alive(), key=lambda address: self._members[address].updated)

    def has_outlived_all(self, address: str, own_start: int) -> bool:
        """Whether this member started before the node and each other ALIVE one (MGP1-REC-014)."""
        if not self.is_alive(address):
            return False
        start = self._members[address].started
        others = (member for member in self if member.address != address and member.state == ALIVE)
        return start < own_start and all(member.is_legacy or member.started > start for member in others)

    def is_live(self, address: str) -> bool:
        """Whether this is the address of a live member."""
        member = self._members.get(address)
        return member is not None and member.state != DEAD and not member.is_legacy

    def is_alive(self, address: str) -> bool:
        """Whether this is the address of an ALIVE member."""
        member = self._members.get(address)
        return member is not None and member.state == ALIVE

    def admit_entries(self, address: str, mono: int) -> bool:
        """Whether recent entries may follow an answer to a member: twice per `gossipInterval`.

        Otherwise, copies of one probe would cause much traffic to the member.
        """
        member = self._members[address]
        if mono < member.next_entries:
            return False
        member.next_entries = mono + self._me.parameters.gossip_interval // 2
        return True

    def is_legacy(self, address: str) -> bool:
        """Whether this is the address of a member that speaks version 0."""
        member = self._members.get(address)
        return member is not None and member.is_legacy

    def is_alone(self) -> bool:
        """Whether there is no live member."""
        return not self._indexed().ring

    def has_died_since(self, mono: int) -> bool:
        """Whether a member became DEAD after that time."""
        return any(member.state == DEAD and member.since > mono for member in self._members.values())

    def have_all_left(self) -> bool:
        """Whether no member can return: one that is DEAD and has not left may only be separated."""
        return all(member.is_legacy or member.unverified_since is not None for member in self)

    def latest_clock(self, mono: int) -> int:
        """The latest time that the wall clock of a live member shows."""
        return max((mono - self._members[address].clock for address in self.live()), default=0)

    def has_address(self, address: str) -> bool:
        """Whether this is the address of a member in any state and version."""
        return address in self._members

    def has_host(self, host: str) -> bool:
        """Whether a member in any state and version has this host."""
        return host in self._indexed().hosts

    def shown(self) -> dict[str, int]:
        """The writers whose registrations readers see, with the least `timestamp` (chapter 18).

        A change gives a new dictionary.
        """
        return self._indexed().shown

    def holds_own_id(self) -> bool:
        """Whether no other live member has a better claim to the own id (MGP1-LIV-022)."""
        me = (self._started, self._me.address)
        return all(
            (member.updated, member.address) > me
            for member in self._members.values()
            if member.id == self._me.node_id and self.is_live(member.address)
        )

    def next_in_turn(self) -> str | None:
        """A random live member for the next round; each gets one turn before any gets a second."""
        while self._unvisited:
            address = self._unvisited.pop()
            if self.is_live(address):
                return address
        self._unvisited = self.live()
        self._random.shuffle(self._unvisited)
        return self._unvisited.pop() if self._unvisited else None

    def broadcast_targets(self) -> list[str]:
        """Two live members on each side in the order of (id, address), and `fanout` random others.

        There must be a live member.
        """
        ring = self._indexed().ring
        here = bisect(ring, (self._me.node_id, self._me.address))
        neighbours = dict.fromkeys(ring[(here + step) % len(ring)][1] for step in (-2, -1, 0, 1))
        others = [address for _, address in ring if address not in neighbours]
        return [*neighbours, *self._random.sample(others, min(self._me.parameters.fanout, len(others)))]

    def known(self) -> list[str]:
        """The addresses of all live members, then of lost ones."""
        return list(dict.fromkeys([*self.live(), *self._all_lost()]))

    def remember(self, addresses: list[str], mono: int) -> None:
        """Remembers members of an earlier run like removed ones."""
        self._lost.update(dict.fromkeys(addresses[: self._me.parameters.max_members], mono))

    def _all_lost(self) -> list[str]:
        dead = [m.address for m in self._members.values() if m.state == DEAD and not m.is_legacy]
        return dead + list(self._lost)

    def random_lost(self) -> str | None:
        """A random address that is DEAD or was removed."""
        lost = self._all_lost()
        return self._random.choice(lost) if lost else None

    def heartbeats(self, mono: int, known: dict[str, int] | None = None) -> dict[str, int]:
        """Tenths of a second since the last sign of life of each ALIVE member, the least first.

        Leaves out members that are no older in `known`.
        """
        ages = [
            ((mono - member.heard) // 100 + 1, member.address)
            for member in self._members.values()
            if member.state == ALIVE and not member.is_legacy
        ]
        return {address: age for age, address in sorted(ages) if not known or known.get(address, age + 1) > age}
