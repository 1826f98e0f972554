"""Deletions whose tombstones have expired (chapter 21). The suite's timelines check the requirements themselves."""

import json

from virtual import WALL, Cluster, address

from mumbai_gossip._protocol.machine import Snapshot
from mumbai_gossip._protocol.replies import Replies
from mumbai_gossip._time import Mono
from mumbai_gossip._wire.entry import Entry
from mumbai_gossip._wire.message import inflate
from mumbai_gossip.events import EntryChanged
from mumbai_gossip.parameters import Parameters

RETENTION = 5_000
MAX_ARCHIVED = 65_536


class WithoutReplies(Cluster):
    """A cluster that loses each GOSSIP without a `pingId`, so that its nodes seem to have no archive."""

    def send(self, source: str, to: str, datagram: bytes, delay: int) -> None:
        message = json.loads(inflate(datagram))
        if message["type"] != "GOSSIP" or "pingId" in message["data"]:
            super().send(source, to, datagram, delay)


def delete_and_expire(cluster: Cluster, key: str) -> None:
    cluster.do(0, lambda machine, now: machine.delete(now, key))
    cluster.run(RETENTION + 1_000)


def miss_deletion(cluster: Cluster) -> None:
    """Node 1 saves the keys `live` and `gone`, and returns after the tombstone of `gone` has expired."""
    cluster.write(0, "live")
    cluster.write(0, "gone")
    cluster.run(4_000)

    saved = cluster.nodes.pop(address(1)).snapshot()
    delete_and_expire(cluster, "gone")
    cluster.add(1, earlier=saved)


def saved_keys(cluster: Cluster) -> set[str]:
    return {entry.key for entry in cluster[0].snapshot().entries}


def test_a_returning_node_reports_the_deletion_that_it_has_missed() -> None:
    cluster = Cluster(2, tombstone_retention=RETENTION)
    miss_deletion(cluster)
    cluster.run(60_000)

    changes = [event for event in cluster.events[address(1)] if isinstance(event, EntryChanged)]
    assert [change.key for change in changes if change.deleted] == ["gone"]
    assert cluster.contents(0).keys() == cluster.contents(1).keys() == {"live"}
    assert cluster[0].take_warnings() == []


def test_a_member_that_keeps_a_deleted_key_is_named_once() -> None:
    cluster = WithoutReplies(2, tombstone_retention=RETENTION)
    miss_deletion(cluster)
    cluster.run(120_000)

    [warning] = cluster[0].take_warnings()
    assert warning.startswith(f'n1 at {address(1)} keeps sending the key "gone"')
    assert "delete the key on that node" in warning
    assert cluster.contents(0).keys() == {"live"}


def test_the_keys_that_a_member_keeps_are_sent_only_a_few_times_per_sync_interval() -> None:
    intervals = 10
    values = [Entry(f"k{number}", {"timestamp": 1, "sourceNode": "n", "value": 1}) for number in range(300)]
    tombstones = [Entry(value.key, {"timestamp": 2, "sourceNode": "n", "deleted": True}) for value in values]
    cluster = WithoutReplies(0)
    cluster.add(0, earlier=Snapshot(1, [], tombstones))
    cluster.add(1, earlier=Snapshot(1, [], values))
    cluster.run(intervals * cluster.parameters.sync_interval)

    # A node starts at most two exchanges per interval, and each has one value and one reply for the key.
    copies = sum(b'"k0"' in inflate(datagram) for _, _, datagram in cluster.sent)
    assert intervals <= copies <= 4 * intervals


def test_the_snapshot_has_a_tombstone_that_came_and_expired_since_the_last_snapshot() -> None:
    cluster = Cluster(1, tombstone_retention=RETENTION)
    assert saved_keys(cluster) == set()

    cluster.write(0, "gone")
    delete_and_expire(cluster, "gone")
    assert saved_keys(cluster) == {"gone"}


def test_the_tombstone_of_a_registration_is_not_archived() -> None:
    cluster = Cluster(1, tombstone_retention=RETENTION)
    cluster.write(0, "service", registered=True)
    delete_and_expire(cluster, "service")
    assert saved_keys(cluster) == set()


def test_a_restart_archives_the_newest_expired_tombstones_and_stores_none() -> None:
    times = range(MAX_ARCHIVED + 1, 0, -1)
    tombstones = [Entry(f"k{time}", {"timestamp": time, "sourceNode": "n", "deleted": True}) for time in times]
    cluster = Cluster(0)
    cluster.add(0, earlier=Snapshot(1, [], tombstones))

    assert cluster.contents(0) == {}
    assert saved_keys(cluster) == {tombstone.key for tombstone in tombstones} - {"k1"}


def test_a_version_0_node_neither_restores_a_deleted_key_nor_gets_a_reply() -> None:
    cluster = Cluster(0, tombstone_retention=RETENTION)
    cluster.add(0, legacy=True)
    cluster.write(0, "gone")
    delete_and_expire(cluster, "gone")

    data = {"localData": {"gone": {"value": 1, "timestamp": 1}, "new": {"value": 1, "timestamp": 1}}}
    gossip = {"type": "GOSSIP", "senderId": "old", "timestamp": WALL, "data": data}
    cluster.send(address(9), address(0), json.dumps(gossip).encode(), 0)
    cluster.run(1_000)

    assert cluster.contents(0).keys() == {"new"}
    assert cluster.sent == []


def test_the_allowance_of_replies_is_renewed_in_each_gossip_interval() -> None:
    replies = Replies(Parameters())
    admitted = [sum(replies.admit(Mono(mono)) for _ in range(1_000)) for mono in (0, 999, 1_000)]
    assert admitted == [256, 0, 256]
