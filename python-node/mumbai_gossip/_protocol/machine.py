"""The protocol without sockets, threads and clocks: chapter 1 of the specification as code."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from random import Random
from typing import Any, NamedTuple

from .._wire.entry import Entry, local_entry
from .._wire.identifiers import host_of
from .._wire.json_text import parse
from .._wire.legacy import legacy_pong, read_legacy
from .._wire.message import Message, Skip, encode, inflate, read
from ..errors import Refused, Rejected
from ..events import EntryChanged, Event, SeedsSilent, Synchronized
from .broadcast import NEVER, Broadcast
from .config import Config
from .handover import Handover
from .members import Members, Now
from .probes import Candidates, Probes
from .reach import Reach
from .registrations import Registrations
from .store import Store
from .sync import Sync, fill_response

# Silent seeds are reported after `failureTimeout`, then every minute, or every hour in a cluster.
_SEED_REPORT_PAUSE = 60_000, 3_600_000


class Snapshot(NamedTuple):
    """What a node continues with after a restart. Registrations ended with the earlier run."""

    updated: int
    members: list[str]
    """The addresses of members, also of lost ones."""
    entries: list[Entry]


class Machine:
    """One node. After each call, use `take_effects`, and call `tick` at the time `wake`.

    All randomness comes from `random`: equal calls give equal output. On a network it must be
    unpredictable, because a `pingId` proves that an answer comes from the probed address.
    """

    def __init__(self, config: Config, now: Now, random: Random, earlier: Snapshot | None = None) -> None:
        """`earlier` is the last snapshot of this node, if it ran before."""
        limits = config.parameters
        self.config = config
        # Others notice a restart by another value, also after a correction of the clock.
        self.updated = now.wall if earlier is None else max(now.wall, earlier.updated + 1)
        self.counters: Counter[str] = Counter()
        """Rejected datagrams and skipped parts by reason."""
        self.accepted_by_key: Counter[str] = Counter()
        """Accepted datagrams by the id of their key; `plain` for those without."""
        self._now, self._started = now, now.mono
        self._random = random
        self._sent: list[tuple[str, bytes]] = []
        self._events: list[Event] = []
        self._has_left = False
        self._snapshot: tuple[tuple[str | None, list[str]], Snapshot] | None = None
        """The last `snapshot`, with what it depends on."""

        # Rounded up, so that a check never comes too early to probe an address again.
        self._quarter = -(-limits.gossip_interval // 4)
        self._timers: dict[Callable[[], int], int] = {
            self._check: now.mono + self._quarter,
            self._gossip: now.mono + random.randint(1, limits.gossip_interval),
            self._send_broadcast: NEVER,
        }
        """When each action is due. An action returns the time of its next run."""
        self._last_reconnect = now.mono
        self._next_seed_report = now.mono + limits.failure_timeout

        self.members = Members(config, self.updated, random, self._events.append)
        self.store = Store(limits, self._report_change)
        self._shown = self.members.shown()
        """The writers whose registrations readers see, each with their least `timestamp`."""
        self._probes = Probes(random, 2 * self._quarter, limits.failure_timeout)
        self._candidates = Candidates(limits)
        self._registrations = Registrations(config.node_id, limits.tombstone_retention // 2)
        self._broadcast = Broadcast(limits.broadcast_interval, 3 * limits.gossip_interval)
        self._sync = Sync(limits, random)

        self._run = f"{random.getrandbits(64):016x}"
        """Who knows it has received a message of this node (MGP1-NET-001)."""
        self._reach = Reach(config.address, limits.gossip_interval, now.mono)
        self._is_ahead = False
        """Whether the wall clock was corrected, and others skip entries that this node holds."""
        self._handover = Handover(2 * self._quarter)
        self._has_skipped = False
        """Whether the running exchange brought entries that are dated too far ahead."""
        self._exchanges_from = now.mono + 2 * self._quarter
        self._first_node_after = now.mono
        """Until then, a node without seeds looks for the members that it remembers."""
        if earlier is not None:
            self._restore(earlier)

        self._seeds, self._has_seeds = list[str](), True
        self._joined_at = self._synchronized_at = 0
        """When a member first accepted this node, and when it had loaded the store."""
        self._has_joined = self.is_synchronized = False
        if config.seeds is not None:
            self._replace_seeds(config.seeds, True)

    def _restore(self, earlier: Snapshot) -> None:
        for entry in earlier.entries:
            self.store.put(entry)
        members = [address for address in earlier.members if address != self.config.address]
        self.members.remember(members, self._now.mono)
        self._candidates.add(members, self._now.mono)
        if members:
            self._first_node_after += self.config.parameters.failure_timeout

    # Calls

    def receive(self, now: Now, source: str, datagram: bytes) -> tuple[str | None, list[Skip]]:
        """Takes a datagram; returns the reason of its rejection, or None and the skipped parts."""
        self._set_time(now)
        skipped: list[Skip] = []
        opened = None
        try:
            if self.config.keyring is not None:
                opened = self.config.keyring.open(datagram, now.wall, self.config.parameters.seal_window)
                datagram = opened.frame
            text = parse(inflate(datagram))
            if self.config.legacy and "protocolVersion" not in text:
                self._receive_legacy(read_legacy(text, skipped), source, skipped)
            else:
                self._receive(read(text, skipped, self.config.cluster), source, skipped)
        except Rejected as why:
            self.counters[why.reason] += 1
            return why.reason, []
        if opened is not None:
            self.accepted_by_key[opened.key_id] += 1
            if opened.reason is not None:
                self.counters[opened.reason] += 1
        if skipped:
            self.counters.update(skip.reason for skip in skipped)
        self._run_timers()
        return None, skipped

    def tick(self, now: Now) -> None:
        """Does what is due."""
        self._set_time(now)
        self._run_timers()

    def write(self, now: Now, key: str, value: Any, *, registered: bool = False) -> None:
        """Writes a value; raises Refused. A registration is visible while this node is live."""
        self._set_time(now)
        if not self.store.has_room(key):
            raise Refused("entry.capacity")
        self._write(key, value, registered=registered)
        self._run_timers()

    def delete(self, now: Now, key: str) -> None:
        """Deletes a key; raises Refused if `read` finds nothing."""
        self._set_time(now)
        if self.read(key) is None:
            raise Refused("entry.unknown")
        self._write(key, None, deleted=True)
        self._run_timers()

    def read(self, key: str) -> Entry | None:
        """The entry of a key; None for a tombstone and for a registration of a lost node.

        Any thread may call this at any time.
        """
        held = self.store.get(key)
        return held if held is not None and self.is_visible(held) else None

    def is_visible(self, entry: Entry) -> bool:
        """Whether `read` finds this entry if it is held."""
        return not entry.deleted and (not entry.registered or _is_shown(entry, self._shown))

    def count_visible(self) -> int:
        """The number of entries that readers see."""
        return self.store.entry_count - sum(not self.is_visible(entry) for entry in self.store.registrations())

    @property
    def is_loaded(self) -> bool:
        """Whether it is synchronized, and the writers of its registrations had time to answer.

        Until then, readers do not see the registrations.
        """
        return self._has_settled() or (
            self.is_synchronized and not (self._candidates.are_waiting or self.count_visible() < self.store.entry_count)
        )

    def _has_settled(self) -> bool:
        """Whether it has been synchronized for a `gossipInterval`."""
        return self.is_synchronized and self._now.mono >= self._synchronized_at + self.config.parameters.gossip_interval

    def snapshot(self) -> Snapshot:
        """What this node needs to continue after a restart; the same object until something changes."""
        now = self.store.digest(""), self.members.known()
        if self._snapshot is None or self._snapshot[0] != now:
            entries = [entry for entry in self.store if not entry.registered]
            self._snapshot = now, Snapshot(self.updated, now[1], entries)
        return self._snapshot[1]

    @property
    def has_unsent_entries(self) -> bool:
        """Whether others lack entries of this node. To lose none, leave later."""
        waits, mono = self._broadcast.due != NEVER, self._now.mono
        # Others ignore entries until they have accepted this node. Its next GOSSIP repeats them.
        has_settled = self._has_joined and mono - self._joined_at >= 2 * self.config.parameters.gossip_interval
        return (
            ((waits or self._handover.is_unconfirmed) and not self.members.is_alone())
            or (self._handover.is_running and not self.members.have_all_left())
            or (self._has_seeds and not has_settled and (waits or self._broadcast.has_recent(mono)))
        )

    def confirm_entries(self, now: Now) -> None:
        """Sends the last writes of this node again, until answers show that others have them."""
        self._set_time(now)
        if not self._has_left:
            self._handover.begin()
        self._run_timers()

    def end_registrations(self, now: Now) -> None:
        """Deletes the registrations of this node, which end with it, before it leaves."""
        self._set_time(now)
        for key in self._registrations.own():
            held = self.store.get(key)
            if held is not None and held.registered:
                self._write(key, None, deleted=True, wall=held.timestamp)
        self._run_timers()

    def leave(self, now: Now) -> None:
        """Sends the leave message to all live members, and nothing afterwards."""
        self._set_time(now)
        for address in self.members.live():
            self._send(address, "MEMBERSHIP")
        self._has_left = True
        self._handover.end()

    def set_seeds(self, now: Now, addresses: Iterable[str], is_complete: bool) -> None:
        """Replaces the addresses to join by, and probes new ones.

        If they are complete and only that of this node, it is the first of its cluster.
        """
        self._set_time(now)
        self._replace_seeds(addresses, is_complete)

    def probe(self, now: Now, address: str) -> None:
        """Probes an address, unless the last probe is too recent."""
        self._set_time(now)
        self._probe(address)

    @property
    def wake(self) -> int:
        """The monotonic time of the next tick."""
        return max(min(self._timers.values()), self._now.mono + 1)

    def take_effects(self) -> tuple[list[tuple[str, bytes]], list[Event]]:
        """Addresses and datagrams to send, and events to report, since the last call."""
        sent, events = self._sent[:], self._events[:]
        self._sent.clear()
        self._events.clear()
        return sent, events

    def take_warnings(self) -> list[str]:
        """What an operator should know about the network of this node, since the last call."""
        return self._reach.take()

    # RECEIVE

    def _receive(self, m: Message, udp_source: str, skipped: list[Skip]) -> None:
        mono = self._now.mono
        if m.address == self.config.address:
            raise Rejected("sender.self")
        # NAT changes source addresses (MGP1-NET-002).
        is_proven = m.address != udp_source and (
            self._probes.is_open(m.ping_id, m.address) if m.type == "PONG" else self.members.is_proven(m)
        )
        source = m.address if is_proven else udp_source
        if m.type == "PONG":
            probe_sent = self._probes.close(m.ping_id, source, mono)
            if probe_sent is None:
                raise Rejected("pong.unsolicited")
            if m.address == source:
                self._take_answer(m, probe_sent)
        sender = self.members.verified_sender(m, source, mono)
        if m.ping_id is not None and m.type != "PONG":
            self._answer(m, source, udp_source, is_verified=sender is not None)
        if sender is None:
            if m.heartbeats or m.entries:
                self.counters["sender.unknown"] += 1
                if self.members.is_misplaced(m, source):
                    self._reach.misplaced(m.sender_id, m.address, source, mono)
            self._probe_sender(m.address)
            return
        is_direct = not is_proven or m.type == "PONG"
        self._probe_all(self.members.take_heartbeats(m, sender, mono, is_direct=is_direct))
        if m.type == "PONG" and m.heartbeats is not None:
            if not self._has_joined:
                self._has_joined, self._joined_at = True, mono
            named = (address for address in m.heartbeats if not self.members.has_address(address))
            self._candidates.add((address for address in named if address != self.config.address), mono)
            self._candidates.probe(self._probe, mono)
        has_changes = self._merge(m, skipped)
        if m.digests is not None:
            self._respond_to_sync(m, m.digests)
        elif m.type == "SYNC":
            self._has_skipped |= any(skip.reason == "entry.future" for skip in skipped)
            self._take_sync_response(m, has_changes)

    def _take_answer(self, m: Message, probe_sent: int) -> None:
        self._candidates.discard(m.address)
        is_new = not self.members.has_address(m.address)
        if not is_new and not self.members.is_alive(m.address):
            self._sync.prefer(m.address, self._now.mono)
        self.members.answered(m, probe_sent, self._now)
        has_chosen = self.is_synchronized or self._sync.partner is not None
        if is_new and has_chosen and self.members.has_outlived_all(m.address, self._started):
            self._sync.prefer(m.address, self._now.mono)
        self._check_room(m.sender_id, m.address)
        # An answer with heartbeats shows that it has used the entries of the GOSSIP.
        if m.heartbeats is not None:
            self._reach.accepted(self._now.mono)
            self._handover.answered(probe_sent)

    def _check_room(self, node_id: str, address: str) -> None:
        """Warns if a node that should be a member now is none."""
        if not self.members.has_address(address):
            self._reach.refused(node_id, address, self.config.parameters.max_members, self._now.mono)

    def _answer(self, m: Message, source: str, udp_source: str, *, is_verified: bool) -> None:
        """A long answer must not go to a forged source; NAT may lose others (MGP1-NET-003)."""
        if is_verified and m.type == "GOSSIP":
            heartbeats = self.members.heartbeats(self._now.mono, m.heartbeats or {})
            self._send_filled(source, "PONG", heartbeats, ping_id=m.ping_id, metadata=self.config.metadata)
        else:
            self._send(udp_source, "PONG", ping_id=m.ping_id, metadata=self.config.metadata)

    def _merge(self, m: Message, skipped: list[Skip]) -> bool:
        """Merges the entries of a message; returns whether one of them changed the store."""
        if m.leases and not self._has_settled():
            self.members.take_leases(m.leases, self._now.mono)
        has_changes = False
        for entry in m.entries or ():
            if self.store.merge(entry, self._now.wall, skipped):
                has_changes = True
                self._registrations.received(entry)
                self._broadcast.add(entry, self._now.mono, is_new=m.type != "SYNC")
        return has_changes

    def _receive_legacy(self, m: Message, source: str, skipped: list[Skip]) -> None:
        self.members.take_legacy(m, source, self._now.mono)
        self._check_room(m.sender_id, source)
        if m.ping_id is not None:
            pong = legacy_pong(m, self.config.node_id, f"{self._random.getrandbits(64):016x}", self._now.wall)
            self._sent.append((source, pong))
        self._merge(m, skipped)

    # PROBE

    def _probe(self, address: str) -> bool:
        """Probes an address, unless its node speaks version 0 (MGP1-LEG-006)."""
        return not self.members.is_legacy(address) and self._probe_sender(address)

    def _replace_seeds(self, addresses: Iterable[str], is_complete: bool) -> None:
        before, self._seeds = self._seeds, [address for address in addresses if address != self.config.address]
        new = [address for address in self._seeds if address not in before and not self.members.is_live(address)]
        if new:
            self._has_joined = False
        self._has_seeds = bool(self._seeds) or not is_complete
        self._become_first_node()
        self._probe_all(new)

    def _become_first_node(self) -> None:
        """Without seeds and members, this node is the first of its cluster: it has all entries."""
        if not self._has_seeds and self.members.is_alone() and self._now.mono >= self._first_node_after:
            self._has_joined = True
            self._synchronize()

    def _probe_sender(self, address: str) -> bool:
        """Probes the sender of a version 1 message; returns false if the rate limit forbids it."""
        is_trusted = address in self._seeds or self.members.has_host(host_of(address))
        if address == self.config.address or not self._probes.allow(address, is_trusted, self._now.mono):
            return False
        self._send_probe(address)
        return True

    def _probe_all(self, addresses: Iterable[str]) -> None:
        for address in addresses:
            self._probe(address)

    def _send_probe(self, address: str) -> None:
        ping_id = self._probes.open(address, self._now.mono)
        if self.members.is_live(address):
            self._send_filled(address, "GOSSIP", self.members.heartbeats(self._now.mono), ping_id=ping_id)
        else:
            self._send(address, "PING", ping_id=ping_id)

    # TICK

    def _set_time(self, now: Now) -> None:
        """Sets the time. A check that is late by an interval shows a pause (MGP1-LIV-013)."""
        late = now.mono - self._timers[self._check]
        if late > self.config.parameters.gossip_interval:
            self.members.postpone(late, now.mono)
            self._reach.postpone(late)
            self._timers[self._check] = now.mono
        self._now = now

    def _run_timers(self) -> None:
        for entry in self._handover.begin_round(self._now.mono):
            if self.store.get(entry.key) is entry and not self._broadcast.is_waiting(entry.key):
                self._broadcast.add(entry, self._now.mono, is_new=True)
        for action in self._timers:
            # New entries wait for the first member. Each action can change entries and members.
            self._timers[self._send_broadcast] = NEVER if self.members.is_alone() else self._broadcast.due
            if self._timers[action] <= self._now.mono:
                self._timers[action] = action()
        if self._broadcast.due == NEVER and self._handover.end_round(self._now.mono) and not self.members.is_alone():
            self._probe_all(self.members.broadcast_targets())
        self._update_shown()

    def _report_change(self, before: Entry | None, after: Entry | None) -> None:
        self._report_entry(*(entry if entry and self.is_visible(entry) else None for entry in (before, after)))

    def _update_shown(self) -> None:
        before, self._shown = self._shown, self.members.shown()
        if before is self._shown:
            return
        for entry in self.store.registrations():
            was_shown, is_shown = _is_shown(entry, before), _is_shown(entry, self._shown)
            if was_shown != is_shown:
                self._report_entry(entry if was_shown else None, entry if is_shown else None)

    def _report_entry(self, before: Entry | None, after: Entry | None) -> None:
        """Reports a change that readers see: not a registration that was renewed."""
        entry = after or before
        if entry is not None and not (before and after and before.value_text == after.value_text):
            values = before and before.value, after and after.value
            self._events.append(EntryChanged(entry.key, *values, deleted=after is None))

    def _check(self) -> int:
        """Updates all states and sends what is due, except rounds and broadcasts."""
        wall, mono = self._now
        self._probes.expire(mono)
        self._candidates.expire(mono)
        self._broadcast.expire(mono)
        self.store.expire(wall)
        self._probe_all(self.members.check(mono))
        if self.members.is_alone():
            self._broadcast.drop_oldest()
        if not self._has_joined:
            self._probe_all(self._seeds)
        self._candidates.probe(self._probe, mono)
        self._reconnect()
        self._report_silent_seeds()
        self._renew_registrations()
        was_ahead, self._is_ahead = self._is_ahead, self.store.may_be_ahead(wall)
        if self._is_ahead and not was_ahead:
            self._sync.restart(mono)
        self._sync.tick(self._partners(), mono, is_random=self.is_synchronized)
        self._send_sync_requests()
        self._become_first_node()
        self._reach.check(not self.members.is_alone(), self.is_synchronized, mono)
        if self.store.free_entries == 0:
            self._reach.full(self.config.parameters.max_entries, mono)
        return mono + self._quarter

    def _partners(self) -> list[str]:
        """The members to load entries from.

        Before this node is synchronized, that with the oldest process is first: others may have started with
        this node, and have no entries either. For a moment, it waits for the seeds.
        """
        if self.is_synchronized:
            return self.members.alive()
        is_seed_missing = not all(map(self.members.is_live, self._seeds))
        return [] if is_seed_missing and self._now.mono < self._exchanges_from else self.members.longest_running()

    def _gossip(self) -> int:
        member = self.members.next_in_turn()
        if member is not None:
            self._send_probe(member)
        interval = self.config.parameters.gossip_interval
        return self._now.mono + max(1, round(interval * self._random.uniform(0.9, 1.1)))

    def _send_broadcast(self) -> int:
        datagrams = self._broadcast.take(lambda entries: self._encoded("GOSSIP", entries=entries), self._now.mono)
        for address in self.members.broadcast_targets():
            for datagram in datagrams:
                self._put(address, datagram)
        return self._broadcast.due

    def _reconnect(self) -> None:
        limits = self.config.parameters
        pause = limits.reconnect_interval
        if self.members.is_alone():
            pause = limits.gossip_interval
        elif self.members.has_died_since(self._now.mono - 6 * pause):
            # Perhaps it is only separated (MGP1-REC-008).
            pause = min(pause, 3 * limits.gossip_interval)
        if self._now.mono - self._last_reconnect >= pause:
            self._last_reconnect = self._now.mono
            self._probe_all(seed for seed in self._seeds if not self.members.is_live(seed))
            lost = self.members.random_lost()
            if lost is not None:
                self._probe(lost)

    def _report_silent_seeds(self) -> None:
        if self._now.mono >= self._next_seed_report:
            self._next_seed_report = self._now.mono + _SEED_REPORT_PAUSE[self._has_joined]
            silent = tuple(seed for seed in self._seeds if not self.members.has_address(seed))
            if silent:
                self._events.append(SeedsSilent(silent))

    def _renew_registrations(self) -> None:
        # Until it has joined, it cannot know that another node holds its id.
        holds_id = self._has_joined and self.members.holds_own_id()
        for key, entry in self._registrations.due(self.store, self._now.wall, holds_id):
            if entry is not None:
                self._write(key, entry.value, registered=True)
            else:
                # Deletes nothing that was written after it (MGP1-REC-005).
                held = self.store.get(key)
                is_past = held is not None and not self.store.is_ahead(held, self._now.wall)
                self._write(key, None, deleted=True, wall=held.timestamp if held and is_past else None)

    def _write_again(self) -> None:
        """Writes the entries again that others skip because the wall clock was ahead.

        Those that others have written since were replaced in an exchange (MGP1-REC-007, 012).
        """
        wall, mono = self._now
        # Otherwise this clock may be slow, or a writer may still have newer entries.
        is_right = not self._is_future(max(self.updated + mono - self._started, self.members.latest_clock(mono)))
        for entry in [entry for entry in self.store if self.store.is_ahead(entry, wall)]:
            is_own = entry.source_node == self.config.node_id
            if not entry.registered and (is_own or is_right):
                # The entry may have no room for a longer id.
                with suppress(Refused):
                    self._write(entry.key, entry.value, deleted=entry.deleted)
            elif is_right and not is_own:
                self.store.drop(entry)
        self.store.find_latest()

    # SYNC

    def _send_sync_requests(self) -> None:
        partner = self._sync.partner
        if partner is not None and self.members.is_live(partner):
            for prefix in self._sync.requests(self._now.mono):
                self._send(partner, "SYNC", prefix=prefix, digests=self.store.digests(prefix))

    def _respond_to_sync(self, m: Message, digests: dict[str, str]) -> None:
        assert m.prefix is not None
        if not m.prefix and digests != self.store.digests(""):
            self._sync.differs(m.address, self._now.mono)
        elif not m.prefix:
            self._handover.arrived()
        datagram = fill_response(
            self.store,
            m.prefix,
            digests,
            348,  # more never fit: each takes at least 47 of the 16,384 bytes of a text
            partial(self._response, m.prefix),
        )
        if datagram is not None:
            self._put(m.address, datagram)

    def _response(self, prefix: str, entries: list[Entry], more: str) -> bytes | None:
        """A single entry goes without its lease if only that fits."""
        encoded = partial(self._encoded, "SYNC", prefix=prefix, entries=entries, more=more)
        return encoded(leases=self._leases(entries)) or (encoded() if len(entries) == 1 else None)

    def _leases(self, entries: list[Entry]) -> dict[str, list[int]]:
        return self.members.leases({entry.source_node for entry in entries if entry.registered}, self._now.mono)

    def _take_sync_response(self, m: Message, has_changes: bool) -> None:
        assert m.prefix is not None and m.more is not None
        is_complete = self._sync.take_response(m.address, m.prefix, m.more, has_changes, self._now.mono)
        if is_complete and self._is_slow(m):
            # Or the clock of this partner is fast.
            self._sync.avoid(m.address)
        elif is_complete:
            self._synchronize()
        if is_complete and self._is_ahead and not self._is_future(m.timestamp):
            self._write_again()
        self._has_skipped &= not is_complete
        self._send_sync_requests()

    def _is_slow(self, response: Message) -> bool:
        """Whether this node skips the entries of others because its clock is slow.

        That of the sender of a response can be slow, too (MGP1-REC-006, MGP1-REC-011).
        """
        return self._is_future(response.timestamp) or (
            self._has_skipped and self._is_future(max(response.updated, self.members.latest_clock(self._now.mono)))
        )

    def _is_future(self, time: int) -> bool:
        return time > self._now.wall + self.config.parameters.max_future_skew

    def _synchronize(self) -> None:
        if not self.is_synchronized:
            self.is_synchronized = True
            self._synchronized_at = self._now.mono
            self._events.append(Synchronized())

    def _write(
        self, key: str, value: Any, *, deleted: bool = False, registered: bool = False, wall: int | None = None
    ) -> None:
        """Writes at this time of the wall clock, or directly after the entry that is held."""
        wall = self._now.wall if wall is None else wall
        if registered and wall < self.updated <= wall + self.config.parameters.max_future_skew:
            # Others hide registrations from before the start of their writer (MGP1-LEA-003).
            wall = self.updated
        entry = local_entry(
            key,
            value,
            timestamp=self.store.next_timestamp(key, wall),
            source_node=self.config.node_id,
            deleted=deleted,
            registered=registered,
        )
        self.store.put(entry)
        self._registrations.wrote(entry)
        self._handover.wrote(entry, self._now.mono)
        self._broadcast.add(entry, self._now.mono, is_new=True)

    # Output

    def _send_filled(self, to: str, type: str, heartbeats: dict[str, int], **data: Any) -> None:
        """Sends as many heartbeats and recent entries as fit, the newest of both."""
        ages = list(heartbeats.items())
        recent = self._broadcast.recent(self.config.parameters.packet_size // 4, self._now.mono)
        # With keys, entries follow in a message of their own (MGP1-SEA-002).
        entries = recent if self.config.keyring is None else []
        while True:
            leases = self._leases(entries)
            datagram = self._encoded(type, heartbeats=dict(ages), entries=entries or None, leases=leases, **data)
            if datagram is not None:
                break
            # Entries may take a third of the room; an entry counts like four heartbeats.
            if len(entries) * 8 > len(ages):
                del entries[len(entries) * 3 // 4 :]
            else:
                del ages[len(ages) * 3 // 4 :]
        self._put(to, datagram)
        if not recent or self.config.keyring is None:
            return
        if type == "GOSSIP" or self.members.admit_entries(to, self._now.mono):
            while (datagram := self._encoded("GOSSIP", entries=recent, leases=self._leases(recent))) is None:
                del recent[len(recent) * 3 // 4 :]
            self._put(to, datagram)

    def _send(self, to: str, type: str, **data: Any) -> None:
        datagram = self._encoded(type, **data)
        if datagram is not None:
            self._put(to, datagram)

    def _encoded(self, type: str, **data: Any) -> bytes | None:
        me = self.config
        message = Message(type, me.node_id, me.address, self.updated, self._now.wall, me.cluster, run=self._run, **data)
        limits = me.parameters.packet_size, me.parameters.compression_threshold
        return encode(message, *limits) if me.keyring is None else me.keyring.encode(message, self._now.wall, *limits)

    def _put(self, to: str, datagram: bytes) -> None:
        if not self._has_left:
            self._sent.append((to, datagram))


def _is_shown(registration: Entry, writers: dict[str, int]) -> bool:
    since = writers.get(registration.source_node)
    return since is not None and registration.timestamp >= since
