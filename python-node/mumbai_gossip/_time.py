"""Distinct types for wall time, monotonic time and durations, all in milliseconds.

At run time all three are plain `int`, so they cost nothing. A type checker sees separate classes,
and rejects code that compares a wall time with a monotonic time or uses an instant as a duration.
"""

from typing import TYPE_CHECKING, NamedTuple, Self, overload

# A duration.
type Millis = int

if TYPE_CHECKING:

    class _Instant:
        def __init__(self, milliseconds: int) -> None: ...
        def __int__(self) -> int: ...
        def __add__(self, duration: Millis) -> Self: ...
        @overload
        def __sub__(self, other: Millis) -> Self: ...
        @overload
        def __sub__(self, other: Self) -> Millis: ...
        def __sub__(self, other: object) -> object: ...
        def __lt__(self, other: Self) -> bool: ...
        def __le__(self, other: Self) -> bool: ...
        def __gt__(self, other: Self) -> bool: ...
        def __ge__(self, other: Self) -> bool: ...

    class Mono(_Instant):
        """An instant on this node's monotonic clock."""

    class Wall(_Instant):
        """Unix time on some node's wall clock, which can be wrong and can jump."""

else:
    Mono = Wall = int

# The due time of something that is not scheduled.
NEVER = Mono(2**62)


class Now(NamedTuple):
    """Unix time and monotonic time in milliseconds, as the caller of a `Machine` reads them."""

    wall: int
    mono: int


class Clocks(NamedTuple):
    """The current time inside the protocol code: `Now` with checked types."""

    wall: Wall
    mono: Mono


class ClockOffset(NamedTuple):
    """Converts between a member's wall clock and this node's monotonic clock.

    The two fields are readings of both clocks at about the same moment.
    """

    mono: Mono
    wall: Wall

    def to_mono(self, wall: Wall) -> Mono:
        """Returns when the member's clock showed `wall`."""
        return self.mono + (wall - self.wall)

    def to_wall(self, mono: Mono) -> Wall:
        """Returns what the member's clock shows at `mono`."""
        return self.wall + (mono - self.mono)
