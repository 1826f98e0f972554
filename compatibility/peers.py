"""Nodes of all languages and releases that a check can tell what to write, and ask what they know."""

from __future__ import annotations

import http.client
import json
from functools import cache
from pathlib import Path
from typing import Any
from urllib.parse import quote

from promises import HERE, WORK, Process, command, free_port, free_tcp_port, run
from releases import FIRST, Release

# Only a leave message makes a member DEAD so soon that a check sees it.
PATIENT = ["--suspect-timeout-ms", 60_000, "--failure-timeout-ms", 90_000]


@cache
def compile_driver() -> Path:
    """Always with the first release: this is a program of a user."""
    classes = WORK / "driver"
    result = run(["javac", "-proc:none", "-cp", FIRST.jar, "-d", classes, HERE / "wire/Driver.java"])
    assert result.returncode == 0, result.stderr
    return classes


class DrivenPeer(Process):
    """A Java or Python node, by its library."""

    def __init__(self, language: str, release: Release, id: str, seed: str, cluster: str, keys: object, state_dir: object) -> None:
        self.id, port = id, free_port()
        self.address = f"127.0.0.1:{port}"
        program: list[object] = [*command("python")[:1], HERE / "wire/driver.py"]
        if language == "java":
            program = ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{compile_driver()}:{release.jar}", "Driver"]
        super().__init__([*program, id, port, seed, cluster, keys, state_dir], release)
        self.line()

    def tell(self, *words: object) -> Any:
        assert self.process.stdin
        self.process.stdin.write("\t".join(map(str, words)) + "\n")
        self.process.stdin.flush()
        return json.loads(self.line())

    def set(self, key: str, text: str) -> None:
        self.tell("set", key, text)

    def load(self, prefix: str, count: int) -> None:
        self.tell("load", prefix, count)

    def register(self, key: str, text: str) -> None:
        self.tell("register", key, text)

    def delete(self, key: str) -> None:
        self.tell("delete", key)

    def entries(self) -> dict[str, Any]:
        found: dict[str, Any] = self.tell("entries")
        return found

    def members(self) -> dict[str, str]:
        """The states of the other members by id."""
        found: dict[str, str] = self.tell("members")
        return found

    def leave(self) -> None:
        self.tell("stop")


class RustPeer(Process):
    """A Rust node, by HTTP."""

    def __init__(self, release: Release, id: str, seed: str, cluster: str, keys: object, state_dir: object) -> None:
        self.id, port, http_port = id, free_port(), free_tcp_port()
        self.address = f"127.0.0.1:{port}"
        options = {"--seed": seed, "--cluster": cluster, "--key-file": keys, "--state-dir": state_dir}
        flags = [part for name, value in options.items() if value != "-" for part in (name, value)]
        super().__init__([release.rust, "run", "--id", id, "--port", port, "--http", http_port, *PATIENT, *flags], release)
        # One for each port.
        self.line(), self.line()
        self.connection = http.client.HTTPConnection("127.0.0.1", http_port, timeout=20)

    def ask(self, method: str, path: str, body: str | None = None) -> Any:
        self.connection.request(method, path, body)
        answer = self.connection.getresponse()
        text = answer.read()
        assert answer.status < 300, text
        return json.loads(text) if text else None

    def set(self, key: str, text: str) -> None:
        self.ask("PUT", f"/keys/{quote(key)}", json.dumps(text))

    def load(self, prefix: str, count: int) -> None:
        for number in range(count):
            self.ask("PUT", f"/keys/{prefix}{number}", str(number))

    def register(self, key: str, text: str) -> None:
        self.ask("PUT", f"/keys/{quote(key)}?register", json.dumps(text))

    def delete(self, key: str) -> None:
        self.ask("DELETE", f"/keys/{quote(key)}")

    def entries(self) -> dict[str, Any]:
        found: dict[str, Any] = self.ask("GET", "/keys")
        return found

    def members(self) -> dict[str, str]:
        return {member["id"]: member["state"] for member in self.ask("GET", "/members") if not member["self"]}

    def leave(self) -> None:
        self.stop()


def peer(
    language: str, release: Release, id: str = "", seed: str = "-", cluster: str = "-", keys: object = "-", state_dir: object = "-"
) -> DrivenPeer | RustPeer:
    """A node with an id such as `new-java`. `-` is for no value."""
    id = id or f"{release.name}-{language}"
    if language == "rust":
        return RustPeer(release, id, seed, cluster, keys, state_dir)
    return DrivenPeer(language, release, id, seed, cluster, keys, state_dir)
