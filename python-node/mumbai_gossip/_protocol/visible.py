"""Which entries readers see, and the events that tell them about changes."""

from collections.abc import Iterable

from .._time import Wall
from .._wire.entry import Entry
from ..events import EntryChanged, Report


class VisibleEntries:
    """Hides tombstones, and registrations whose writer is gone (MGP1-STO-014)."""

    def __init__(self, visible_from: dict[str, Wall], report: Report) -> None:
        # Replaced as a whole and never modified, because other threads read it without a lock.
        self._visible_from = visible_from
        self._report = report
        # The store's registrations by writer and key, so that a member's change touches only its own.
        self._registrations: dict[str, dict[str, Entry]] = {}
        # How many registrations the store holds that readers do not see.
        self.hidden_registrations = 0

    def includes(self, entry: Entry) -> bool:
        """Returns whether readers see an entry of the store."""
        return not entry.deleted and (not entry.registered or _is_shown(entry, self._visible_from))

    def _is_hidden_registration(self, entry: Entry | None) -> bool:
        return entry is not None and entry.registered and not _is_shown(entry, self._visible_from)

    def entry_replaced(self, before: Entry | None, after: Entry | None) -> None:
        """Reports a change of the store, if readers can see the change."""
        # Update the index of registrations.
        if before is not None and before.registered:
            del self._registrations[before.source_node][before.key]
            if not self._registrations[before.source_node]:
                del self._registrations[before.source_node]
        if after is not None and after.registered:
            self._registrations.setdefault(after.source_node, {})[after.key] = after

        self.hidden_registrations += self._is_hidden_registration(after) - self._is_hidden_registration(before)

        visible_before = before if before is not None and self.includes(before) else None
        visible_after = after if after is not None and self.includes(after) else None
        self._report_change(visible_before, visible_after)

    def set_visible_from(self, visible_from: dict[str, Wall]) -> None:
        """Applies the result of `Leases.visible_from`, and reports what appears or disappears."""
        before, self._visible_from = self._visible_from, visible_from
        if before is visible_from:
            return

        for writer, registrations in self._registrations.items():
            if before.get(writer) == visible_from.get(writer):
                continue
            for entry in registrations.values():
                was_shown = _is_shown(entry, before)
                is_shown = _is_shown(entry, visible_from)
                if was_shown != is_shown:
                    self.hidden_registrations += 1 if was_shown else -1
                    self._report_change(entry if was_shown else None, entry if is_shown else None)

    def report_again(self, entries: Iterable[Entry]) -> None:
        """Reports the visible ones among these entries as if they were new."""
        for entry in filter(self.includes, entries):
            self._report_change(None, entry)

    def _report_change(self, before: Entry | None, after: Entry | None) -> None:
        """Reports a new value. Renewing a registration keeps its value, so it causes no event."""
        entry = after or before
        if entry is None:
            return
        if before is not None and after is not None and before.value_text == after.value_text:
            return

        old_value = None if before is None else before.value
        new_value = None if after is None else after.value
        self._report(EntryChanged(entry.key, old_value, new_value, deleted=after is None))


def _is_shown(registration: Entry, visible_from: dict[str, Wall]) -> bool:
    """Returns whether a registration's writer is visible, and the registration is recent enough."""
    since = visible_from.get(registration.source_node)
    return since is not None and registration.timestamp >= since
