"""The table of state directories: which files exist, what happens to them, and what must follow in every node."""

import json
import signal
import stat
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from mumbai_gossip import ProductionGossipProtocol as Peer

from support import NODE, PATIENCE, built, run, wait_until
from support.state_directory import Aged, Directory, File, Link, Node

type Event = Callable[[Node, Peer], None]

KILLED = -signal.SIGKILL
# A supervisor starts the node again after a failure, but not after wrong settings.
FAILURE = 1
WRONG_SETTINGS = 2
# A peer marks a silent node SUSPECT after three seconds, at its next probe.
STALL_SECONDS = 5


@dataclass(frozen=True, kw_only=True)
class Row:
    """One run of a node. Unless it refuses to start or is killed, it is stopped after the last event."""

    files: Mapping[str, File]
    # Here and in the files, `PEER` stands for a peer that has the key `remote`, and `PORT` for a free port.
    flags: tuple[str, ...] = ()
    # The calls that fail from the start, in the terms of `faulty_disk.c`.
    fault: str | None = None
    events: tuple[Event, ...] = ()

    # Where the nodes differ, a row permits each safe result.
    statuses: tuple[int, ...] = (0,)
    # Whether the node may instead fail to start, report the I/O error, and leave all files as they are.
    may_refuse: bool = False
    refusal_statuses: tuple[int, ...] = (FAILURE,)
    # The values that the next start restores. None if it would restore nothing by itself.
    entries: Mapping[str, object] | None = None
    # The files that remain, besides the lock, the snapshot and its journals.
    leaves: Mapping[str, File] = field(default_factory=dict)
    most_journals: int = 0
    # Patterns for the lines that the log must have, and for further lines that it may have.
    warnings: tuple[str, ...] = ()
    may_warn: tuple[str, ...] = ()


# The files


def item(key: str, value: object, timestamp: int = 6, **fields: bool) -> str:
    entry = {"sourceNode": "a", "timestamp": timestamp, "value": value, **fields}
    return f"{json.dumps(key)}:{json.dumps(entry)}"


def line(key: str, value: object, timestamp: int = 7, **fields: bool) -> str:
    return f"\n{{{item(key, value, timestamp, **fields)}}}"


def snapshot(*items: str, journal: int | None = 7, members: str = "", cluster: str = "", version: str = "1") -> str:
    """Returns a state with the key `k`, and with further items that need not be valid."""
    entries = " , ".join([item("k", "saved"), *items])
    sequel = "" if journal is None else f'"journal":{journal},'
    return (
        f'{{"cluster":"{cluster}","entries":{{{entries}}},{sequel}'
        f'"members":[{members}],"updated":5,"version":{version}}}'
    )


SAVED = {"k": "saved"}
TORN = line("torn", 1)[:20]
JOURNALED: dict[str, File] = {"state.json": snapshot(), "journal.7": line("old", 1)}
BACKUP = snapshot(journal=3)
# Each snapshot is written to this file first.
NO_SNAPSHOTS = {"state.json.new": Directory()}
# A message may have 32 levels, and 4 of them enclose a value.
TOO_DEEP = 29
INVALID_ITEMS = {
    "a number": '"a":5',
    "no fields": '"b":{}',
    "an array": '"c":[{"sourceNode":"a"}]',
    "an invalid writer": '"d":{"sourceNode":"a b","timestamp":6,"value":1}',
    "a negative timestamp": item("e", 1, timestamp=-6),
    "two values": '"f":{"sourceNode":"a","timestamp":6,"value":1,"value":2}',
    "a repeated field in a value": item("g", "?").replace('"?"', '[{"x":1,"x":2},[3]]'),
    "an unpaired surrogate": item("h", "\ud800"),
    "an infinite number": item("i", "?").replace('"?"', "1e999"),
    "a number with many digits": item("j", "?").replace('"?"', "9" * 400),
    "deep nesting": item("l", json.loads("[" * TOO_DEEP + "]" * TOO_DEEP)),
    "an empty key": item("", 1),
    "a repeated key": item("k", "repeated"),
}
WITH_INVALID_ITEMS = snapshot(*INVALID_ITEMS.values(), item("last", ["}"]))
WITH_INVALID_MEMBERS = snapshot(members='5, null, {"a":1,"a":2}, "localhost:9100"')

ONLY_COPY = " may hold the only copy of some writes"
CANNOT_SAVE = r"state\.json.*(starting anyway|retrying|were not saved|journal has the latest)"
LOST = "recent writes are lost"
LOCKED = "locked by another node"
SLOW = "the disk of .* is slow or failing"
ABANDONS = "; a new state directory abandons the saved entries$"

# The events


def kill(node: Node, _: Peer) -> None:
    node.kill()


def join(node: Node, peer: Peer) -> None:
    wait_until("the peer lists the node", peer.members)
    peer.flush(PATIENCE)


def peer_writes(key: str) -> Event:
    """The node confirms the write."""

    def write(_: Node, peer: Peer) -> None:
        peer.set_local_data(key, 1)
        peer.flush(PATIENCE)

    return write


def peer_deletes(key: str) -> Event:
    def delete(_: Node, peer: Peer) -> None:
        wait_until("the peer has the key", lambda: key in peer.entries())
        peer.delete_local_data(key)
        peer.flush(PATIENCE)

    return delete


def snapshot_gets(name: str) -> Event:
    """The name is that of a key or a member."""
    return lambda node, peer: node.wait_for_snapshot(json.dumps(name.replace("PEER", peer.address)))


def kill_during_a_snapshot(node: Node, peer: Peer) -> None:
    with node.fault("write */state.json.new"):
        peer_writes("confirmed")(node, peer)
        wait_until("a snapshot begins", (node.directory / "state.json.new").exists)
        node.kill()


def restore_backup(node: Node, _: Peer) -> None:
    (node.directory / "state.json").write_text(BACKUP)


def remove(pattern: str) -> Event:
    def remove_files(node: Node, _: Peer) -> None:
        for path in node.directory.glob(pattern):
            path.rmdir() if path.is_dir() else path.unlink()

    return remove_files


def remove_directory(node: Node, _: Peer) -> None:
    node.directory.rename(node.directory.with_name("removed"))


def another_node_takes_over(node: Node, peer: Peer) -> None:
    # A running node could take the lock again first.
    node.process.send_signal(signal.SIGSTOP)
    remove_directory(node, peer)
    other = Node([built(NODE)], node.directory, node.scratch, ["--set=theirs=1"])
    try:
        assert other.has_started()
        node.process.send_signal(signal.SIGCONT)
        peer_writes("ours")(node, peer)
        wait_until("the node notices", lambda: LOCKED in node.log())
    finally:
        other.stop()


def second_node_is_refused(node: Node, _: Peer) -> None:
    second = run(built(NODE), "run", "--id=b", f"--state-dir={node.directory}", status=FAILURE)
    assert f"{LOCKED}; stop that node to take over its entries" in second.stderr


def directory_is_private(node: Node, _: Peer) -> None:
    for directory in (node.directory, node.directory.parent):
        assert stat.S_IMODE(directory.stat().st_mode) == 0o700


def directory_keeps_its_mode(node: Node, _: Peer) -> None:
    # The test has created both directories alike.
    assert node.directory.stat().st_mode == node.directory.parent.stat().st_mode


def stall(calls: str) -> Event:
    """While these calls hang, the node confirms a write, warns, and stays ALIVE for its peer."""

    def stall_disk(node: Node, peer: Peer) -> None:
        states: set[str] = set()
        ends = time.monotonic() + STALL_SECONDS

        def watch() -> bool:
            states.update(member.state for member in peer.members())
            return time.monotonic() > ends and " is slow" in node.log()

        with node.fault(f"{calls} */state/*"):
            peer.set_local_data("stalled", 1)
            wait_until("the stall has lasted, and the node has warned of it", watch)
            peer.flush(PATIENCE)
        assert states == {"ALIVE"}

    return stall_disk


def refused(text: File, message: str, *flags: str, status: int = WRONG_SETTINGS) -> Row:
    """The node does not start with this `state.json`, and leaves it unchanged."""
    files = {"state.json": text}
    return Row(files=files, flags=flags, statuses=(status,), leaves=files, warnings=(message,))


def damaged(text: str | bytes, cause: str = ".*") -> Row:
    remedies = "restore it from a backup, add a seed to recover from peers, or remove it to start with an empty store"
    return refused(text, f"is damaged: {cause}; {remedies}$")


ROWS = {
    # Restoring
    "a new directory": Row(
        files={},
        flags=("--set=k=1", "--register=service=1"),
        events=(directory_is_private, second_node_is_refused),
        entries={"k": 1},
    ),
    "the last line of a chain wins": Row(
        files={
            "state.json": "\ufeff \t\r\n" + snapshot(item("deleted", 1), item("registered", 1)),
            "journal.7": line("k", "fast clock", 9) + line("deleted", None, deleted=True) + line("é", "ü") + "\0\0",
            "journal.8": "",
            "journal.9": line("k", "corrected", 6) + "\r" + line("registered", 2, registered=True) + TORN,
        },
        events=(directory_keeps_its_mode,),
        entries={"k": "corrected", "é": "ü"},
    ),
    "a torn line costs no other": Row(
        files={
            "state.json": snapshot(),
            "journal.7": (line("a", 1) + '\n{"').encode() + b"\xc3" + (line("\ud800", 1) + line("b", 1)).encode(),
        },
        entries={**SAVED, "a": 1, "b": 1},
        warnings=(r"journal\.7 has invalid lines: skipping 2, starting with line 3$",),
    ),
    "invalid entries cost no other": Row(
        files={"state.json": WITH_INVALID_ITEMS},
        entries={**SAVED, "last": ["}"]},
        leaves={"state.json.invalid": WITH_INVALID_ITEMS},
        warnings=(rf'skipping {len(INVALID_ITEMS)}, starting with "a" \(entry\.shape\); saved a copy .*\.invalid$',),
    ),
    "links are not written through, and invalid members cost no entry": Row(
        files={
            "../other": line("linked", 1),
            "state.json": WITH_INVALID_MEMBERS,
            **dict.fromkeys(["lock", "journal.7", "state.json.new", "state.json.invalid"], Link("../other")),
        },
        flags=("--set=new=1",),
        entries={**SAVED, "new": 1},
        leaves={
            "../other": line("linked", 1),
            "state.json.invalid": Link("../other"),
            "state.json.invalid.2": WITH_INVALID_MEMBERS,
        },
        most_journals=1,
        warnings=("has invalid entries or members: skipping 4,",),
    ),
    "a long downtime": Row(
        files={"state.json": snapshot(), "lock": Aged(hours=49)},
        entries=SAVED,
        leaves={"lock": Aged(hours=0)},
        warnings=("this node was down for 49 hours",),
    ),
    "a remembered peer takes the place of a seed": Row(
        files={"state.json": snapshot(members='"PEER"')},
        events=(snapshot_gets("remote"),),
        entries={**SAVED, "remote": 1},
    ),
    # Stray journals
    "journals outside the chain are deleted, or set aside if they have news": Row(
        files={
            **JOURNALED,
            "journal.3": line("k", "fast clock", 9) + line("k", "older", 5),
            "journal.4": line("k", "saved", 6) + line("service", 1, registered=True),
            "journal.5": line("absent", 1, 1),
            "set-aside-journal.5": "earlier",
            "set-aside-journal.6.done": "renamed",
            "journal.9": line("k", "beyond a gap"),
        },
        flags=("--set=new=1",),
        entries={**SAVED, "old": 1, "new": 1},
        leaves={
            "set-aside-journal.5": "earlier",
            "set-aside-journal.5.2": line("absent", 1, 1),
            "set-aside-journal.6.done": "renamed",
            "set-aside-journal.9": line("k", "beyond a gap"),
        },
        warnings=tuple(f"set-aside-journal.{number}{ONLY_COPY}" for number in ("5", "5.2", "6.done", "9")),
    ),
    "a snapshot that names no journal": Row(
        files={"state.json": snapshot(journal=None), "journal.7": line("k", "newer")},
        entries=SAVED,
        leaves={"set-aside-journal.7": line("k", "newer")},
        warnings=(ONLY_COPY,),
    ),
    "a journal without a snapshot": Row(
        files={"journal.7": line("k", 1)},
        entries={},
        leaves={"set-aside-journal.7": line("k", 1)},
        warnings=(ONLY_COPY,),
    ),
    # Refused files
    "another cluster": refused(snapshot(cluster="one"), f"cluster `one`; start with that cluster name.*{ABANDONS}"),
    "a later version": refused(
        '{"entries":[{"a":1,"a":2}],"version":11}', f"version 11, but .* only version 1; upgrade the node{ABANDONS}"
    ),
    "an unreadable file": refused(Directory(), "cannot read .*; check its owner and mode$", status=FAILURE),
    "an empty file": damaged(""),
    "a file that is cut short": damaged(snapshot()[:-3]),
    "a file without its fields": damaged('{"version":1}'),
    "version zero": damaged(snapshot(version="0")),
    "a fractional version": damaged(snapshot(version="2.5")),
    "no valid entry": damaged(snapshot().replace("sourceNode", "x"), "none of its entries is valid"),
    "UTF-16": damaged(snapshot().encode("utf-16"), "the file is UTF-16; save it as UTF-8"),
    "UTF-16 without a mark": damaged(snapshot().encode("utf-16-be"), "the file is UTF-16; save it as UTF-8"),
    "a damaged file whose node is its only seed": refused(
        "{", "is damaged: .*; restore it", "--port=PORT", "--seed=127.0.0.1:PORT", "--seed=localhost:PORT"
    ),
    # Recovery
    "a damaged file with a seed": Row(
        files={"state.json": '{\n"version":1,}', "state.json.invalid": "earlier", "journal.3": line("old", 1)},
        flags=("--seed=PEER",),
        events=(snapshot_gets("remote"), snapshot_gets("PEER")),
        entries={"old": 1, "remote": 1},
        leaves={"state.json.invalid": "earlier", "state.json.invalid.2": '{\n"version":1,}'},
        warnings=(r"is damaged; renamed it to \S+invalid\.2 and recovering from peers: .*line 2",),
    ),
    # Errors that must not pass for missing files
    "the directory cannot be looked up": Row(
        files={"state.json": snapshot()}, fault="stat *state", may_refuse=True, entries=SAVED
    ),
    "the snapshot cannot be looked up": Row(
        files=JOURNALED,
        fault="stat */state.json",
        events=(kill,),
        statuses=(KILLED,),
        may_refuse=True,
        entries={**SAVED, "old": 1},
    ),
    "a journal cannot be looked up": Row(
        files=JOURNALED, fault="stat */journal.7", may_refuse=True, entries={**SAVED, "old": 1}
    ),
    "the lock cannot be looked up": Row(
        files={"state.json": snapshot(), "lock": Aged(hours=49)},
        fault="stat */lock",
        may_refuse=True,
        entries=SAVED,
        warnings=("this node was down for 49 hours",),
    ),
    "an earlier copy cannot be looked up": Row(
        files={"state.json": WITH_INVALID_MEMBERS, "state.json.invalid": "earlier"},
        fault="stat */state.json.invalid",
        statuses=(FAILURE,),
        leaves={"state.json": WITH_INVALID_MEMBERS, "state.json.invalid": "earlier"},
        warnings=("Input/output error",),
    ),
    "a key file cannot be looked up": Row(
        files={"../../keys": "1" * 64},
        flags=("--key-file=keys",),
        fault="stat *keys",
        may_refuse=True,
        # The Rust node counts every unreadable key file as a wrong setting.
        refusal_statuses=(FAILURE, WRONG_SETTINGS),
    ),
    # Saving
    "a kill loses no write that the node has made or confirmed": Row(
        files={**JOURNALED, **NO_SNAPSHOTS},
        flags=("--seed=PEER", "--set=own=1", "--register=old=2"),
        events=(join, peer_writes("confirmed"), peer_deletes("remote"), kill),
        statuses=(KILLED,),
        entries={**SAVED, "own": 1, "confirmed": 1},
        most_journals=2,
        warnings=(CANNOT_SAVE,),
    ),
    "a kill during a snapshot": Row(
        files=JOURNALED,
        flags=("--seed=PEER",),
        events=(join, kill_during_a_snapshot),
        statuses=(KILLED,),
        entries={**SAVED, "old": 1, "remote": 1, "confirmed": 1},
        most_journals=2,
    ),
    "a node that has lost its directory never writes there again": Row(
        files={},
        flags=("--seed=PEER",),
        events=(join, another_node_takes_over),
        entries={"theirs": 1},
        warnings=(LOCKED,),
        may_warn=(CANNOT_SAVE, SLOW),
    ),
    "a running node makes up for its removed directory": Row(
        files=JOURNALED,
        events=(remove_directory, snapshot_gets("old"), second_node_is_refused),
        entries={**SAVED, "old": 1},
    ),
    "a stop makes up for a removed directory": Row(
        files=JOURNALED, events=(remove_directory,), entries={**SAVED, "old": 1}
    ),
    "appends hang": Row(
        files={},
        flags=("--seed=PEER",),
        events=(join, stall("write")),
        entries={"remote": 1, "stalled": 1},
        warnings=(SLOW,),
    ),
    "syncs hang": Row(
        files={},
        flags=("--seed=PEER",),
        events=(join, stall("fsync")),
        entries={"remote": 1, "stalled": 1},
        warnings=(SLOW,),
    ),
    # Failing snapshots
    "the first snapshot of an empty directory fails": Row(
        files=NO_SNAPSHOTS, statuses=(FAILURE,), warnings=(r"state\.json",)
    ),
    "snapshots work again": Row(
        files={**JOURNALED, **NO_SNAPSHOTS},
        events=(remove("state.json.new"), snapshot_gets("old")),
        entries={**SAVED, "old": 1},
        warnings=("starting anyway and retrying",),
        may_warn=(CANNOT_SAVE,),
    ),
    "the journals make up for the last snapshot": Row(
        files={**JOURNALED, **NO_SNAPSHOTS},
        flags=("--set=new=1",),
        entries={**SAVED, "old": 1, "new": 1},
        most_journals=2,
        warnings=("; the journal has the latest changes$",),
        may_warn=(CANNOT_SAVE,),
    ),
    "the last snapshot fails, and a journal was removed": Row(
        files={**JOURNALED, **NO_SNAPSHOTS},
        flags=("--set=new=1",),
        events=(remove("journal.7"),),
        statuses=(FAILURE,),
        most_journals=2,
        warnings=(LOST,),
        may_warn=(CANNOT_SAVE, SLOW),
    ),
    "the last snapshot fails, and a backup has replaced the earlier one": Row(
        files={**JOURNALED, **NO_SNAPSHOTS},
        events=(restore_backup,),
        # Only Python notices that its journals no longer follow the file.
        statuses=(0, FAILURE),
        leaves={"state.json": BACKUP},
        most_journals=2,
        may_warn=(CANNOT_SAVE, LOST),
    ),
    "the last snapshot fails, and the earlier one names no journal": Row(
        files={"state.json": snapshot(journal=None), **NO_SNAPSHOTS},
        flags=("--set=new=1",),
        statuses=(FAILURE,),
        most_journals=2,
        warnings=(LOST,),
        may_warn=(CANNOT_SAVE, SLOW),
    ),
    "nothing is saved, but a peer has confirmed the write": Row(
        files={"state.json": snapshot(journal=None), **NO_SNAPSHOTS},
        flags=("--seed=PEER", "--set=new=1"),
        events=(join,),
        most_journals=2,
        warnings=("the latest changes were not saved",),
        may_warn=(CANNOT_SAVE, SLOW),
    ),
}
