"""Runs the recipes of docs/service-recipes.md, and stops each service while it answers slow requests.

An agent on loopback lists the services. No request to a service may fail, even just after it has left the list.
"""

import re
import shlex
import shutil
import signal
import subprocess
import time
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from urllib.request import urlopen

import pytest

from support import PATIENCE, ROOT, free_port, require, wait_until
from support.site import Site

SERVICES = Path(__file__).with_name("services")
PAUSE = 0.25
"""Seconds between two requests to a service."""
REQUESTS = 8
"""So many, and the services are told to stop. Each takes longer than `register` then waits."""


def recipes() -> dict[str, str]:
    """The whole command for each framework, as the page shows it."""
    page = (ROOT / "docs/service-recipes.md").read_text()
    section = page.split("\n## With `register`\n")[1].split("\n## ")[0]
    register = section.split("```\n")[1].strip()
    rows = re.findall(r"^\| ([^|`]+) \| `([^`]+)` \|(.*)\|$", section, re.MULTILINE)
    for name, _, note in rows:
        for code, file in re.findall(r"\[`(.+?)`\]\(\.\./(.+?)\)", note):
            if code not in (ROOT / file).read_text():
                raise AssertionError(f"docs/service-recipes.md shows `{code}` for {name}, and {file} lacks it")
    return {name: register.replace("COMMAND", command) for name, command, _ in rows}


def build(directory: Path) -> None:
    """Puts the programs of the recipes into their working directory."""
    for source in SERVICES.glob("*.*"):
        shutil.copy(source, directory)
    subprocess.run(["go", "build", "-o", "service", "service.go"], cwd=directory, check=True)
    subprocess.run(["mvn", "-q", "-B", "-f", SERVICES / "spring/pom.xml", "package"], check=True)
    shutil.copy(ROOT / "target/spring/service.jar", directory)


def start(site: Site, name: str, recipe: str, key: str) -> None:
    port = str(free_port())
    used = {"api/host-0": key, "192.0.2.10": "127.0.0.1", "0.0.0.0": "127.0.0.1", "8000": port}
    for shown, value in used.items():
        recipe = recipe.replace(shown, value)
    _, *arguments = shlex.split(recipe)
    at = arguments.index("--")
    site.start(name, site.node, *arguments[:at], f"--http={site.agents[0][1]}", *arguments[at:])


def assert_no_request_fails(site: Site, services: dict[str, dict[str, str]], how: signal.Signals) -> None:
    """Signals each process, which is given with its entries, while it has open requests."""
    called = dict(services)
    requests: dict[str, list[Future[bytes]]] = {name: [] for name in services}

    def get_slowly(address: str) -> bytes:
        with urlopen(f"http://{address}/slow", timeout=PATIENCE) as response:
            return bytes(response.read())

    with ThreadPoolExecutor(100) as pool:

        def call() -> bool:
            """Sends a request to each service until its entries are not listed. Returns whether none is."""
            listed = site.keys(0)
            for name, entries in list(called.items()):
                [address] = set(entries.values())
                requests[name].append(pool.submit(get_slowly, address))
                if listed.keys().isdisjoint(entries):
                    del called[name]
            time.sleep(PAUSE)
            return not called

        wait_until("the requests are sent", lambda: call() or min(map(len, requests.values())) >= REQUESTS)
        for name in services:
            site.processes[name].send_signal(how)
        wait_until("no service is listed", call)
    failures = [(name, error) for name, sent in requests.items() for request in sent if (error := request.exception())]
    assert not failures


def test_services_started_by_the_recipes_stop_without_failing_a_request(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    require("mvn", "go", "node", "gunicorn", "uvicorn")
    # Spring Boot would listen on all addresses, and gunicorn would write into the home directory.
    monkeypatch.setenv("SERVER_ADDRESS", "127.0.0.1")
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(site.directory))
    commands = recipes()
    assert commands, "docs/service-recipes.md has a table of recipes"
    for agent in (0, 1):
        site.start_agent(agent)
    build(site.directory)
    wait_until("the agent is ready", lambda: site.keys(0) == {})
    keys = {f"api/{name.replace(' ', '-')}": name for name in commands}
    for key, name in keys.items():
        start(site, name, commands[name], key)
    wait_until("all services are registered", lambda: site.keys(0).keys() == keys.keys(), 3 * PATIENCE)
    assert_no_request_fails(site, {keys[key]: {key: it} for key, it in site.keys(0).items()}, signal.SIGTERM)
    for name in commands:
        site.processes[name].wait(PATIENCE)


@pytest.mark.parametrize("worker", ["--threads 8", "--worker-class gevent"])
@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGHUP], ids=["stop", "reload"])
def test_gunicorn_workers_with_a_node_stop_without_failing_a_request(
    site: Site, worker: str, how: signal.Signals
) -> None:
    require("gunicorn")
    key_file = site.directory / "cluster.key"
    key_file.touch(0o600)
    key_file.write_bytes(subprocess.check_output([site.node, "keygen"]))
    for agent in (0, 1):
        site.start_agent(agent, f"--key-file={key_file}")
    section = (ROOT / "docs/service-recipes.md").read_text().split("\n## A node in each worker\n")[1]
    address, seed = f"127.0.0.1:{free_port()}", f'"127.0.0.1", {site.agents[0][0]}'
    used = {"0.0.0.0": "192.0.2.10", "192.0.2.10:8000": address, "192.0.2.10": "127.0.0.1", "--threads 8": worker}
    for shown, value in {**used, '"gossip.example.org", 9100': seed}.items():
        section = section.replace(shown, value)
    (site.directory / "hooks.py").write_text(section.split("```python\n")[1].split("```")[0])
    shutil.copy(SERVICES / "wsgi.py", site.directory)
    command = shlex.split(re.findall(r"`(gunicorn .+?)`", section)[0])
    site.start("gunicorn", "env", f"PYTHONPATH={ROOT / 'python-node'}", f"XDG_RUNTIME_DIR={site.directory}", *command)
    wait_until("both workers are registered", lambda: len(site.keys(0)) == 2)
    assert_no_request_fails(site, {"gunicorn": site.keys(0)}, how)
    if how == signal.SIGHUP:
        wait_until("two new workers are registered", lambda: len(site.keys(0)) == 2)
        site.processes["gunicorn"].terminate()
    assert site.processes["gunicorn"].wait(PATIENCE) == 0
    assert "Traceback" not in (site.directory / "gunicorn.log").read_text()
