"""*Stray* journals, which a start does not replay, as after a rollback or a failed first snapshot.

Replaying such a journal could undo a backup or a later write, but it may hold the only copy of a write. In that case it
becomes `set-aside-journal.N`, which no node replays, overwrites or deletes.
"""

import contextlib
import os

from .._wire.entry import Entry
from . import journal
from .disk import free_name, list_files

_PREFIX = "set-aside-journal."


def clear_away(directory: str, replayed: list[int], restored: list[Entry]) -> list[int]:
    """Sets aside or deletes the journals that were not replayed. Returns those for which that has failed."""
    for number, is_precious in _review(directory, replayed, restored).items():
        path = journal.path_of(directory, number)
        with contextlib.suppress(OSError):
            if is_precious:
                os.rename(path, free_name(os.path.join(directory, f"{_PREFIX}{number}")))
            else:
                os.unlink(path)
    return _not_replayed(directory, replayed)


def warnings(directory: str, replayed: list[int], restored: list[Entry]) -> list[str]:
    """Returns a warning for each journal that has been set aside, or should be."""
    paths = [os.path.join(directory, name) for name in sorted(list_files(directory)) if name.startswith(_PREFIX)]
    reviewed = _review(directory, replayed, restored)
    paths += [journal.path_of(directory, number) for number, is_precious in reviewed.items() if is_precious]
    return [
        f"{path} may hold the only copy of some writes, which this node has not restored; each line is an entry "
        "in JSON, so repeat the writes that you still need, and then delete the file"
        for path in paths
    ]


def _not_replayed(directory: str, replayed: list[int]) -> list[int]:
    return sorted(set(journal.all_numbers(directory)).difference(replayed))


def _review(directory: str, replayed: list[int], restored: list[Entry]) -> dict[int, bool]:
    """Tells for each journal that was not replayed whether it may have an entry that is newer than the restored."""
    numbers = _not_replayed(directory, replayed)
    by_key = {entry.key: entry for entry in restored} if numbers else {}
    return {number: _is_precious(directory, number, by_key) for number in numbers}


def _is_precious(directory: str, number: int, restored: dict[str, Entry]) -> bool:
    try:
        entries = journal.replay(directory, [number], [], warn=lambda _: None)
    except OSError:
        return True
    return any(entry.key not in restored or entry.beats(restored[entry.key]) for entry in entries)
