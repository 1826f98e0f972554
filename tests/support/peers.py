"""Nodes of any language and version that a test can tell what to write and ask what they know."""

import http.client
import json
import select
import subprocess
from abc import ABC, abstractmethod
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any, cast
from urllib.parse import quote

from support import PATIENCE, ROOT, free_port, wait_until
from support.releases import PREVIOUS, Version

EMBEDDERS = ROOT / "tests/compatibility/embedders"
# With these timeouts, a member becomes DEAD during a test only if it leaves.
PATIENT = ["--suspect-timeout-ms=60000", "--failure-timeout-ms=90000"]


@dataclass(frozen=True)
class Settings:
    """The optional settings of a peer."""

    seed: str | None = None
    cluster: str | None = None
    key_file: Path | None = None
    state_dir: Path | None = None


class Peer(ABC):
    """A node process. Its log goes to the test's standard error."""

    def __init__(self, node_id: str, port: int, command: list[str]) -> None:
        self.id = node_id
        self.port = port
        self.address = f"127.0.0.1:{port}"
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)

    def read_line(self) -> bytes:
        output = cast(IO[bytes], self.process.stdout)
        line = b""
        while not line.endswith(b"\n"):
            more = select.select([output], [], [], 2 * PATIENCE)[0] and output.read(65_536)
            if not more:
                raise AssertionError(f"{self.id} did not respond; its exit status is {self.process.poll()}")
            line += more
        return line

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()

    @abstractmethod
    def set(self, key: str, value: str) -> None: ...

    @abstractmethod
    def load(self, prefix: str, count: int) -> None:
        """Writes the numbers below `count`, each under the prefix followed by the number."""

    @abstractmethod
    def register(self, key: str, value: str) -> None: ...

    @abstractmethod
    def delete(self, key: str) -> None: ...

    @abstractmethod
    def entries(self) -> dict[str, Any]: ...

    @abstractmethod
    def is_ready(self) -> bool: ...

    @abstractmethod
    def members(self) -> dict[str, str]:
        """Returns the states of the other members by id."""

    @abstractmethod
    def leave(self) -> None: ...


class LibraryPeer(Peer):
    """A Java or Python node inside an embedder, which obeys lines on its standard input."""

    def __init__(self, embedder: list[str], node_id: str, port: int, settings: Settings) -> None:
        options = [str(value or "-") for value in vars(settings).values()]
        super().__init__(node_id, port, [*embedder, node_id, str(port), *options])

    def tell(self, *words: object) -> object:
        cast(IO[bytes], self.process.stdin).write("\t".join(map(str, words)).encode() + b"\n")
        return json.loads(self.read_line())

    def set(self, key: str, value: str) -> None:
        self.tell("set", key, value)

    def load(self, prefix: str, count: int) -> None:
        self.tell("load", prefix, count)

    def register(self, key: str, value: str) -> None:
        self.tell("register", key, value)

    def delete(self, key: str) -> None:
        self.tell("delete", key)

    def entries(self) -> dict[str, Any]:
        return cast(dict[str, Any], self.tell("entries"))

    def is_ready(self) -> bool:
        return self.tell("ready") is True

    def members(self) -> dict[str, str]:
        return cast(dict[str, str], self.tell("members"))

    def leave(self) -> None:
        self.tell("stop")


class AgentPeer(Peer):
    """A Rust node, used through its HTTP API."""

    def __init__(self, binary: Path, node_id: str, port: int, settings: Settings) -> None:
        self.http_port = free_port()
        options = [f"--{name.replace('_', '-')}={value}" for name, value in vars(settings).items() if value]
        flags = [f"--id={node_id}", f"--port={port}", f"--http={self.http_port}", *PATIENT, *options]
        super().__init__(node_id, port, [str(binary), "run", *flags])

    def request(self, method: str, path: str, body: str | None = None) -> object:
        connection = http.client.HTTPConnection("127.0.0.1", self.http_port, timeout=PATIENCE)
        try:
            connection.request(method, path, body)
            response = connection.getresponse()
            text = response.read()
        finally:
            connection.close()
        if response.status >= http.HTTPStatus.BAD_REQUEST:
            raise ValueError(f"{method} {path} on {self.id}: {response.status} {text!r}")
        return json.loads(text) if text else None

    def set(self, key: str, value: object) -> None:
        self.request("PUT", f"/keys/{quote(key)}", json.dumps(value))

    def load(self, prefix: str, count: int) -> None:
        for number in range(count):
            self.set(f"{prefix}{number}", number)

    def register(self, key: str, value: str) -> None:
        self.request("PUT", f"/keys/{quote(key)}?register", json.dumps(value))

    def delete(self, key: str) -> None:
        self.request("DELETE", f"/keys/{quote(key)}")

    def entries(self) -> dict[str, Any]:
        return cast(dict[str, Any], self.request("GET", "/keys"))

    def is_ready(self) -> bool:
        try:
            return self.request("GET", "/ready") == "ready"
        except ValueError:
            return False

    def members(self) -> dict[str, str]:
        members = cast(list[dict[str, Any]], self.request("GET", "/members"))
        return {member["id"]: member["state"] for member in members if not member["self"]}

    def leave(self) -> None:
        self.process.terminate()
        self.process.wait(PATIENCE)


def compile_java_embedder(classes: Path) -> Path:
    """Compiles the embedder against the previous release, like a user's program that is never compiled again."""
    source = EMBEDDERS / "Embedder.java"
    subprocess.run(["javac", "-proc:none", "-cp", PREVIOUS.jar, "-d", classes, source], check=True)
    return classes


class Peers(ExitStack):
    """Starts peers, and kills them at the end of a `with` block."""

    def __init__(self, java_embedder: Path) -> None:
        super().__init__()
        self.java_embedder = java_embedder

    def start(
        self, language: str, version: Version, node_id: str = "", settings: Settings | None = None, port: int = 0
    ) -> Peer:
        """Returns a running node. Its default id is the version and the language, such as `checkout-java`."""
        node_id, settings = node_id or f"{version}-{language}", settings or Settings()
        port = port or free_port()
        if language == "rust":
            agent = AgentPeer(version.node, node_id, port, settings)
            self.callback(agent.close)
            wait_until(f"{node_id} serves HTTP", lambda: agent.request("GET", "/health"))
            return agent
        if language == "java":
            embedder = [*version.jvm(self.java_embedder), "Embedder"]
        else:
            embedder = [*version.python(), str(EMBEDDERS / "embedder.py")]
        peer = LibraryPeer(embedder, node_id, port, settings)
        self.callback(peer.close)
        peer.read_line()
        return peer
