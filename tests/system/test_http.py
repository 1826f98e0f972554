"""Tests what `run --http` serves: the OpenAPI description, the metrics, and the page in headless Chromium."""

import http.client
import json
import os
import subprocess
import urllib.parse
import urllib.request

import pytest

from support import NODE, ROOT, built, require
from support.pages import SIZES, Checks, check_looks

TOKEN = "0123456789abcdef" * 4
HOSTILE = "<img src=x onerror=document.title='owned'>"


class Node:
    """A node as a process with an HTTP interface. It is killed at the end of `with`."""

    def __init__(self, program, name, *flags, token=None):
        times = ["--gossip-interval-ms", "200", "--suspect-timeout-ms", "1500", "--failure-timeout-ms", "3000", "--verify-timeout-ms", "500"]
        command = [program, "run", "--id", name, "--log", "error", *times, *flags]
        environment = {**os.environ, "MUMBAI_GOSSIP_HTTP_TOKEN": token} if token else None
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment)
        self.udp, self.http = (self.process.stdout.readline().split()[-1] for _ in range(2))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        self.process.stdout.close()

    def put(self, entries, parameters=""):
        connection = http.client.HTTPConnection(self.http.removeprefix("http://"))
        for key, value in entries.items():
            connection.request("PUT", f"/keys/{urllib.parse.quote(key, safe='')}?{parameters}", json.dumps(value))
            answer = connection.getresponse()
            assert answer.status == 204, answer.read()
            answer.read()
        connection.close()


class Scene:
    """Pages of one browser, and where their pictures go."""

    def __init__(self, browser, checks, screenshots):
        self.browser, self.checks, self.screenshots = browser, checks, screenshots

    def open(self, url, size="wide", colours="light"):
        width, height = SIZES[size]
        context = self.browser.new_context(viewport={"width": width, "height": height}, color_scheme=colours, reduced_motion="reduce")
        page = context.new_page()
        page.on("pageerror", lambda error: self.checks.that(False, f"no error in the page: {error}"))
        page.goto(url)
        return page

    def picture(self, page, name):
        if self.screenshots:
            page.screenshot(path=self.screenshots / f"{name}.png")


def shows(page, selector, text):
    """Waits until an element has this text."""
    page.locator(selector).filter(has_text=text).first.wait_for()


def check_changes(scene, program, node):
    checks = scene.checks
    page = scene.open(node.http)
    shows(page, "#no-keys", "Nobody has written a key yet.")
    shows(page, "#members-count", "1 ALIVE")
    scene.picture(page, "empty")
    with Node(program, "worli", "--seed", node.udp, "--http", "0") as other:
        shows(page, "#members-count", "2 ALIVE")
        other.put({"load": 0.5, "service/api": {"port": 80}, HOSTILE: HOSTILE})
        shows(page, "#keys tr", HOSTILE)
        node.put({"load": 0.75})
        shows(page, "#keys tr", "0.75")
        shows(page, "#keys tr", "changed")
        scene.picture(page, "changed")
        other.put({"brief": 1}, "register&ttl=1")
        shows(page, "#keys tr:has-text('brief')", "deleted")
        checks.that(page.locator("img").count() == 0 and page.title() != "owned", "keys and values are only text")
        refused = page.evaluate("() => { try { document.body.innerHTML = ''; return false; } catch { return true; } }")
        checks.that(refused, "the policy lets no text become HTML")

        page.keyboard.press("Tab")
        page.keyboard.press("Tab")
        page.keyboard.type("service/")
        shows(page, "#keys-count", "1")
        checks.that(page.locator("#keys tr").all_inner_texts()[0].startswith("service/api"), "the keyboard reaches the filter")
        page.reload()
        shows(page, "#keys-count", "1")
        checks.that(page.input_value("#prefix") == "service/", "the address keeps the filter")
        page.fill("#prefix", "")
    shows(page, "#members tr:first-child", "DEAD")
    shows(page, "#news", "worli is DEAD")
    scene.picture(page, "dead")
    page.context.close()


def check_size(scene, node):
    """200 members and 2,000 keys."""
    node.put({f"config/service-{n % 40:02}/{n:04}": {"port": n, "text": "x" * (n % 90)} for n in range(2000)})
    members = [
        {"id": f"worker-{n:03}", "address": f"10.0.{n // 100}.{n % 100}:9100", "state": ["ALIVE", "ALIVE", "SUSPECT", "DEAD"][n % 4 if n < 8 else 0],
         "silence": n / 7, "metadata": {"zone": "abc"[n % 3], "version": "1.4.2"}, "self": n == 0} for n in range(200)
    ]
    for size in SIZES:
        for colours in ("light", "dark"):
            page = scene.open("about:blank", size, colours)
            page.route("**/members", lambda route: route.fulfill(json=members))
            page.goto(node.http)
            shows(page, "#members-count", "196 ALIVE, 2 SUSPECT, 2 DEAD")
            scene.checks.that(page.locator("#keys tr").count() >= 2000, "all keys are listed")
            check_looks(page, scene.checks, f"200 members, {size}, {colours}")
            scene.picture(page, f"large-{size}-{colours}")
            page.context.close()


def check_connection(scene, program):
    """The page says that it has lost its node, and finds it again."""
    with Node(program, "a", "--set", "x=1", "--http", "0") as node:
        page = scene.open(node.http)
        shows(page, "#connection", "Live")
        node.process.terminate()
        shows(page, "#connection", "No connection to the node.")
        check_looks(page, scene.checks, "connection lost")
        scene.picture(page, "lost")
    with Node(program, "a", "--set", "x=2", "--http", node.http):
        shows(page, "#connection", "Live")
        shows(page, "#keys tr", "2")
    page.context.close()


def check_token(scene, program):
    with Node(program, "a", "--set", "x=1", "--http", "0", token=TOKEN) as node:
        page = scene.open(node.http)
        shows(page, "#connection", "needs a token")
        page.keyboard.type("wrong")
        page.keyboard.press("Enter")
        shows(page, "#refused", "The node has another token.")
        check_looks(page, scene.checks, "token")
        scene.picture(page, "token")
        page.keyboard.type(TOKEN)
        page.keyboard.press("Enter")
        shows(page, "#keys tr", "x")
        page.reload()
        shows(page, "#keys tr", "x")
        page.context.close()


@pytest.fixture
def scene(browser, screenshots):
    return Scene(browser, Checks(), screenshots)


def test_the_page_shows_changes_and_large_clusters(scene):
    with Node(built(NODE), "bkc", "--metadata", "office=bkc", "--http", "0") as node:
        check_changes(scene, built(NODE), node)
        check_size(scene, node)
    assert not scene.checks.broken


def test_the_page_shows_each_instance_with_its_state_and_the_reason(scene):
    with Node(built(NODE), "proxy", "--http", "0") as node:
        with Node(built(NODE), "host-2", "--seed", node.udp, "--http", "0", "--lease-ms", "0") as lost:
            lost.put({"api/host-2": "192.0.2.12:8000"}, "register")
            status = {"instance": "192.0.2.11:8000", "failure": f"GET /health: status 503: {HOSTILE}"}
            node.put(
                {"api/host-0": "192.0.2.10:8000", ".status/api/host-1": status, "db/a": "192.0.2.20:5432"}, "register"
            )
            node.put({"db/a": "maintenance"})
            page = scene.open(node.http)
            shows(page, "#services-count", "1 failing, 1 maintenance, 2 passing")
        shows(page, "#services tr:has-text('api/host-2')", "its agent is DEAD")
        shows(page, "#services tr:first-child", HOSTILE)
        scene.checks.that(page.locator("img").count() == 0, "a check's output is only text")
        for size, colors in (("wide", "light"), ("narrow", "dark")):
            page = scene.open(node.http, size, colors)
            shows(page, "#services-count", "1 unreachable")
            check_looks(page, scene.checks, f"services, {size}")
            scene.picture(page, f"services-{size}")
    assert not scene.checks.broken


def test_the_page_reconnects_to_a_restarted_node(scene):
    check_connection(scene, built(NODE))
    assert not scene.checks.broken


def test_the_page_asks_for_the_token(scene):
    check_token(scene, built(NODE))
    assert not scene.checks.broken


def test_responses_match_the_openapi_description(tmp_path, monkeypatch):
    """A stream has no end, so /events is left out."""
    require("schemathesis")
    monkeypatch.setenv("SCHEMATHESIS_HOOKS", "openapi_hooks")
    monkeypatch.setenv("PYTHONPATH", str(ROOT / "tests/system"))
    limits = ["--max-examples", "30", "--generation-deterministic", "--exclude-path", "/events"]
    with Node(built(NODE), "described", "--http", "0") as node:
        subprocess.run(["schemathesis", "run", f"{node.http}/openapi.json", *limits], cwd=tmp_path, check=True)


def test_promtool_accepts_the_metrics():
    require("promtool")
    with Node(built(NODE), "measured", "--set", "api/1=a:1", "--http", "0") as node, urllib.request.urlopen(f"{node.http}/metrics") as response:
        subprocess.run(["promtool", "check", "metrics"], input=response.read(), check=True)
