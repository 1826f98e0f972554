"""Uses the agent as the second release documents it: `register`, `follow`, DNS, `/targets` and the additions to the client commands."""

import json
import re
import signal
import socket
import struct
import sys
import urllib.request

from promises import WORK, Node, Process, contains, expect, free_port, free_tcp_port, promise, run, wait_for
from releases import NEW, RELEASES

HTTP, DNS = free_tcp_port(), free_port()
A, SRV = 1, 33
NXDOMAIN = 3


def client(command, *arguments):
    return [NEW.rust, command, "--http", HTTP, *arguments]


def get(path):
    with urllib.request.urlopen(f"http://127.0.0.1:{HTTP}{path}", timeout=20) as response:
        return json.load(response)


def resolve(name, kind):
    """The response code, the number of answers, and the whole response."""
    question = b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + struct.pack(">BHH", 0, kind, 1)
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.settimeout(20)
        udp.sendto(struct.pack(">6H", 7, 0x100, 1, 0, 0, 0) + question, ("127.0.0.1", DNS))
        response = udp.recv(65_536)
    _, header, _, answers = struct.unpack(">4H", response[:8])
    return header & 15, answers, response


def check_register():
    port = free_tcp_port()
    service = [sys.executable, "-m", "http.server", "--bind", "127.0.0.1", port]
    options = ["--check", f"http://127.0.0.1:{port}/", "--ttl", 15, "--drain", 0]
    with promise("register: the key exists while the service passes its check, and SIGTERM deletes it"):
        with Process(client("register", "web/1", f"127.0.0.1:{port}", *options, "--", *service)) as register:
            wait_for("the service is registered", lambda: get("/keys?prefix=web/") == {"web/1": f"127.0.0.1:{port}"})
            expect(register.stop(), 128 + signal.SIGTERM)
        expect(get("/keys?prefix=web/"), {})

    with promise("register: it exits with the status of the service, or with 2 if the entry is refused"):
        expect(run(client("register", "job/1", "1", "--", "sh", "-c", "exit 7")).returncode, 7)
        expect(run(client("register", "job/1", "x" * 1000, "--drain", 0, "--", "sleep", 30)).returncode, 2)

    with promise("register: SIGHUP, SIGQUIT, SIGUSR1 and SIGUSR2 reach the service"):
        script = 'for s in HUP QUIT USR1 USR2; do trap "echo $s" $s; done; echo ready; for i in $(seq 600); do sleep 0.1; done'
        signal.signal(signal.SIGQUIT, signal.SIG_DFL)
        with Process(client("register", "job/2", "1", "--drain", 0, "--", "sh", "-c", script)) as register:
            expect(register.line(), "ready")
            wait_for("the service is registered", lambda: get("/keys?prefix=job/2"))
            for name in ("HUP", "QUIT", "USR1", "USR2"):
                register.process.send_signal(signal.Signals[f"SIG{name}"])
                expect(register.line(), name)

    with promise("a second --http is used when the first agent is down"):
        result = run([NEW.rust, "get", "--http", free_tcp_port(), "--http", HTTP, "api/a"])
        expect((result.returncode, result.stdout), (0, '"127.0.0.1:8001"\n'))


def rendered(template, name):
    """What `follow` writes for a template. `--exec` tells when the file is there."""
    source, output, done = (WORK / f"{name}.{suffix}" for suffix in ("template", "output", "done"))
    source.write_text(template)
    with Process(client("follow", "api/", "--template", source, "--output", output, "--exec", f"touch '{done}'")) as follow:
        wait_for(lambda: f"follow runs its command: {follow.log()}", done.exists)
    return output.read_text()


def check_follow():
    with promise("follow: a template gets `prefix`, `addresses`, and `entries` with `key`, `name`, `value` and `address`"):
        entry = "{{ it.key }} {{ it.name }} {{ it.value | tojson }} {% if it.address %}{{ it.address }}{% endif %};"
        text = rendered("{{ prefix }} {{ addresses | join(',') }};{% for it in entries %}" + entry + "{% endfor %}", "variables")
        contains(text, "api/ 127.0.0.1:8001,127.0.0.2:8002;", 'api/a a "127.0.0.1:8001" 127.0.0.1:8001;', "} 127.0.0.2:8002;", "api/c c 5 ;")

    for release in RELEASES[1:]:
        for name in ("nginx.conf", "haproxy.cfg", "prometheus.json"):
            with promise(f"follow: the template {name} of {release.name} lists every service"):
                contains(rendered(release.read(f"deploy/follow/{name}"), f"{release.name}-{name}"), "127.0.0.1:8001", "127.0.0.2:8002")


def check_lookups():
    with promise("DNS: api.gossip has A and SRV records, a.api.gossip is one instance, and other names do not exist"):
        code, count, response = resolve("api.gossip", A)
        expect((code, count), (0, 2))
        contains(response, bytes([0, 4, 127, 0, 0, 1]), bytes([0, 4, 127, 0, 0, 2]))
        code, count, response = resolve("api.gossip", SRV)
        expect((code, count), (0, 2))
        contains(response, struct.pack(">H", 8001), struct.pack(">H", 8002))
        expect([resolve("a.api.gossip", A)[:2], resolve("nothing.gossip", A)[:2]], [(0, 1), (NXDOMAIN, 0)])

    with promise("GET /targets lists services with their key and fields as labels"):
        groups = {group["targets"][0]: group["labels"] for group in get("/targets?prefix=api/")}
        expect(sorted(groups), ["127.0.0.1:8001", "127.0.0.2:8002"])
        labels = groups["127.0.0.2:8002"]
        expect((labels["__meta_mumbai_gossip_key"], labels["__meta_mumbai_gossip_zone"]), ("api/b", "west"))

    with promise("GET /events starts with the node's uptime"), urllib.request.urlopen(f"http://127.0.0.1:{HTTP}/events", timeout=20) as events:
        assert re.fullmatch(rb": uptime \d+\n", events.readline())


def check_commands():
    with promise("get and delete: --missing-status"):
        results = [run(client(command, "absent", "--missing-status", 3)) for command in ("get", "delete")]
        expect([(result.returncode, result.stderr) for result in results], [(3, ""), (3, "")])

    with promise("token prints a token without a newline"):
        assert re.fullmatch(r"[0-9a-f]{64}", run([NEW.rust, "token"]).stdout)


entries = ["api/a=127.0.0.1:8001", 'api/b={"host":"127.0.0.2","port":8002,"zone":"west"}', "api/c=5"]
with Node("rust", "--http", HTTP, "--dns", DNS, *(part for entry in entries for part in ("--set", entry))) as agent:
    agent.line()
    wait_for("the agent has its entries", lambda: len(get("/keys")) == len(entries))
    check_lookups()
    check_register()
    check_follow()
    check_commands()
