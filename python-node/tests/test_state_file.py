"""The state file in directories that have links or cannot be written."""

import errno
import os
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from support import eventually

from mumbai_gossip import ProductionGossipProtocol, StartError
from mumbai_gossip._runtime.state_file import StateFile


def test_links_in_the_state_directory_are_not_written_through(tmp_path: Path) -> None:
    other = tmp_path / "other"
    directory = tmp_path / "state"
    other.write_text("precious")
    directory.mkdir()
    with_invalid_entry = '{"cluster":"","entries":{"k":5},"members":[],"updated":5,"version":1}'
    (directory / "state.json").write_text(with_invalid_entry)
    for name in ("lock", "state.json.new", "state.json.invalid"):
        (directory / name).symlink_to(other)

    file = StateFile(str(directory), "", lambda _: None)
    snapshot = file.read()
    assert snapshot is not None
    file.write(snapshot)
    file.close()

    assert other.read_text() == "precious"
    assert (directory / "state.json.invalid").read_text() == with_invalid_entry
    assert not any(path.is_symlink() for path in directory.iterdir())


def new_node(directory: Path) -> ProductionGossipProtocol:
    return ProductionGossipProtocol("a", "127.0.0.1", 0, state_dir=directory)


def failed_saves(node: ProductionGossipProtocol) -> int:
    return next(metric.samples[0][1] for metric in node.metrics() if metric.name == "mumbai_gossip_failed_saves_total")


def test_a_node_starts_on_a_full_disk_and_saves_once_there_is_room(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    node = new_node(tmp_path)
    with mock.patch("os.fsync", side_effect=OSError(errno.ENOSPC, "No space left on device")):
        node.start()

    with node:
        assert failed_saves(node) >= 1
        eventually((tmp_path / "state.json").exists, "the state is saved")
    assert "No space left on device; starting anyway" in caplog.text


def test_a_read_only_directory_is_used_only_if_it_has_a_state(tmp_path: Path) -> None:
    with new_node(tmp_path / "used") as node:
        node.set_local_data("k", 1)
        assert failed_saves(node) == 0

    read_only = OSError(errno.EROFS, "Read-only file system")
    real_open = os.open

    def open_for_reading(path: str, flags: int, *others: Any) -> int:
        if flags & os.O_RDWR:
            raise read_only
        return real_open(path, flags, *others)

    with mock.patch("os.open", open_for_reading), mock.patch("os.replace", side_effect=read_only):
        with pytest.raises(StartError, match="Read-only"):
            new_node(tmp_path / "empty").start()
        with new_node(tmp_path / "used") as node:
            assert node.get_cluster_data("k") == 1
            assert failed_saves(node) > 0
            with pytest.raises(StartError, match="locked by another node"):
                new_node(tmp_path / "used").start()
