"""A gossip node: members, failure detection and a shared key/value store over UDP."""

from .errors import Refused
from .events import EntryChanged, Event, MemberChanged, Missed
from .metrics import Metric
from .parameters import ConfigError, Parameters
from .production import NodeStopped, ProductionGossipProtocol, StartError
from .status import EntryStatus, MemberStatus
from .subscription import Subscription

__version__ = "0.1.0"
__all__ = [
    "ConfigError",
    "EntryChanged",
    "EntryStatus",
    "Event",
    "MemberChanged",
    "MemberStatus",
    "Metric",
    "Missed",
    "NodeStopped",
    "Parameters",
    "ProductionGossipProtocol",
    "Refused",
    "StartError",
    "Subscription",
]
