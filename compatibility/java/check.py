"""Compiles a client with the new Java library, and runs one that was compiled with the first release."""

import re
import zipfile

from promises import HERE, WORK, broken, contains, held, promise, run
from releases import FIRST, NEW, ROOT

CLIENT = HERE / "java" / "Client.java"


def method_at(line):
    """The promise around a line of the client."""
    names = re.findall(r"^    (?:void|private static \S+(?: \S+)?) (\w+)\(", "\n".join(CLIENT.read_text().splitlines()[:line]), re.M)
    return (names[-1] if names else "the imports of a client").replace("_", " ")


def compile_client(release):
    """The folder with the class files; None after errors of the compiler."""
    classes = WORK / f"classes-{'new' if release == NEW else 'old'}"
    result = run(["javac", "-proc:none", "-Xmaxerrs", "1000", "-cp", release.jar, "-d", classes, CLIENT])
    if result.returncode == 0:
        return classes
    for line, error, symbol in re.findall(r"Client\.java:(\d+): error: (.*)\n.*\n *\^(?:\n  symbol: +(.*))?", result.stderr):
        broken(f"source: {method_at(int(line))}", f"{error} {symbol} (Client.java:{line})")
    return None


def run_client(classes, kind):
    """Runs compiled classes with the new library."""
    result = run(["java", "-XX:TieredStopAtLevel=1", f"-Djava.io.tmpdir={WORK}", "-cp", f"{classes}:{NEW.jar}", "Client"], seconds=110)
    lines = re.findall(r"^(\w+) (held|BROKEN (.*))$", result.stdout, re.M)
    if result.returncode or not lines:
        broken(f"{kind}: the client runs to its end", result.stderr[-300:])
    for name, verdict, why in lines:
        text = f"{kind}: {name.replace('_', ' ')}"
        held(text) if verdict == "held" else broken(text, why)


compiled = compile_client(NEW)
if compiled:
    run_client(compiled, "source")
run_client(compile_client(FIRST), "compiled before")

with promise("the Maven coordinates are io.github.mumbai-gossip:mumbai-gossip"):
    pom = re.sub(r"\s+", "", (ROOT / "java-node/pom.xml").read_text())
    contains(pom, "<groupId>io.github.mumbai-gossip</groupId><artifactId>mumbai-gossip</artifactId>")

with promise("the module mumbai.gossip exports its two packages"):
    source = next((ROOT / "java-node/src/main/java").glob("module-info.java")).read_text()
    contains(source, "module mumbai.gossip {", "exports mumbai.gossip;", "exports mumbai.gossip.config;")

with promise("the library runs on JDK 17"), zipfile.ZipFile(NEW.jar) as jar:
    major = int.from_bytes(jar.read("mumbai/gossip/MumbaiGossipProtocol.class")[6:8], "big")
    assert major <= 61, f"its class files have the version {major}"
