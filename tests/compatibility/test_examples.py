"""The examples in the previous release's manual work with the checkout."""

import json
import re
import shlex
import sys

import pytest

from support import LANGUAGES, NODE, SUITE, run, wait_until
from support.readme_project import PAGE, SHARED_TARGET, write_project
from support.releases import CHECKOUT, PREVIOUS

# Besides plain addresses, a prefix holds settings, and services with punctuation in their fields.
ENTRIES = {
    "api/a": "127.0.0.1:8001",
    "api/b": {"host": "127.0.0.2", "port": 8002, "zone": "rack #4", "route": "/users/{id}"},
    "api/c": "[::1]:8003",
    "api/database": "jdbc:postgresql://db/app?a=1;b=2",
    "api/replicas": 5,
}


def test_the_rust_examples_compile_and_run(tmp_path):
    program, *functions = PREVIOUS.code_blocks(PAGE, "rust")
    modules = [f"mod example_{number} {{\n{code}}}\n" for number, code in enumerate(functions)]
    write_project(tmp_path, PREVIOUS)
    (tmp_path / "src/main.rs").write_text("".join([program, *modules]))

    printed = run("cargo", "run", *SHARED_TARGET, cwd=tmp_path).stdout
    assert f"It prints `{printed.strip()}`" in PREVIOUS.read(PAGE)
    run("cargo", "test", *SHARED_TARGET, cwd=tmp_path)


def test_the_java_example_prints_what_the_page_shows(tmp_path):
    program = tmp_path / "Example.java"
    program.write_text(PREVIOUS.code_blocks("java-node/README.md", "java")[0])
    assert run(*CHECKOUT.jvm(), program).stdout == PREVIOUS.code_blocks("java-node/README.md", "text")[0]


def test_the_python_example_prints_what_its_comments_say():
    example = PREVIOUS.code_blocks("python-node/README.md", "python")[0]
    printed = run(*CHECKOUT.python(), "-c", example).stdout
    assert printed.splitlines() == re.findall(r"print\(.*\) +# (.*)", example)


def test_the_implementation_file_of_the_tutorial_passes_smoke(tmp_path):
    (tmp_path / "my-node.toml").write_text(PREVIOUS.code_blocks("docs/test-your-node.md", "toml")[0])
    node = tmp_path / "my-node"
    node.write_text(f'#!/bin/sh\nexec {shlex.quote(str(PREVIOUS.node))} run "$@"\n')
    node.chmod(0o755)
    run(SUITE, "smoke", "--impl", "my-node.toml", cwd=tmp_path)


def test_the_adapter_of_the_tutorial_passes_the_cases_of_a_decoder(tmp_path):
    """The tutorial's adapter calls the command `decode` of the reader's node."""
    (tmp_path / "my-node").symlink_to(NODE)
    (tmp_path / "decoder.py").write_text(PREVIOUS.code_blocks("docs/adapter.md", "python")[0])
    run(SUITE, "run", "--adapter", f"{sys.executable} decoder.py", "--case", "MGP1-FRM-*", cwd=tmp_path)


@pytest.mark.parametrize("name", ["nginx.conf", "haproxy.cfg", "prometheus.json"])
def test_a_shipped_template_renders_as_before(name, site):
    site.start_agent(0, *(f"--set={key}={json.dumps(value)}" for key, value in ENTRIES.items()))
    site.start_agent(1)
    wait_until("the agent is ready", lambda: site.keys(1) == ENTRIES)

    def rendered(version):
        output = site.directory / f"{version}-{name}"
        files = [f"--template={PREVIOUS.source / 'deploy/follow' / name}", f"--output={output}"]
        site.start(output.name, str(version.node), "follow", "api/", f"--http={site.agents[1][1]}", *files)
        wait_until(f"follow writes {output.name}", output.exists)
        return output.read_text()

    expected = rendered(PREVIOUS)
    assert "127.0.0.2:8002" in expected
    assert rendered(CHECKOUT) == expected


def test_the_configuration_of_the_systemd_unit_is_valid(tmp_path):
    key_file = tmp_path / "cluster.key"
    key_file.write_text(run(NODE, "keygen").stdout)
    config = PREVIOUS.source / "deploy/systemd/config.toml"
    run(NODE, "validate", "--id=@hostname", f"--config={config}", f"--key-file={key_file}", f"--state-dir={tmp_path}")


@pytest.mark.parametrize("language", LANGUAGES)
def test_the_configuration_file_of_the_reference_is_valid(language, tmp_path):
    config = tmp_path / "config.toml"
    config.write_text(PREVIOUS.code_blocks("docs/cli.md", "toml")[0])
    run(*CHECKOUT.command(language), "validate", f"--config={config}")
