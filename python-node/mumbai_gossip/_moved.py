"""Keeps the flat module names of released versions importable, such as `mumbai_gossip.status`.

Programs import those names, and pickles store them. Each old name is an alias for the module in its
subpackage, which is loaded only when it is used.
"""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType

_PACKAGE = __name__.rpartition(".")[0]

NEW_NAMES = {
    "broadcast": "_protocol.broadcast",
    "config": "_protocol.config",
    "decode": "_cli.decode",
    "demo": "_cli.demo",
    "entry": "_wire.entry",
    "event_log": "_runtime.event_log",
    "handover": "_protocol.handoff",
    "identifiers": "_wire.identifiers",
    "json_text": "_wire.json_text",
    "key_file": "_runtime.key_file",
    "legacy": "_wire.legacy",
    "machine": "_protocol.machine",
    "members": "_protocol.members",
    "message": "_wire.message",
    "metrics": "_api.metrics",
    "probes": "_protocol.probes",
    "production": "_api.node",
    "reach": "_protocol.reachability",
    "registrations": "_protocol.registrations",
    "run": "_cli.run",
    "run_options": "_cli.options",
    "runtime": "_runtime.loop",
    "sealed": "_wire.sealed",
    "seeds": "_runtime.seeds",
    "sockets": "_runtime.sockets",
    "state_file": "_runtime.state_file",
    "status": "_api.status",
    "store": "_protocol.store",
    "subscription": "_api.subscription",
    "sync": "_protocol.sync",
    "text_file": "_runtime.text_file",
}


def moved_module(old_name: str) -> ModuleType:
    """Returns the module that had this name. Raises AttributeError if no module had it."""
    if old_name not in NEW_NAMES:
        raise AttributeError(f"module {_PACKAGE!r} has no attribute {old_name!r}")
    return import_module(f"{_PACKAGE}.{NEW_NAMES[old_name]}")


class _AliasImporter:
    """Finds and loads the old names. It avoids `importlib.abc`, which is slow to import."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        package, _, module = name.rpartition(".")
        if package != _PACKAGE or module not in NEW_NAMES:
            return None
        return ModuleSpec(name, self)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        # An import returns whatever is in `sys.modules` after the module has run.
        sys.modules[module.__name__] = moved_module(module.__name__.rpartition(".")[2])


def install_aliases() -> None:
    """Makes the old names importable."""
    sys.meta_path.append(_AliasImporter())
