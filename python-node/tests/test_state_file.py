"""The state file is never written through a link."""

from pathlib import Path

from mumbai_gossip._runtime.state_file import StateFile


def test_links_in_the_state_directory_are_not_written_through(tmp_path: Path) -> None:
    other, directory = tmp_path / "other", tmp_path / "state"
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
