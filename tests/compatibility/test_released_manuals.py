"""The examples, templates and tutorials in each release's manual work with the checkout."""

import json
import re
import shlex
import shutil
import sys
import tomllib
from pathlib import Path

import pytest

from rust_programs import readme_target, router_target
from support import JAR, NODE, PATIENCE, ROOT, SUITE, free_port, get, require, run, wait_until
from support.releases import CHECKOUT, FIRST, RELEASES, java

DATA = Path(__file__).with_name("data")
# The first release has no `follow`, no gunicorn recipe and no implementation file for the Go example.
SINCE_THE_SECOND = RELEASES[1:]
TEMPLATES = ("deploy/follow/nginx.conf", "deploy/follow/haproxy.cfg", "deploy/follow/prometheus.json")


def distinct(example_of, releases=RELEASES):
    """Returns the newest release with each version of an example."""
    return list({example_of(release): release for release in releases}.values())


def for_releases(example_of, releases=RELEASES):
    """Repeats a test for each release, of which `compat` selects three and `older-releases` the distinct ones."""
    marks = dict.fromkeys(distinct(example_of, releases), pytest.mark.older_releases)
    return pytest.mark.parametrize("release", [pytest.param(it, marks=marks.get(it, ())) for it in releases], ids=str)


def python_example(version):
    return version.code_blocks("python-node/README.md", "python")[0]


def tutorial_adapter(version):
    return version.code_blocks("docs/adapter.md", "python")[0]


def go_example(version):
    files = sorted(version.source.glob("examples/minimal-node/*.*"))
    return tuple(file.read_text() for file in files if not file.name.endswith((".md", "_test.go")))


def known_failure(version):
    pages = (f"docs/{page.name}" for page in version.source.glob("docs/*.md"))
    [text] = [it for page in pages for it in version.code_blocks(page, "toml") if "MGP1-JSN-004/datagrams" in it]
    return text


def fleet_demo(version):
    return run("git", "rev-parse", f"{version}:examples/fleet", cwd=ROOT).stdout


def gunicorn_hooks(version):
    pages = (f"docs/{page.name}" for page in version.source.glob("docs/service*.md"))
    [hooks] = [block for page in pages for block in version.code_blocks(page, "python")]
    return hooks


def with_free_ports(code):
    ports = {"9100": free_port(), "9101": free_port(), "9102": free_port()}
    return re.sub("|".join(ports), lambda shown: str(ports[shown[0]]), code)


@for_releases(python_example)
def test_the_python_example_prints_what_its_comments_say(release):
    example = with_free_ports(python_example(release))
    # The first two releases wait for a second, which is not enough on a busy machine.
    example = example.replace("time.sleep(1) ", "while not bkc.get_cluster_data('worli/load'): time.sleep(0.05) ")
    output = run("timeout", PATIENCE, *CHECKOUT.python(), "-c", example).stdout
    assert output.splitlines() == re.findall(r"print\(.*\) +# (.*)", example)


@pytest.mark.older_releases
@pytest.mark.parametrize("release", RELEASES[:2], ids=str)
def test_the_java_fragments_compile_and_run(release, tmp_path):
    """Later releases have a complete example instead, and run it among their own tests."""
    example, hook, listeners, _metrics = release.code_blocks("java-node/README.md", "java")
    (tmp_path / "Example.java").write_text(f"""
        import java.util.Map;
        import mumbai.gossip.MumbaiGossipProtocol;
        class Example {{
            public static void main(String[] arguments) throws Exception {{
                {with_free_ports(example)}
                var node = new MumbaiGossipProtocol("a", "127.0.0.1", 0);
                {hook} {listeners}
                System.exit(0);
            }}
        }}""")
    run(*java(), "-cp", JAR, tmp_path / "Example.java")


@pytest.mark.every_release
@pytest.mark.parametrize("release", distinct(readme_target), ids=str)
def test_the_rust_example_reports_the_registration(release, rust_programs):
    assert run(rust_programs[readme_target(release)]).stdout.startswith("service/worli: None -> Some(")


@pytest.mark.every_release
@pytest.mark.parametrize("release", distinct(fleet_demo), ids=str)
def test_the_fleet_demo_survives_its_failures(release, upgraded, rust_programs):
    binaries = upgraded / "target/debug"
    binaries.mkdir(parents=True)
    (binaries / "fleet-router").symlink_to(rust_programs[router_target(release)])
    (binaries / NODE.name).symlink_to(NODE)
    # The routers use consecutive ports, which lie below the ranges of `free_port` and of the suite.
    options = ["--workers", 4, "--port", free_port(), "--gossip-port", 9_500 + 10 * RELEASES.index(release)]
    fleet = upgraded / "examples/fleet/fleet.py"
    run(sys.executable, fleet, "--check", *options, CARGO_TARGET_DIR=str(binaries.parent))


@for_releases(tutorial_adapter)
def test_the_tutorial_adapter_passes_once_it_can_decode(release, tmp_path):
    """The tutorial leaves `decode` to the reader, so this adapter passes it on to the Python node's adapter."""
    tutorial = tutorial_adapter(release)
    decoder = f"""import subprocess
decoder = subprocess.Popen({[sys.executable, str(ROOT / "python-node/adapter.py")]}, stdin=-1, stdout=-1, text=True)
"""
    decode = """    elif request["op"] == "decode":
        print(json.dumps(request), file=decoder.stdin, flush=True)
        answer = json.loads(decoder.stdout.readline())
    else:
"""
    (tmp_path / "my-adapter.py").write_text(decoder + tutorial.replace("    else:\n", decode))
    for command in ("smoke", "run"):
        output = run(SUITE, command, "--adapter", f"{sys.executable} my-adapter.py", cwd=tmp_path).stdout
    assert re.search(r"^[1-9]\d* passed, 0 failed", output, re.MULTILINE)


@for_releases(go_example, SINCE_THE_SECOND)
def test_the_go_example_passes_with_its_implementation_file(release, upgraded):
    require("go")
    implementation = upgraded / "examples/minimal-node/minimal-node.toml"
    # The released examples violate MGP1-ENV-002 when they listen on 0.0.0.0, which their suites did not check.
    run(SUITE, "run", "--impl", implementation, "--skip", "MGP1-ENV-002/wildcard", GOFLAGS="-buildvcs=false")


@for_releases(known_failure, SINCE_THE_SECOND)
def test_the_known_failure_of_the_manual_is_accepted(release, tmp_path):
    text = known_failure(release)
    # Later manuals show only the entry.
    if "name" not in tomllib.loads(text):
        text = f'name = "my-node"\nwire = "./my-node --id {{id}} --port {{port}}"\n{text}'
    (tmp_path / "my-node.toml").write_text(text)
    (tmp_path / "my-node").write_text(f'#!/bin/sh\nexec {shlex.join(FIRST.python())} {DATA / "careless-node"} run "$@"')
    (tmp_path / "my-node").chmod(0o755)
    output = run(SUITE, "run", "--impl", "my-node.toml", "--case", "MGP1-JSN-004/datagrams", cwd=tmp_path).stdout
    assert "KNOWN my-node" in output


@pytest.mark.every_release
@pytest.mark.parametrize("release", distinct(gunicorn_hooks, SINCE_THE_SECOND), ids=str)
@pytest.mark.parametrize("worker", ["--threads=8", "--worker-class=gevent"])
def test_the_gunicorn_hooks_register_each_worker(release, worker, site):
    hooks = gunicorn_hooks(release)
    address = f"127.0.0.1:{free_port()}"
    site.start_agent(0)
    seed = f'"127.0.0.1", {site.agents[0][0]}'
    used = {"192.0.2.10:8000": address, "192.0.2.10": "127.0.0.1", '"gossip.example.org", 9100': seed}
    for shown, value in used.items():
        hooks = hooks.replace(shown, value)
    (site.directory / "hooks.py").write_text(hooks)
    shutil.copy(ROOT / "tests/system/services/wsgi.py", site.directory)
    options = ["--config=hooks.py", f"--bind={address}", "--workers=2", worker, "wsgi:app"]
    site.start("gunicorn", "env", f"XDG_RUNTIME_DIR={site.directory}", *CHECKOUT.python(), "-m", "gunicorn", *options)
    wait_until("both workers are registered", lambda: list(site.keys(0).values()) == [address, address])
    assert get(f"http://{address}/") == "gunicorn"
    site.stop("gunicorn")
    wait_until("the registrations are gone", lambda: site.keys(0) == {})


# Besides plain addresses, a prefix holds settings, and services with punctuation in their fields.
ENTRIES = {
    "api/a": "127.0.0.1:8001",
    "api/b": {"host": "127.0.0.2", "port": 8002, "zone": "rack #4", "route": "/users/{id}"},
    "api/c": "[::1]:8003",
    "api/database": "jdbc:postgresql://db/app?a=1;b=2",
    "api/replicas": 5,
}


@for_releases(lambda version: tuple(map(version.read, TEMPLATES)), SINCE_THE_SECOND)
def test_the_shipped_templates_render_as_in_the_release(release, site):
    site.start_agent(0, *(f"--set={key}={json.dumps(value)}" for key, value in ENTRIES.items()))
    wait_until("the agent has its entries", lambda: site.keys(0) == ENTRIES)

    def rendered(version, template):
        name = f"{version}-{template.name}"
        options = [f"--http={site.agents[0][1]}", f"--template={template}", f"--output={name}"]
        site.start(name, str(version.node), "follow", "api/", *options)
        wait_until(f"follow writes {name}", (site.directory / name).exists)
        return (site.directory / name).read_text()

    for path in TEMPLATES:
        template = release.source / path
        assert "127.0.0.2:8002" in (expected := rendered(release, template))
        assert rendered(CHECKOUT, template) == expected
