"""The checkout's agent gives scripts and monitoring systems the same output as the last release's agent.

The released tests that cover this output also compare messages for people, so some of them cannot run.
"""

import json
import re
import subprocess
import urllib.error
import urllib.request

import pytest

from support import LANGUAGES, PATIENCE, get, run
from support.releases import CHECKOUT, LAST

# Each release has passed this comparison with the release before it.
pytestmark = pytest.mark.parametrize("release", [LAST], ids=str)


@pytest.fixture
def outputs(release, peers):
    """Calls a function with a released agent and with the checkout's, and returns both results."""
    return lambda use: [use(version, peers.start("rust", version, "agent")) for version in (release, CHECKOUT)]


def url(agent, path):
    return f"http://127.0.0.1:{agent.http_port}{path}"


def test_metrics_keep_their_names_types_and_labels(outputs):
    def series(_version, agent):
        text = get(url(agent, "/metrics"))
        samples = re.findall(r"^(\w+)(?:\{(\w+)=.*\})? ", text, re.MULTILINE)
        return {*re.findall(r"^# TYPE .*", text, re.MULTILINE), *samples}

    released, current = outputs(series)
    assert ("mumbai_gossip_members", "state") in released
    assert released - current == set()


def test_prometheus_targets_keep_their_labels(outputs):
    def labels(_version, agent):
        agent.set("api/a", {"host": "127.0.0.2", "port": 8002, "zone": "west"})
        [group] = agent.request("GET", "/targets?prefix=api/")
        return {*group["targets"], *group["labels"].items()}

    released, current = outputs(labels)
    assert ("__meta_mumbai_gossip_zone", "west") in released
    assert released - current == set()


def test_refused_requests_keep_their_statuses_and_reasons(outputs):
    requests = [
        ("PUT", "/keys/k", b"hello", {}),
        ("PUT", "/keys/k", json.dumps("x" * 700).encode(), {}),
        ("PUT", "/keys/" + "k" * 257, b"1", {}),
        ("PUT", "/keys/k", b"[" * 40 + b"]" * 40, {}),
        ("PUT", "/keys/k?ttl=0", b"1", {}),
        ("GET", "/keys/unknown", None, {}),
        ("DELETE", "/keys/unknown", None, {}),
        ("POST", "/members", b"1", {}),
        ("GET", "/members", None, {"Host": "other.example"}),
    ]

    def refusal(agent, method, path, body, headers):
        with pytest.raises(urllib.error.HTTPError) as refused:
            urllib.request.urlopen(urllib.request.Request(url(agent, path), body, headers, method=method), None, 20)
        return refused.value.code, json.load(refused.value).get("reason")

    released, current = outputs(lambda _version, agent: [refusal(agent, *request) for request in requests])
    assert current == released


def test_client_commands_keep_their_output_and_exit_statuses(outputs):
    commands = [
        ["set", "a/json", '{"x": 1}'], ["set", "a/text", "hello"], ["get", "a/json"], ["get", "a/text"],
        ["get", "--prefix", "a/"], ["get"], ["delete", "a/text"], ["delete", "a/text"], ["get", "a/text"],
    ]  # fmt: skip

    def session(version, agent):
        http = f"--http={agent.http_port}"
        command = ["timeout", str(PATIENCE), version.node, "watch", "a/", http]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as watch:
            snapshot = json.loads(watch.stdout.readline())
            results = [run(version.node, *words, http, status=None) for words in commands]
            changes = [json.loads(watch.stdout.readline()) for _ in range(3)]
            watch.terminate()
        changes = [[change.get(field) for field in ("key", "before", "after")] for change in changes]
        return snapshot["entries"], changes, [(result.returncode, result.stdout) for result in results]

    released, current = outputs(session)
    assert current == released


@pytest.mark.parametrize("language", LANGUAGES)
def test_decode_keeps_its_output(release, language):
    ping = {"protocolVersion": 1, "type": "PING", "senderId": "p", "address": "127.0.0.1:1", "updated": 7}
    ping |= {"timestamp": 8, "data": {"pingId": "x"}}
    lines = f"{json.dumps(ping).encode().hex()}\n7b7d\n\n"

    def decoded(version):
        command = [*version.command(language), "decode"]
        output = subprocess.run(command, input=lines, capture_output=True, text=True, timeout=120, check=True).stdout
        return [json.loads(line) for line in output.splitlines()]

    released = decoded(release)
    assert [result["verdict"] for result in released] == ["accepted", "rejected", "rejected"]
    assert decoded(CHECKOUT) == released
