"""Keeps a StopError from replacing another exception. The node has logged the loss in any case."""

import contextlib
import sys

from ..errors import StopError


def is_failure(error: BaseException | None) -> bool:
    """Returns whether an exception reports a failure. `sys.exit(0)` claims success, so a StopError must replace it."""
    return error is not None and not (isinstance(error, SystemExit) and error.code in (None, 0))


class ExceptionGuard:
    """Finds out whether the caller of `stop` has an exception in flight."""

    def __init__(self) -> None:
        self._handled_at_start: BaseException | None = None

    def on_start(self) -> None:
        """Notes the exception that the caller is handling. A whole run inside its handler, as in a retry, may fail."""
        self._handled_at_start = sys.exc_info()[1]

    def around_stop(self) -> contextlib.AbstractContextManager[None]:
        """Suppresses a StopError in a `finally` or `except` block that an exception has reached."""
        in_flight = sys.exc_info()[1]
        if not is_failure(in_flight) or in_flight is self._handled_at_start:
            return contextlib.nullcontext()
        return contextlib.suppress(StopError)
