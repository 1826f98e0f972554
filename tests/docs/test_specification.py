"""The examples of version 1.1 are valid, a real node reacts as the text says, and each override is pointed out."""

import json
import re
import subprocess
import sys
import zlib

import pytest

from support import ROOT

EXAMPLE = re.compile(r"^`(\w+)` → `(\w+)`, (\w+), (\d+) bytes:\n\n```json\n(.*?)\n```", re.MULTILINE | re.DOTALL)
START = 1795420800000


def examples(chapter):
    """The type, the stated size and the text of each example in a chapter."""
    [page] = (ROOT / "spec/v1").glob(f"{chapter}-*.md")
    found = EXAMPLE.findall(page.read_text())
    assert found, f"chapter {chapter} has no examples"
    return [(kind, int(size), text.replace("\n", "")) for _, _, kind, size, text in found]


def messages(chapter):
    return [json.loads(text) for _, _, text in examples(chapter)]


class Node:
    """A Python node in virtual time, driven through its adapter. Times are milliseconds after START."""

    def __init__(self, adapter):
        self.adapter = adapter
        self.now = 0
        self.wake = 0
        self.sent = []

    def call(self, op, **fields):
        request = {"id": 1, "op": op, "node": "n", "now": {"wall": START + self.now, "mono": self.now}, **fields}
        print(json.dumps(request), file=self.adapter.stdin, flush=True)
        result = json.loads(self.adapter.stdout.readline())["ok"]
        self.wake = result.get("wake", self.wake)
        for item in result.get("sent", []):
            datagram = bytes.fromhex(item["datagram"])
            self.sent.append(json.loads(datagram if datagram.startswith(b"{") else zlib.decompress(datagram)))
        return result

    def start(self, node_id, seed, at=0):
        self.now = at
        self.call(
            "create", config={"nodeId": node_id, "host": "10.0.0.9", "port": 9100, "randomSeed": 1, "seeds": [seed]}
        )

    def run_until(self, time):
        while self.wake <= time:
            self.now = self.wake
            self.call("tick")
        self.now = time

    def receive(self, message, source=None):
        datagram = json.dumps(message).encode().hex()
        outcome = self.call("datagram", **{"from": source or message["address"]}, datagram=datagram)["outcome"]
        assert outcome == {"verdict": "accepted", "skipped": []}

    def receive_answer(self, message, source=None):
        """Receives the envelope of `message` as the answer to the node's last probe."""
        ping_id = next(sent["data"]["pingId"] for sent in reversed(self.sent) if "pingId" in sent["data"])
        self.receive({**message, "type": "PONG", "data": {"pingId": ping_id}}, source)

    def shows(self, key):
        return self.call("get", key=key)["entry"] is not None


@pytest.fixture
def node():
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "adapter.py"], cwd=ROOT / "python-node", text=True, **pipes) as adapter:
        yield Node(adapter)


@pytest.mark.parametrize("chapter", [16, 17, 18])
def test_examples_are_valid_canonical_and_of_the_stated_size(node, chapter):
    for kind, size, text in examples(chapter):
        decoded = node.call("decode", datagram=text.encode().hex())
        assert (decoded["verdict"], decoded["skipped"], decoded["message"]["type"]) == ("accepted", [], kind)
        assert text == json.dumps(json.loads(text), sort_keys=True, separators=(",", ":"))
        assert len(text) == size


def test_a_member_behind_nat_is_accepted_by_its_ping_id_and_then_by_its_run(node):
    _, answer, broadcast = messages(17)
    node.start("proxy", seed=answer["address"])
    node.receive_answer(answer, source="203.0.113.5:41022")
    node.run_until(1_000)
    node.receive(broadcast, source="203.0.113.5:41023")
    assert node.shows("open")


def test_the_announced_lease_keeps_a_registration_visible_for_15_seconds_after_the_writer_is_dead(node):
    answer, response, _ = messages(18)
    node.start("proxy", seed=answer["address"])
    node.receive_answer(answer)
    node.receive({**answer, "type": "GOSSIP", "data": {"localData": response["data"]["localData"]}})
    node.run_until(20_500)
    assert node.call("state")["members"][answer["address"]]["state"] == "DEAD"
    assert node.shows("web")
    node.run_until(22_000)
    assert not node.shows("web")


def test_a_newcomer_shows_registrations_from_the_cutoff_on_for_the_remaining_time(node):
    _, response, _ = messages(18)
    node.start("newcomer", seed=response["address"], at=22_000)
    node.receive_answer({**response, "leases": {}})
    node.receive(response)
    node.run_until(30_500)
    assert (node.shows("web"), node.shows("old")) == (True, False)
    node.run_until(31_500)
    assert not node.shows("web")


@pytest.mark.parametrize("names_itself", [True, False])
def test_a_newcomer_shows_what_a_restarted_agent_keeps_only_if_the_agent_names_itself(node, names_itself):
    _, _, response = messages(18)
    node.start("newcomer", seed=response["address"], at=22_000)
    node.receive_answer({**response, "lease": 15_000, "leases": {}})
    node.receive(response if names_itself else {**response, "leases": {}})
    assert node.shows("web") == names_itself


def requirement_ids(cell):
    """The ids in a table cell, where `-003` continues the group of the id before it."""
    group = None
    for named, number in re.findall(r"(MGP1-[A-Z]{3})?-(\d{3})\b", cell):
        group = named or group
        yield f"{group}-{number}"


def test_each_overridden_requirement_points_to_the_rule_that_overrides_it():
    table = (ROOT / "spec/README.md").read_text().split("### Overrides")[1]
    chapters = "".join(page.read_text() for page in (ROOT / "spec/v1").glob("*.md"))
    notes = dict(re.findall(r"^- \*\*(MGP1-[A-Z]{3}-\d{3})\*\*.*\n((?:  .*\n)*)", chapters, re.MULTILINE))
    overrides = [
        (earlier, later)
        for laters, earliers in re.findall(r"^\| (.+?) \| (MGP1-.+?) \|", table, re.MULTILINE)
        for earlier in requirement_ids(earliers)
        # A rule without an id is named by a link to its section.
        for later in [*requirement_ids(laters), *re.findall(r"\(v1/(.+?)\)", laters)]
    ]
    assert [(earlier, later) for earlier, later in overrides if later not in notes[earlier]] == []
    assert {earlier for earlier, _ in overrides} == {name for name, note in notes.items() if note}
