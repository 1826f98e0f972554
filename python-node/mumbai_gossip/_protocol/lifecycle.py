"""The life cycle of a node: three independent state machines.

    Bootstrap   Loading -> Synchronized
    Join        Probing -> Accepted or FirstNode; a new seed leads back to Probing
    Shutdown    Running -> HandingOver -> Left

They are independent because, for example, a node can shut down while it is still loading.
"""

from __future__ import annotations

from dataclasses import dataclass

from .._time import Mono, Wall
from .handover import Handover


@dataclass(frozen=True, slots=True)
class Run:
    """One run of a node, from its start until it exits."""

    # The start time. It is always above the previous run's, so that peers can detect a restart.
    updated: Wall
    started: Mono


@dataclass(frozen=True, slots=True)
class Loading:
    """The node has not finished its initial sync."""

    # Until then, the first exchange waits for missing seeds, which may have the oldest store.
    seeds_until: Mono
    # Until then, a node without seeds looks for the members of its previous run.
    alone_after: Mono


@dataclass(frozen=True, slots=True)
class Synchronized:
    """The node has finished its initial sync, or is the first node of its cluster."""

    since: Mono


Bootstrap = Loading | Synchronized


class Probing:
    """No peer has treated this node as a member yet, so it keeps probing its seeds."""


@dataclass(frozen=True, slots=True)
class Accepted:
    """A peer has answered with heartbeats, which it only sends to members (MGP1-LIV-014)."""

    since: Mono


class FirstNode:
    """The node has neither seeds nor members, so there is no cluster to join."""


Join = Probing | Accepted | FirstNode


class Running:
    """The node has not been asked to stop."""


@dataclass(frozen=True, slots=True)
class HandingOver:
    """The node is retransmitting its last writes before it leaves."""

    handover: Handover


class Left:
    """The node has sent its leave message, and sends nothing more (MGP1-LIV-019)."""


Shutdown = Running | HandingOver | Left
