"""A node's timeouts, intervals and limits (chapter 11)."""

from typing import TYPE_CHECKING, NamedTuple

from .errors import GossipError

_MOST = 2**52
# With its headers, this fits into the minimum IPv6 MTU of 1,280 bytes.
_SAFE_SIZE = 1_232

# Each parameter's minimum (or the parameter that is its minimum), maximum and help text.
RANGES: dict[str, tuple[int | str, int, str]] = {
    "gossip_interval": (20, _MOST, "time between two rounds of gossip"),
    "suspect_timeout": (0, _MOST, "silence after which a member is SUSPECT"),
    "failure_timeout": (0, _MOST, "silence after which a member is DEAD"),
    "verify_timeout": ("gossip_interval", _MOST, "time for a member to answer after it leaves or restarts"),
    "reconnect_interval": ("gossip_interval", _MOST, "time between probes of lost members"),
    "dead_retention": (0, _MOST, "how long a DEAD member stays listed"),
    "remembered_retention": (0, _MOST, "how long the address of a removed member is still probed"),
    "sync_interval": ("gossip_interval", _MOST, "time between anti-entropy exchanges"),
    "broadcast_interval": (1, _MOST, "minimum time between two broadcasts"),
    "fanout": (1, 32, "number of random members that receive a broadcast"),
    "max_packet_size": (
        1_150,
        65_507,
        "largest datagram to send, in bytes; at the default, at most 1232 bytes are sent",
    ),
    "compression_threshold": (0, 16_384, "longest text sent without trying to compress it, in bytes"),
    "max_members": (1, _MOST, "maximum number of members"),
    "max_entries": (1, _MOST, "number of entries at which writes of new keys are refused"),
    "max_tombstones": (1, _MOST, "maximum number of tombstones"),
    "max_future_skew": (0, _MOST, "how far ahead an entry may be dated"),
    "tombstone_retention": (0, _MOST, "how long deletions and registrations are kept"),
    "seal_window": (0, _MOST, "clock skew at which encrypted datagrams are rejected"),
    "clock_warning": (0, _MOST, "clock skew that causes a warning"),
}


class ConfigError(GossipError, ValueError):
    """The configuration is invalid. The message is one line."""


class _Defaults(NamedTuple):
    gossip_interval: int = 1_000
    suspect_timeout: int = 3_500
    failure_timeout: int = 6_000
    verify_timeout: int = 2_000
    reconnect_interval: int = 10_000
    dead_retention: int = 60_000
    remembered_retention: int = 86_400_000
    sync_interval: int = 10_000
    broadcast_interval: int = 10
    fanout: int = 3
    max_packet_size: int = 1_400
    compression_threshold: int = 200
    max_members: int = 1_024
    max_entries: int = 65_536
    max_tombstones: int = 1_048_576
    max_future_skew: int = 86_400_000
    tombstone_retention: int = 86_400_000
    seal_window: int = 300_000
    clock_warning: int = 5_000


class Parameters(_Defaults):
    """A node's timeouts, intervals and limits, with times in milliseconds and sizes in bytes.

    Pass the ones to change by keyword, as in `Parameters(gossip_interval=500)`. Chapter 11 of the
    specification explains each parameter. `_replace` checks nothing, so that you can change related
    parameters one at a time. A node's constructor checks the result.

    Raises:
        ConfigError: A name is unknown, or a value is out of range.
    """

    __slots__ = ()

    @property
    def packet_size(self) -> int:
        """The largest datagram sent. The default of 1,400 stands for 1,232 (MGP1-NET-005)."""
        return _SAFE_SIZE if self.max_packet_size == _Defaults().max_packet_size else self.max_packet_size

    # Type checkers see the inherited constructor, which lists every field.
    if not TYPE_CHECKING:

        def __new__(cls, *fields: int, **values: int) -> Parameters:
            for name in values:
                if name not in RANGES:
                    raise ConfigError(f"there is no parameter {name}; the parameters are {', '.join(RANGES)}")
            self = super().__new__(cls, *fields, **values)
            _check(self)
            return self

        # Shows the fields to `inspect.signature` and `help`.
        __new__.__wrapped__ = _Defaults.__new__


def _check(parameters: Parameters) -> None:
    for name, (least, most, _) in RANGES.items():
        value = getattr(parameters, name)
        minimum = getattr(parameters, least) if isinstance(least, str) else least
        if type(value) is not int:
            raise _must(name, "be an integer", value)
        if value > most:
            raise _must(name, f"be at most {most}", value)
        if value < minimum:
            described = f"{least} ({minimum})" if isinstance(least, str) else str(least)
            raise _must(name, f"be at least {described}", value)

    for name, other in (("suspect_timeout", "gossip_interval"), ("failure_timeout", "suspect_timeout")):
        value = getattr(parameters, name)
        limit = getattr(parameters, other)
        if value <= limit:
            raise _must(name, f"be greater than {other} ({limit})", value)


def _must(name: str, rule: str, value: object) -> ConfigError:
    return ConfigError(f"{name} must {rule}, not {value!r}")


def wire_name(name: str) -> str:
    """The name of a parameter in the specification: `suspect_timeout` is `suspectTimeout`."""
    first, *rest = name.split("_")
    return first + "".join(word.capitalize() for word in rest)
