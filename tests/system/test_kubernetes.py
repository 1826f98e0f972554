"""Runs nodes as pods of a headless service: dnsmasq gives their changing addresses for one name.

Each pod is one node with an address of its own, and those of the manifest have a network of their own. All processes live in
namespaces.
"""

import http.client
import itertools
import json
import os
import pathlib
import re
import secrets
import shutil
import signal
import subprocess
import tempfile
import threading
import time

import pytest
import yaml

from support import ROOT, node_commands, require, require_root
from support.backups import back_up, paste, recipes, write_large_state
from support.namespaces import run_isolated

# What Kubernetes writes for the pods of the namespace `default`.
RESOLV_CONF = "nameserver {}\nsearch default.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n"
#: Seconds to wait for an event. A node with members looks up its seeds once a minute.
DEADLINE = 120

commands = {}
addresses = (f"127.0.0.{number}" for number in itertools.count(2))
#: A bridge to the pods of the manifest, and where they reach their name server.
BRIDGE, GATEWAY = "pods", "10.244.0.1"
pod_addresses = (f"10.244.0.{number}" for number in itertools.count(2))


class Process:
    """A process and its log."""

    def __init__(self, command, environment=None):
        self.log = []
        self.process = subprocess.Popen(
            command, env={**os.environ, **(environment or {})}, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )
        threading.Thread(target=lambda: self.log.extend(self.process.stdout), daemon=True).start()

    def has_logged(self, pattern, since=0):
        return any(re.search(pattern, line) for line in self.log[since:])

    def wait_for(self, what, condition):
        """Waits until a condition holds. Fails at the deadline, or when the process has ended."""
        end = time.monotonic() + DEADLINE
        while not condition():
            has_ended = self.process.poll() is not None
            if has_ended or time.monotonic() > end:
                time.sleep(0.1)
                why = "it has ended" if has_ended else f"not within {DEADLINE} s"
                raise AssertionError(f"{what}: {why}\n{''.join(self.log[-10:])}")
            time.sleep(0.05)


class Service:
    """A headless service: a name server that gives the addresses of some pods."""

    def __init__(self, name="gossip", address=None):
        self._name = name
        address = address or next(addresses)
        directory = pathlib.Path(tempfile.mkdtemp())
        self._hosts = directory / "hosts"
        self._hosts.touch()
        self.resolv_conf = directory / "resolv.conf"
        self.resolv_conf.write_text(RESOLV_CONF.format(address))
        self._server = Process([
            "dnsmasq", "--keep-in-foreground", "--log-facility=-", "--conf-file=/dev/null", "--pid-file", "--user=root",
            "--bind-interfaces", f"--listen-address={address}", "--no-resolv", "--local=/#/", "--no-hosts", f"--addn-hosts={self._hosts}",
        ])  # fmt: skip
        self._server.wait_for("dnsmasq reads its file", lambda: self._server.has_logged("read .*hosts"))

    def publish(self, *pods):
        """Gives the addresses of these pods from now on."""
        self._hosts.write_text("".join(f"{pod.address} {self._name}.default.svc.cluster.local\n" for pod in pods))
        before = len(self._server.log)
        self._server.process.send_signal(signal.SIGHUP)
        self._server.wait_for("dnsmasq reads its file again", lambda: self._server.has_logged("read .*hosts", before))


class Pod(Process):
    """A node with an address and a directory of its own."""

    def __init__(self, service, name, *options):
        self.name = name
        self.address = next(addresses)
        self.directory = pathlib.Path(tempfile.mkdtemp())
        self._start(service, [
            *commands[name.partition("-")[0]], "run", f"--id={name}", f"--host={self.address}", "--port=9100",
            "--seed=gossip.default.svc:9100", f"--state-dir={self.directory}", *options,
        ])  # fmt: skip

    def _start(self, service, command, environment=None):
        own_resolv_conf = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', str(service.resolv_conf)]
        super().__init__([*own_resolv_conf, *command], environment)

    def stop(self):
        """Ends the node as Kubernetes does."""
        self.process.terminate()
        status = self.process.wait(DEADLINE)
        assert status == 0, f"{self.name} ended with status {status}"

    def wait_until_synchronized(self):
        self.wait_for(f"{self.name} has loaded the entries", lambda: self.has_logged("synchronized"))

    def wait_for_members(self, *pods):
        """Waits until the live members are exactly these pods."""
        expected = {pod.address for pod in pods if pod is not self}
        self.wait_for(f"{self.name} lists {', '.join(sorted(expected))}", lambda: self._live_members() == expected)

    def _live_members(self):
        changes = [re.search(r"\bmember\b.*\b(127\.[\d.]+):9100\b.*?(ALIVE)?\W*$", line) for line in self.log]
        last = {change[1]: change[2] for change in changes if change}
        return {address for address, state in last.items() if state}

    def wait_for_entry(self, key):
        self.wait_for(f"{self.name} has the entry {key}", lambda: key in self._entries())

    def _entries(self):
        state = self.directory / "state.json"
        return json.loads(state.read_text())["entries"] if state.exists() else {}


def cold_start(first, second):
    """The name has no address at first, then that of the first pod, then those of two pods."""
    service = Service()
    founder = Pod(service, f"{first}-0", "--set=city=mumbai")
    founder.wait_for(f"{first} warns that the name has no address", lambda: founder.has_logged("(?i)warn.*gossip.default.svc"))
    assert not founder.has_logged("synchronized"), f"{first} cannot know yet that it is the first node"
    service.publish(founder)
    founder.wait_until_synchronized()
    other = Pod(service, f"{second}-1")
    service.publish(founder, other)
    for pod in (founder, other):
        pod.wait_for_members(founder, other)
        pod.wait_for_entry("city")


def rolling_update():
    """Each pod is replaced by one with another address and an empty directory."""
    service = Service()
    pods = [Pod(service, "rust-0", "--set=city=mumbai"), Pod(service, "java-1"), Pod(service, "python-2")]
    service.publish(*pods)
    for pod in pods:
        pod.wait_for_members(*pods)
        pod.wait_for_entry("city")
    for number, old in enumerate(pods):
        old.stop()
        service.publish(*(pod for pod in pods if pod is not old))
        pods[number] = Pod(service, old.name)
        service.publish(*pods)
        pods[number].wait_until_synchronized()
    for pod in pods:
        pod.wait_for_members(*pods)
        pod.wait_for_entry("city")


def two_halves():
    """Two name servers know one half of the pods each. The halves join when the servers know all."""
    west, east = Service(), Service()
    bandra = [Pod(west, "rust-0", "--set=west=1"), Pod(west, "java-1")]
    powai = [Pod(east, "python-2", "--set=east=1"), Pod(east, "rust-3")]
    west.publish(*bandra)
    east.publish(*powai)
    for half in (bandra, powai):
        for pod in half:
            pod.wait_until_synchronized()
            pod.wait_for_members(*half)
    west.publish(*bandra, *powai)
    east.publish(*bandra, *powai)
    for pod in bandra + powai:
        pod.wait_for_members(*bandra, *powai)
        pod.wait_for_entry("west")
        pod.wait_for_entry("east")


class ManifestPod(Pod):
    """A pod of the StatefulSet in deploy/kubernetes: its command line, environment, volumes and probes."""

    def __init__(self, service, template, number, directory):
        self.name = f"mumbai-gossip-{number}"
        self.address = next(pod_addresses)
        self.directory = directory / "state" / str(number)
        self._container = template["containers"][0]
        fields = {"metadata.name": self.name, "status.podIP": self.address}
        environment = {}
        for variable in self._container["env"]:
            source = variable["valueFrom"]
            if "fieldRef" in source:
                environment[variable["name"]] = fields[source["fieldRef"]["fieldPath"]]
            else:
                environment[variable["name"]] = (directory / source["secretKeyRef"]["key"]).read_text()
        arguments = [re.sub(r"\$\((\w+)\)", lambda name: environment[name[1]], text) for text in self._container["args"]]
        for volume, folder in (("state", self.directory), ("keys", directory)):
            path = next(mount["mountPath"] for mount in self._container["volumeMounts"] if mount["name"] == volume)
            arguments = [text.replace(f"={path}", f"={folder}") for text in arguments]
        self._environment = environment
        script = 'ip link set lo up; until ip address add "$0/16" dev eth0 2>/dev/null; do sleep 0.05; done; ip link set eth0 up; exec "$@"'
        self._start(service, ["unshare", "--net", "sh", "-c", script, self.address, *commands["rust"], *arguments], environment)
        self._connect()

    def _connect(self):
        """Gives the pod its network interface."""
        process = f"/proc/{self.process.pid}/ns/net"
        self.wait_for("the pod has a network", lambda: os.readlink(process) != os.readlink("/proc/self/ns/net"))
        link = f"pod{self.address.rpartition('.')[2]}"
        subprocess.run(["ip", "link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", str(self.process.pid)], check=True)
        subprocess.run(["ip", "link", "set", link, "master", BRIDGE, "up"], check=True)

    def execute(self, *arguments):
        """Runs the program in the container, like `kubectl exec`. Returns its output."""
        command = ["nsenter", "--net", f"--target={self.process.pid}", *commands["rust"], *arguments]
        return subprocess.run(command, env={**os.environ, **self._environment}, check=True, capture_output=True, text=True).stdout

    def stop(self):
        """The Service sends requests until it knows that the pod stops."""
        self.process.terminate()
        self.wait_for(f"{self.name} is not ready", lambda: self.request("GET", "/ready")[0] == 503)
        status, _ = self.request("GET", "/health")
        assert status == 200, f"{self.name} refuses requests too early"
        super().stop()

    def wait_until_ready(self):
        for probe in ("livenessProbe", "readinessProbe"):
            self.wait_for(f"the {probe} of {self.name} succeeds", lambda probe=probe: self._answers(probe))

    def _answers(self, probe):
        return self.request("GET", self._container[probe]["httpGet"]["path"])[0] == 200

    def request(self, method, path, body=None, token=""):
        """Sends a request to the HTTP port; returns status and text."""
        port = next(port["containerPort"] for port in self._container["ports"] if port["name"] == "http")
        connection = http.client.HTTPConnection(self.address, port, timeout=5)
        try:
            connection.request(method, path, body, {"Authorization": f"Bearer {token}"})
            response = connection.getresponse()
            return response.status, response.read().decode()
        except OSError:
            return 0, ""
        finally:
            connection.close()


def read_manifest():
    """The specifications of the StatefulSet and of its headless service."""
    documents = list(yaml.safe_load_all((ROOT / "deploy/kubernetes/mumbai-gossip.yaml").read_text()))
    specification = next(it["spec"] for it in documents if it["kind"] == "StatefulSet")
    headless = next(it["spec"] for it in documents if it["metadata"]["name"] == specification["serviceName"])
    return specification, headless


def create_secret():
    """A directory with the files of the Secret, and its two tokens."""
    directory = pathlib.Path(tempfile.mkdtemp())
    (directory / "cluster.key").write_text(subprocess.run([*commands["rust"], "keygen"], check=True, capture_output=True, text=True).stdout)
    token = secrets.token_hex()
    (directory / "http-token").write_text(token)
    read_token = secrets.token_hex()
    (directory / "http-read-token").write_text(read_token)
    return directory, token, read_token


def manifest():
    """The pods of deploy/kubernetes start, are updated, and come back after all have crashed."""
    specification, headless = read_manifest()
    directory, token, read_token = create_secret()
    service, pods = Service(specification["serviceName"], GATEWAY), {}

    def start(*numbers):
        """Starts pods together, as `podManagementPolicy: Parallel` does."""
        for number in numbers:
            pods[number] = ManifestPod(service, specification["template"]["spec"], number, directory)
        if headless.get("publishNotReadyAddresses"):
            service.publish(*pods.values())
        for number in numbers:
            pods[number].wait_until_ready()
        service.publish(*pods.values())

    start(*range(specification["replicas"]))
    status, text = pods[0].request("PUT", "/keys/city", '"mumbai"', token)
    assert status in (200, 204), f"{status} {text}"
    assert pods[0].request("GET", "/keys/city")[0] == 401, "a client needs the token"
    members = pods[0].execute("members").splitlines()[1:]
    assert len(members) == len(pods), f"the program lists other members in a container: {members}"
    metrics = pods[0].request("GET", "/metrics", token=read_token)[1]
    for name in re.findall(r"mumbai_gossip_\w+", (ROOT / "deploy/prometheus/alerts.yml").read_text()):
        assert name in metrics, f"an alert uses {name}, which is not a metric"
    for pod in pods.values():
        pod.wait_for_entry("city")
    for number in reversed(range(specification["replicas"])):
        pods[number].stop()
        start(number)
    for pod in pods.values():
        pod.process.kill()
        pod.process.wait()
    pods.clear()
    start(*range(specification["replicas"]))
    for number in range(specification["replicas"]):
        status, text = pods[number].request("GET", "/keys/city", token=token)
        assert status == 200 and json.loads(text) == "mumbai", f"{pods[number].name} has lost an entry: {status} {text}"


# Stands in for kubectl. A container's name can be used only once, and the container starts only after `debug` has
# returned. The first copy fails halfway.
KUBECTL = """
kubectl() {
  container=$(echo "$*" | grep -o 'backup[-0-9]*' | head -n 1)
  case $1 in
    debug) mkdir "container-$container" || exit; return ;;
    wait) touch "container-$container/running"; return ;;
  esac
  test -e "container-$container/running" || return 1
  test -e failed || { touch failed; echo torn; return 1; }
  until test "$1" = --; do shift; done
  shift
  "$@"
}
"""


def backup():
    """The manual's commands copy a pod's latest writes, and restore them after its volume is lost."""
    specification, _ = read_manifest()
    directory, token, _ = create_secret()
    service = Service(specification["serviceName"], GATEWAY)

    def start():
        pod = ManifestPod(service, specification["template"]["spec"], 0, directory)
        service.publish(pod)
        pod.wait_until_ready()
        return pod

    write_large_state(directory / "state/0")
    pod = start()
    (recipe,) = recipes("Back up a pod")
    for city in ("bombay", "mumbai"):
        pod.execute("set", "city", city)
        copy = back_up(KUBECTL + recipe.replace("/proc/1/root/state", str(pod.directory)), directory)
    assert "city" not in json.loads((copy / "state.json").read_text())["entries"]

    pod.process.kill()
    pod.process.wait()
    shutil.rmtree(pod.directory)
    pod = start()

    separate, roll_back = recipes("Roll keys back")
    separate = separate.replace("BACKUP", copy.name)
    staging = Process(["sh", "-c", f"cd {directory}\n" + separate.replace("mumbai-gossip", commands["rust"][0])])
    staging.wait_for("the backup is open", lambda: staging.has_logged("serving http"))
    forwarded = roll_back.replace("localhost:7100", f"{pod.address}:7100")
    assert paste(forwarded, directory, MUMBAI_GOSSIP_HTTP_TOKEN=token).returncode == 0
    assert json.loads(pod.execute("get")) == {"city": "mumbai"}


SCENARIOS = {
    "cold start, Rust first": lambda: cold_start("rust", "java"),
    "cold start, Java first": lambda: cold_start("java", "python"),
    "cold start, Python first": lambda: cold_start("python", "rust"),
    "rolling update": rolling_update,
    "two halves": two_halves,
    "the manifest": manifest,
    "backup": backup,
}


def run_scenario(name, node_commands):
    subprocess.run(["ip", "link", "add", BRIDGE, "type", "bridge"], check=True)
    subprocess.run(["ip", "address", "add", f"{GATEWAY}/16", "dev", BRIDGE], check=True)
    subprocess.run(["ip", "link", "set", BRIDGE, "up"], check=True)
    commands.update(node_commands)
    SCENARIOS[name]()


@pytest.mark.privileged
@pytest.mark.parametrize("name", SCENARIOS)
def test_pods_find_each_other_and_keep_their_entries(name):
    require("dnsmasq", "nsenter", "jq", "curl")
    require_root()
    run_isolated(run_scenario, name, node_commands())
