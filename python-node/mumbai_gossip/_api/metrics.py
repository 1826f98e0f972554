"""A node's metrics, for the application to export."""

from collections import Counter
from typing import NamedTuple

from .._protocol.machine import Machine
from .._runtime.backlog import Backlog


class Metric(NamedTuple):
    """One metric with all its samples, in Prometheus's terms.

    Attributes:
        name: The metric's name, such as `mumbai_gossip_members`.
        help: A one-line description.
        is_counter: True for a counter, and False for a gauge.
        labels: The label names.
        samples: Pairs of label values and the metric's value.
    """

    name: str
    help: str
    is_counter: bool
    labels: tuple[str, ...]
    samples: list[tuple[tuple[str, ...], int]]


def metrics(machine: Machine, statistics: Counter[str], backlog: Backlog) -> list[Metric]:
    """Returns a node's metrics. `statistics` holds the traffic counters."""

    def gauge(name: str, help: str, value: int) -> Metric:
        return Metric(f"mumbai_gossip_{name}", help, is_counter=False, labels=(), samples=[((), value)])

    def counter(name: str, help: str, value: int) -> Metric:
        return Metric(f"mumbai_gossip_{name}_total", help, is_counter=True, labels=(), samples=[((), value)])

    def counters(name: str, help: str, label: str, values: Counter[str]) -> Metric:
        samples: list[tuple[tuple[str, ...], int]] = [((key,), value) for key, value in values.items()]
        return Metric(f"mumbai_gossip_{name}_total", help, is_counter=True, labels=(label,), samples=samples)

    states = Counter(member.state for member in machine.members)
    return [
        Metric(
            "mumbai_gossip_members",
            "Other members by state",
            is_counter=False,
            labels=("state",),
            samples=[((state.lower(),), states[state]) for state in ("ALIVE", "SUSPECT", "DEAD")],
        ),
        gauge("entries", "Entries that readers see", machine.count_visible()),
        gauge("free_entries", "New keys that fit into the store", machine.store.free_entries),
        gauge("synchronized", "Whether the node is ready", machine.is_loaded),
        counter("sent_datagrams", "Datagrams sent", statistics["messages_sent"]),
        counter("sent_bytes", "Bytes sent in datagrams", statistics["bytes_sent"]),
        counter("failed_sends", "Datagrams that could not be sent", statistics["failed_sends"]),
        counter("received_datagrams", "Datagrams received", statistics["messages_received"]),
        counter("received_bytes", "Bytes received in datagrams", statistics["bytes_received"]),
        counter("failed_saves", "Failed writes of the state file", backlog.failed_saves),
        gauge(
            "unsaved_age_seconds",
            "Age of the oldest entry or failed snapshot that is not yet on the disk",
            int(backlog.unsaved_age()),
        ),
        counters("refused", "Rejected datagrams and skipped parts by reason", "reason", machine.counters),
        counters("accepted", "Accepted datagrams by the id of their key", "key", machine.accepted_by_key),
        gauge("tombstones", "Deletions that the store remembers", machine.store.tombstone_count),
        gauge("free_tombstones", "Deletions that fit before the oldest is dropped", machine.store.free_tombstones),
    ]
