"""Whether a datagram really comes from the address that it names (chapter 17)."""

from enum import Enum, auto

from .._wire.message import Message
from .members import Members
from .probes import Probes


class Origin(Enum):
    """How the `address` in a message relates to the UDP source of its datagram."""

    # The two addresses are equal.
    DIRECT = auto()
    # They differ, as behind NAT, but the message has a secret that proves its `address`.
    TRANSLATED = auto()
    # They differ, and anyone could have written the message.
    UNPROVEN = auto()


def classify(m: Message, udp_source: str, probes: Probes, members: Members) -> Origin:
    """Decides the origin of a message. The secret is a `pingId` or a `run` (MGP1-NET-002)."""
    if m.address == udp_source:
        return Origin.DIRECT
    is_proven = probes.is_open(m.ping_id, m.address) if m.type == "PONG" else members.has_run(m.address, m.run)
    return Origin.TRANSLATED if is_proven else Origin.UNPROVEN


def is_sign_of_life(m: Message, origin: Origin) -> bool:
    """Returns whether a message from a verified sender shows that the sender is reachable.

    A node behind NAT may still send after its published address has stopped working, so only its
    answers count (MGP1-NET-004).
    """
    return origin is Origin.DIRECT or m.type == "PONG"
