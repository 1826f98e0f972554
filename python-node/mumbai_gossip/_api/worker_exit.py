"""Stands in for `atexit` in `multiprocessing` workers, which skip the library's handler if they were forked."""

import functools
import sys
import threading
from collections.abc import Callable

# Below the priorities of `multiprocessing`'s own finalizers, so that the order of a worker's exit stays the same.
_LAST = -1_000


def call_at_worker_exit(function: Callable[[], None]) -> None:
    """Calls a function, perhaps more than once, when this process exits as a forked worker."""
    # Importing this module is slow, and every worker has imported it.
    if "multiprocessing.util" in sys.modules:
        _register(function)


@functools.cache
def _register(function: Callable[[], None]) -> None:
    from multiprocessing import util

    def add_finalizer(function: Callable[[], None]) -> None:
        util.Finalize(None, _call_after_threads, (function,), exitpriority=_LAST)

    add_finalizer(function)
    # Each worker drops all finalizers just before it calls its target, even those of a node that is already running.
    util.register_after_fork(function, add_finalizer)


def _call_after_threads(function: Callable[[], None]) -> None:
    import multiprocessing

    # Other processes reach `atexit`, where the application's own handlers can still use the node.
    if multiprocessing.parent_process() is None or multiprocessing.get_start_method() == "spawn":
        return

    # The worker's non-daemon threads may still be writing. This waits for them, as the worker would do next.
    threading._shutdown()  # type: ignore[attr-defined]
    function()
