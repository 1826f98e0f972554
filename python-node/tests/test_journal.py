"""When entries reach the journal, and when a snapshot replaces it. `tests/compatibility` has a stored journal."""

# mypy: allow-untyped-defs, allow-untyped-calls

import errno
import json
import os
import shutil
import stat
import threading
from unittest import mock

import pytest
from support import eventually

from mumbai_gossip import ProductionGossipProtocol, StopError
from mumbai_gossip._runtime import loop, state_file
from mumbai_gossip._runtime.sockets import Sockets

FULL = OSError(errno.ENOSPC, "No space left on device")


@pytest.fixture
def directory(tmp_path):
    return tmp_path / "state"


@pytest.fixture
def by_hand():
    """Leaves it to the test to call `check`."""
    with mock.patch.object(loop, "_STATE_CHECK_SECONDS", 3_600):
        yield


def new_node(directory, *seeds):
    return ProductionGossipProtocol("a", "127.0.0.1", 0, seeds, state_dir=directory)


def check(node):
    node._runtime._save(node._runtime.state_file, is_last=False)


def after_kill(directory):
    """Returns the values with which a node would start if the directory's node were killed now."""
    copy = directory.with_name("copy")
    shutil.rmtree(copy, ignore_errors=True)
    with new_node(shutil.copytree(directory, copy)) as node:
        return {key: entry.value for key, entry in node.entries().items()}


def journals(directory):
    return sorted(directory.glob("journal.*"))


def line(key, value, timestamp=5):
    return "\n" + json.dumps({key: {"sourceNode": "a", "timestamp": timestamp, "value": value}})


def store(directory, files, **fields):
    directory.mkdir()
    state = {"cluster": "", "entries": {}, "members": [], "updated": 5, "version": 1, **fields}
    (directory / "state.json").write_text(json.dumps(state))
    for number, text in files.items():
        (directory / f"journal.{number}").write_text(text, "utf-8")


def test_a_write_is_in_a_private_journal_when_it_returns_and_a_stop_leaves_none(directory, by_hand):
    node = new_node(directory)
    node.set_local_data("queued", 1)
    with node:
        assert after_kill(directory) == {"queued": 1}
        for key in ("kept", "deleted", "registered"):
            node.set_local_data(key, 1)
        node.delete_local_data("deleted")
        node.register("registered", 2)

        assert after_kill(directory) == {"queued": 1, "kept": 1}
        assert [stat.S_IMODE(path.stat().st_mode) for path in journals(directory)] == [0o600]
    assert journals(directory) == []


def test_an_entry_is_in_the_journal_before_a_datagram_leaves(directory, by_hand):
    send = Sockets.send
    was_saved: list[bool] = []

    def observe(sockets, datagram, to):
        if sockets.port == node.port and node._runtime.machine.read("k"):
            was_saved.append(any('"k"' in path.read_text() for path in journals(directory)))
        send(sockets, datagram, to)

    with new_node(directory) as node, new_node(None, node.address) as peer, mock.patch.object(Sockets, "send", observe):
        peer.set_local_data("k", 1)
        eventually(lambda: was_saved, "the node sends a datagram")
        assert all(was_saved)


def test_the_journal_is_synced_while_a_snapshot_is_stuck(directory):
    is_stuck = threading.Event()
    may_continue = threading.Event()
    synced = []

    def replace(*_):
        if not is_stuck.is_set():
            is_stuck.set()
            may_continue.wait(30)

    with new_node(directory) as node, mock.patch.object(state_file, "replace", replace):
        node.set_local_data("first", 1)
        assert is_stuck.wait(20)
        with mock.patch("os.fsync", lambda descriptor: synced.append(os.fstat(descriptor).st_ino)):
            node.set_local_data("second", 1)
            eventually(lambda: journals(directory)[1].stat().st_ino in synced, "the second journal is synced")
            eventually(lambda: directory.stat().st_ino in synced, "its name is synced")
        assert after_kill(directory) == {"first": 1, "second": 1}
        may_continue.set()


def test_a_snapshot_waits_until_the_journal_is_as_large(directory, by_hand):
    with mock.patch.object(state_file, "_SNAPSHOT_BYTES_PER_SECOND", 1e-3), new_node(directory) as node:
        node.set_local_data("large", "x" * 500)
        check(node)
        assert journals(directory) == []

        node.set_local_data("small", 1)
        check(node)
        assert "small" not in (directory / "state.json").read_text()


def test_failed_snapshots_share_a_journal_unless_it_has_a_gap(directory, by_hand):
    def fail_snapshot():
        with mock.patch("os.replace", side_effect=FULL), pytest.raises(OSError, match="No space left"):
            check(node)

    with new_node(directory) as node:
        for number in range(3):
            node.set_local_data("k", f"{number} {'x' * 100}")
            fail_snapshot()
        assert len(journals(directory)) == 2
        assert after_kill(directory)["k"].startswith("2")

        with mock.patch("os.write", side_effect=FULL):
            node.set_local_data("k", "not in the journal")
        check(node)
        assert after_kill(directory) == {"k": "not in the journal"}


def test_a_stop_fails_if_neither_a_damaged_state_nor_its_journal_can_take_a_write(directory):
    with new_node(directory) as gone:
        pass
    (directory / "state.json").write_text("{")

    with new_node(directory, gone.address) as node:
        with mock.patch("os.write", side_effect=FULL):
            node.set_local_data("k", 1)
        with pytest.raises(StopError, match=r"cannot write .*journal\.\d+: No space left"):
            node.stop(0)


def test_lines_are_replayed_in_order_and_only_a_torn_end_is_silent(directory, caplog):
    first = "\ufeff" + line("k", "fast clock", 9) + line("torn", 1)[:-5] + line("next", 1) + "\0\0"
    second = line("k", "corrected clock", 6) + line("torn", 1)[:-5] + "\r\n"
    store(directory, {6: line("before", 1), 7: first, 8: second, 10: line("after a gap", 1)}, journal=7)

    assert after_kill(directory) == {"k": "corrected clock", "next": 1}
    assert [message.rpartition("/")[2] for message in caplog.messages] == [
        "journal.7 has invalid lines: skipping 1, starting with line 3"
    ]


def test_a_stale_journal_is_never_replayed_even_if_the_first_snapshot_fails(directory, by_hand):
    store(directory, {8: line("stale", 1)}, journal=7)
    node = new_node(directory)
    with mock.patch("os.replace", side_effect=FULL):
        node.start()

    with node:
        node.set_local_data("k", 1)
        assert after_kill(directory) == {"k": 1}


def test_a_link_is_neither_replayed_nor_appended_to(directory, tmp_path, by_hand):
    other = tmp_path / "other"
    other.write_text(line("linked", 1))
    store(directory, {}, journal=7)
    (directory / "journal.7").symlink_to(other)
    (directory / "journal.9").symlink_to(other)

    with new_node(directory) as node:
        (directory / "journal.8").symlink_to(other)
        node.set_local_data("k", 1)
        check(node)
        assert after_kill(directory) == {"k": 1}
    assert other.read_text() == line("linked", 1)
