"""The suite finds toolchains on ordinary machines, and says once what is missing without blaming a node."""

import json
import os
import re
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from support import JAR, ROOT, SUITE, built, copy_sources, require, run

CODEC_CASE = ["--case", "MGP1-JSN-004/top-level"]
ENCRYPTED_CASE = ["--case", "MGP1-SEA-011/keys-*"]


def run_suite(*arguments, suite=SUITE, without=(), **variables):
    environment = {name: value for name, value in os.environ.items() if name not in without}
    done = subprocess.run(
        [built(suite), "run", *arguments],
        env={**environment, **variables},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=600,
        check=False,
    )
    print(done.stdout)
    return done.returncode, done.stdout


def cargo_test(*arguments, **variables):
    require("cargo")
    command = ["cargo", "test", "-p", "conformance", "--test", "conformance", *arguments]
    return run(*command, cwd=ROOT, status=101, **variables).stdout


def last_screen(output):
    return " ".join(output.splitlines()[-40:])


def script(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


def first_on_path(directory):
    return f"{directory}{os.pathsep}{os.environ['PATH']}"


@pytest.fixture
def bare_python(tmp_path):
    """A PATH whose Python has neither pip nor `cryptography`."""
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", tmp_path / "bare"], check=True)
    return first_on_path(tmp_path / "bare/bin")


@pytest.fixture
def fresh_suite(tmp_path):
    """The suite in an empty target directory."""
    directory = tmp_path / "target/debug"
    directory.mkdir(parents=True)
    shutil.copy(built(SUITE), directory)
    return directory / SUITE.name


def test_java_is_found_behind_the_script_of_a_version_manager(tmp_path):
    require("java", "mvn")
    script(tmp_path / "java", f'exec "{shutil.which("java")}" "$@"')
    status, _ = run_suite("--impl", "java", *CODEC_CASE, without=["JAVA_HOME"], PATH=first_on_path(tmp_path))
    assert status == 0


def test_java_home_may_be_a_prefix_with_only_links_to_the_commands_as_homebrew_has(tmp_path):
    require("java", "mvn")
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/java").symlink_to(shutil.which("java"))
    status, _ = run_suite("--impl", "java", *CODEC_CASE, JAVA_HOME=str(tmp_path))
    assert status == 0


def test_a_jvm_that_cannot_be_loaded_fails_one_test_with_a_remedy(tmp_path):
    require("java", "mvn")
    assert run_suite("--impl", "java", *CODEC_CASE)[0] == 0
    # Everything in this JDK works except the library.
    home = Path(shutil.which("java")).resolve().parents[1]
    for name in ("bin", "release"):
        (tmp_path / name).symlink_to(home / name)
    script(tmp_path / "lib/server/libjvm.so", "")
    output = cargo_test("jni", JAVA_HOME=str(tmp_path))
    assert " 0 passed; 1 failed;" in output
    assert output.count("--no-default-features") == 1


def test_a_python_of_any_later_version_is_found_beside_a_python3_that_is_too_old(tmp_path):
    too_old = '{"executable": "", "version": [3, 9], "abi": "", "has_cryptography": true}'
    script(tmp_path / "python3", f"echo '{too_old}'")
    script(tmp_path / "python3.27", f'exec "{sys.executable}" "$@"')
    status, _ = run_suite("--impl", "python", *CODEC_CASE, PATH=str(tmp_path))
    assert status == 0


@pytest.mark.parametrize("variable", ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"])
def test_the_java_node_runs_with_the_users_garbage_collector(variable):
    require("java", "mvn")
    cases = [*CODEC_CASE, "--case", "MGP1-LIV-001/plain-ping"]
    status, _ = run_suite("--impl", "java", *cases, **{variable: "-XX:+UseG1GC"})
    assert status == 0


def test_only_a_jar_of_the_current_sources_is_tested(tmp_path):
    require("java", "mvn")
    source = copy_sources(tmp_path) / "java-node/src/main/java/mumbai/gossip/Planted.java"
    # Neither a user's setting nor an editor's lock file may get in the way.
    checkout = {"MUMBAI_CONFORMANCE_CHECKOUT": str(tmp_path), "MAVEN_OPTS": "-Dmaven.test.skip=true"}
    source.with_name(".#Planted.java").symlink_to("user@host.1")

    def runs_maven():
        status, output = run_suite("--impl", "java", *CODEC_CASE, **checkout)
        assert status == 0
        return "with Maven" in output

    # A warning does not fail the build.
    source.write_text("package mumbai.gossip; class Planted { java.util.List raw; }")
    assert [runs_maven(), runs_maven()] == [True, False]
    with zipfile.ZipFile(tmp_path / "java-node/target/mumbai-gossip.jar", "a") as jar:
        jar.writestr("from-another-branch", "")
    assert runs_maven()

    # Maven ignores a change to a file that is older than its class.
    source.write_text('package mumbai.gossip; class Planted { java.util.List raw; int number = ""; }')
    os.utime(source, (1, 1))
    assert run_suite("--impl", "java", *CODEC_CASE, **checkout)[0] == 3
    output = cargo_test("java::framing", **checkout)
    for text in (" 0 passed; 1 failed;", "Planted.java", "raw type", "incompatible types"):
        assert text in last_screen(output)


@pytest.mark.parametrize("selection", ["python::framing", "python::envelope::MGP1-ENV-001/invalid-options", "mixed::"])
def test_a_node_that_cannot_start_fails_one_selected_test(selection, tmp_path):
    copy_sources(tmp_path).joinpath("python-node/mumbai_gossip/__init__.py").write_text("not a program!")
    (tmp_path / "java-node/target").symlink_to(JAR.parent)
    output = last_screen(cargo_test(selection, MUMBAI_CONFORMANCE_CHECKOUT=str(tmp_path)))
    assert " 0 passed; 1 failed;" in output
    assert "SyntaxError" in output


@pytest.mark.parametrize(
    ("file", "old", "new"),
    [
        ("fixtures/v1/decode/inflate.json", b"},\n", b"} \n"),
        ("fixtures/v1/sealed/timeline.json", b'"steps"', b'"stops"'),
        ("spec/v1/02-framing.md", b"** (core)", b"** [core]"),
    ],
)
def test_a_damaged_embedded_file_is_named_and_fails_the_run(fresh_suite, file, old, new):
    text = (ROOT / file).read_bytes()
    # Changing the binary's copy saves a build.
    fresh_suite.write_bytes(fresh_suite.read_bytes().replace(text, text.replace(old, new, 1)))
    status, output = run_suite("--impl", "rust", *CODEC_CASE, suite=fresh_suite)
    assert status != 0
    assert file in output


def test_a_missing_node_fails_one_selected_test(tmp_path):
    shutil.rmtree(copy_sources(tmp_path) / "python-node")
    assert " 0 passed; 1 failed;" in cargo_test("python::framing", MUMBAI_CONFORMANCE_CHECKOUT=str(tmp_path))


def test_only_the_rust_tests_over_udp_need_the_variable_that_names_the_binary():
    runner = "target.'cfg(unix)'.runner = 'env -u CARGO_BIN_EXE_mumbai-conformance'"
    output = cargo_test("--config", runner, "rust::framing")
    assert re.search(r"[1-9]\d* passed; 1 failed;", output)
    assert "CARGO_BIN_EXE_mumbai-conformance" in last_screen(output)


def test_many_failures_end_with_the_first_of_them(tmp_path):
    source = copy_sources(tmp_path) / "python-node/mumbai_gossip/_wire/message.py"
    source.write_text(source.read_text().replace("zlib.compress(text)", "zlib.compress(text)[2:]"))
    arguments, checkout = ["python::leases", "--", "--skip", "udp"], {"MUMBAI_CONFORMANCE_CHECKOUT": str(tmp_path)}
    output = last_screen(cargo_test(*arguments, **checkout))
    assert re.search(r"MGP1-FRM-001 .* replay .* --test properties", output)
    events = map(json.loads, cargo_test(*arguments, "--format", "json", **checkout).splitlines())
    assert list(events)[-1]["event"] == "failed"


def test_an_old_jdk_is_named_once_and_the_other_nodes_are_still_tested(tmp_path):
    script(tmp_path / "lib/server/libjvm.so", "")
    (tmp_path / "release").write_text('JAVA_VERSION="21.0.8"\n')
    status, output = run_suite(*CODEC_CASE, JAVA_HOME=str(tmp_path))
    assert status == 3
    assert output.count("needs JDK 25 or newer") == 1
    assert "is version 21.0.8" in output
    assert "--impl rust --impl python" in output
    assert "2 passed, 0 failed" in output


def test_a_missing_python_is_named_once_with_the_version_that_is_needed(tmp_path):
    status, output = run_suite("--impl", "rust", "--impl", "python", *CODEC_CASE, PATH=str(tmp_path))
    assert status == 3
    assert output.count("needs Python 3.15 or newer") == 1
    assert "1 passed, 0 failed" in output


def test_cryptography_is_installed_under_the_target_directory(fresh_suite, bare_python):
    arguments = ["--impl", "python", *ENCRYPTED_CASE]
    status, output = run_suite(*arguments, suite=fresh_suite, PATH=bare_python, PIP_USER="1")
    assert status == 0
    assert "installing the Python package" in output
    assert list(fresh_suite.parent.glob("python-packages/*/cryptography"))

    status, output = run_suite(*arguments, suite=fresh_suite, PATH=bare_python)
    assert status == 0
    assert "installing" not in output


def test_encrypted_cases_are_not_run_if_cryptography_cannot_be_installed(fresh_suite, bare_python):
    offline = {"PIP_NO_INDEX": "1", "PIP_CONFIG_FILE": os.devnull}
    arguments = ["--impl", "python", *CODEC_CASE, *ENCRYPTED_CASE]
    status, output = run_suite(*arguments, suite=fresh_suite, without=["PIP_FIND_LINKS"], PATH=bare_python, **offline)
    assert status == 3
    assert output.count("could not be installed") == 1
    assert "1 passed, 0 failed" in output
    assert " 0 errors" in output
