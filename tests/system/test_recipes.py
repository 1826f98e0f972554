"""Runs the recipes of docs/service-recipes.md, and stops each service while it answers slow requests.

An agent on loopback lists the services. No request to a service may fail, even just after it has left the list.
"""

from __future__ import annotations

import re
import shlex
import shutil
import subprocess
import time
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pytest

from support import PATIENCE, ROOT, free_port, get, require, wait_until
from support.site import Site

SERVICES = Path(__file__).with_name("services")
LIBRARY = "gunicorn with the library"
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


def start_with_library(site: Site) -> str:
    """Runs gunicorn with the hooks that the page shows. Returns its address."""
    section = (ROOT / "docs/service-recipes.md").read_text().split("\n## A node in each worker\n")[1]
    hooks = section.split("```python\n")[1].split("```")[0]
    address = f"127.0.0.1:{free_port()}"
    seed = f'"127.0.0.1", {site.agents[0][0]}'
    used = {"192.0.2.10:8000": address, "192.0.2.10": "127.0.0.1", '"gossip.example.org", 9100': seed}
    for shown, value in used.items():
        hooks = hooks.replace(shown, value)
    (site.directory / "hooks.py").write_text(hooks)
    command = re.findall(r"`(gunicorn .+?)`", section)[0].replace("0.0.0.0:8000", address)
    site.start(LIBRARY, "env", f"PYTHONPATH={ROOT / 'python-node'}", *shlex.split(command))
    wait_until("both workers are registered", lambda: list(site.keys(0).values()).count(address) == 2)
    return address


def test_services_started_by_the_recipes_stop_without_failing_a_request(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    require("mvn", "go", "node", "gunicorn", "uvicorn")
    # Spring Boot would listen on all addresses, and gunicorn would write into the home directory.
    monkeypatch.setenv("SERVER_ADDRESS", "127.0.0.1")
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(site.directory))
    commands = recipes()
    assert commands, "docs/service-recipes.md has a table of recipes"
    site.start_agent(0)
    build(site.directory)
    wait_until("the agent is ready", lambda: site.keys(0) == {})
    keys = {f"api/{name.replace(' ', '-')}": name for name in commands}
    for key, name in keys.items():
        start(site, name, commands[name], key)
    wait_until("all services are registered", lambda: site.keys(0).keys() == keys.keys(), 3 * PATIENCE)

    known = {keys[key]: address for key, address in site.keys(0).items()}
    known[LIBRARY] = start_with_library(site)
    requests: dict[str, list[Future[str]]] = {name: [] for name in known}
    with ThreadPoolExecutor(100) as pool:

        def call() -> bool:
            """Sends a request to each service until it is not listed. Returns whether none is."""
            listed = site.keys(0).values()
            for name, address in list(known.items()):
                requests[name].append(pool.submit(get, f"http://{address}/slow"))
                if address not in listed:
                    del known[name]
            time.sleep(PAUSE)
            return not known

        wait_until("the requests are sent", lambda: call() or min(map(len, requests.values())) >= REQUESTS)
        for name in requests:
            site.processes[name].terminate()
        wait_until("no service is listed", call)
    for name in requests:
        site.processes[name].wait(PATIENCE)
    failures = [(name, error) for name, sent in requests.items() for request in sent if (error := request.exception())]
    assert not failures
