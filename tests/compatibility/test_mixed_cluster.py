"""The checkout's nodes and commands work with those of the previous release."""

import itertools

import pytest

from support import LANGUAGES, run, wait_until
from support.peers import Settings
from support.releases import CHECKOUT, PREVIOUS

ENTRIES = 3_000


def rotated(items):
    return [*items[1:], items[0]]


def eventually_everywhere(nodes, what, condition):
    for node in nodes:
        wait_until(f"{node.id} {what}", lambda node=node: condition(node))


@pytest.mark.parametrize(
    ("first", "second", "key"),
    [
        pytest.param(PREVIOUS, CHECKOUT, "1f" * 32, id="encrypted upgrade"),
        pytest.param(CHECKOUT, PREVIOUS, "", id="plaintext downgrade"),
    ],
)
def test_nodes_of_both_versions_form_one_cluster(first, second, key, peers, tmp_path):
    key_file = tmp_path / "cluster.key" if key else None
    if key_file:
        key_file.write_text(key)
    founder = peers.start("rust", first, settings=Settings(key_file=key_file))
    earlier = [founder]
    earlier += [peers.start(it, first, settings=Settings(founder.address, key_file=key_file)) for it in LANGUAGES[1:]]
    founder.load("load/", ENTRIES)
    # Each newcomer joins through a node in another language.
    later = [
        peers.start(language, second, settings=Settings(seed.address, key_file=key_file))
        for language, seed in zip(LANGUAGES, rotated(earlier), strict=True)
    ]
    nodes = earlier + later
    ids = {node.id for node in nodes}
    eventually_everywhere(nodes, "lists all peers", lambda it: it.members() == dict.fromkeys(ids - {it.id}, "ALIVE"))
    loaded = {f"load/{number}": number for number in range(ENTRIES)}
    eventually_everywhere(nodes, "has the loaded entries", lambda it: it.entries() == loaded)

    for node in nodes:
        node.set(f"set/{node.id}", "größer")
        node.register(f"service/{node.id}", "127.0.0.1:8080")
    services = {f"service/{it}": "127.0.0.1:8080" for it in ids}
    written = {f"set/{it}": "größer" for it in ids}
    eventually_everywhere(nodes, "has every write", lambda it: it.entries() == loaded | services | written)

    for node, writer in zip(nodes, rotated(nodes), strict=True):
        node.delete(f"set/{writer.id}")
    eventually_everywhere(nodes, "has every deletion", lambda it: it.entries() == loaded | services)

    for leaver in (earlier[1], later[2]):
        leaver.leave()
        nodes.remove(leaver)
        eventually_everywhere(nodes, f"marks {leaver.id} DEAD", lambda it, gone=leaver.id: it.members()[gone] == "DEAD")
        assert not [node.id for node in nodes if f"service/{leaver.id}" in node.entries()]


@pytest.mark.parametrize("keeps_state", [True, False], ids=["with state directories", "without state"])
def test_a_rolling_upgrade_and_a_rollback_lose_no_key(keeps_state, peers, tmp_path):
    nodes = {}
    expected = {f"load/{number}": number for number in range(ENTRIES)}

    def has_expected_keys(node):
        return node.entries() == expected

    def start(language, version, seed, port=0):
        settings = Settings(seed, state_dir=tmp_path / language if keeps_state else None)
        nodes[language] = peers.start(language, version, language, settings, port)
        wait_until(f"the {version} {language} node is ready", nodes[language].is_ready)

    start("rust", PREVIOUS, seed=None)
    nodes["rust"].load("load/", ENTRIES)
    for language in ("java", "python"):
        start(language, PREVIOUS, nodes["rust"].address)

    steps = itertools.product((CHECKOUT, PREVIOUS), zip(LANGUAGES, rotated(LANGUAGES), strict=True))
    for step, (version, (language, seed_language)) in enumerate(steps):
        old = nodes.pop(language)
        old.set(f"before-stop/{step}", language)
        old.leave()
        old.close()

        seed = nodes[seed_language]
        seed.set(f"while-down/{step}", language)
        seed.delete(f"load/{step}")
        expected |= {f"before-stop/{step}": language, f"while-down/{step}": language}
        del expected[f"load/{step}"]
        eventually_everywhere(nodes.values(), "has every write", has_expected_keys)

        start(language, version, seed.address, old.port)
        for node in nodes.values():
            assert node.is_ready(), f"{node.id} after step {step}"
            assert node.entries() == expected, f"{node.id} after step {step}"


@pytest.mark.parametrize(("client", "server"), [(PREVIOUS, CHECKOUT), (CHECKOUT, PREVIOUS)], ids=str)
def test_register_and_follow_use_an_agent_of_the_other_version(client, server, peers, site):
    agent = peers.start("rust", server)
    http = f"--http={agent.http_port}"
    service = ["--drain=0", "--check-command=true", "--", "sleep", "600"]
    site.start("register", str(client.node), "register", "api/a", "127.0.0.1:8001", http, *service)
    wait_until("the service is registered", lambda: agent.entries() == {"api/a": "127.0.0.1:8001"})

    template, output = client.source / "deploy/follow/nginx.conf", site.directory / "api.conf"
    run(client.node, "follow", "api/", http, f"--template={template}", f"--output={output}", "--once")
    assert "127.0.0.1:8001" in output.read_text()

    site.stop("register")
    assert agent.entries() == {}
