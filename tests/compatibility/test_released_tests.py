"""Each release's own tests of its public interfaces pass with the checkout's libraries and binaries."""

import re
import shutil
import sys
import warnings
from pathlib import Path
from xml.etree import ElementTree

import pytest

from differences import differing_tests
from released_sources import adapted_files, copy_tests, runs_elsewhere
from support import PATIENCE, run

pytestmark = pytest.mark.every_release

PLUGINS = Path(__file__).with_name("plugins")
NOTHING_TO_RUN = "the checkout or an earlier release has all of these tests"
# These files test the repository and its packaging, or only internal modules.
OTHER_PYTHON_TESTS = ("package", "faults", "examples", "vectors", "cluster", "leases", "rules", "shutdown", "time")
# These classes test an internal class and the packaging, or fail on purpose when a public method is added.
OTHER_JAVA_TESTS = ("ChangeQueueTest", "ModuleTest", "VirtualThreadsTest")


def assert_all_pass(run_tests, tests, machine_share):
    """Runs the tests. `run_tests` takes their names, and returns the output of each failed test by name.

    A released test cannot be fixed if it is sensitive to load, so a failed test gets a second, reported attempt
    while the other pytest workers wait.
    """
    if not tests:
        pytest.skip(NOTHING_TO_RUN)
    if first := run_tests(tests):
        machine_share.make_exclusive()
        failures = run_tests(list(first))
        assert not failures, "\n".join(f"--- {name}\n{output[:1500]}" for name, output in failures.items())
        warnings.warn(f"passed only on the second attempt: {first}", stacklevel=1)


def selected(tests, release, language):
    """Leaves out duplicates, and the tests that are expected to fail, because many would first wait for a timeout."""
    assert tests
    differing = differing_tests(release, language)
    assert differing - set(tests) == set(), "differences.py names a test that the release does not have"
    return [test for test in tests if test not in differing and not runs_elsewhere(release, language, test)]


def junit_failures(reports, name_of):
    cases = [case for report in reports for case in ElementTree.parse(report).iter("testcase")]
    assert any(case.find("skipped") is None for case in cases), "no test ran"
    problems = [(case, problem) for case in cases for problem in case if problem.tag in ("failure", "error")]
    return {name_of(case): problem.text or "" for case, problem in problems}


def test_python(release, upgraded, machine_share):
    directory, report = upgraded / "python-node", upgraded / "junit.xml"

    def pytest_there(*arguments, status):
        options = ["-q", "-p", "no:cacheprovider", "-p", "no:schemathesis", "-p", "public_api_only", "--tb=line"]
        command = [sys.executable, "-m", "pytest", *options, *arguments]
        return run(*command, status=status, cwd=directory, PYTHONPATH=str(PLUGINS))

    def name_of(case):
        _, module, *classes = case.get("classname").split(".")
        return "::".join([f"{module}.py", *classes, case.get("name").partition("[")[0]])

    def run_tests(tests):
        result = pytest_there(f"--junit-xml={report}", *(f"tests/{test}" for test in tests), status=None)
        assert result.returncode in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED), result.stdout + result.stderr
        return junit_failures([report], name_of)

    ignored = (f"--ignore=tests/test_{name}.py" for name in OTHER_PYTHON_TESTS)
    listed = pytest_there("--collect-only", *ignored, "tests", status=0).stdout
    tests = list(dict.fromkeys(re.findall(r"^tests/(\S+::\w+)", listed, re.MULTILINE)))
    assert_all_pass(run_tests, selected(tests, release, "python"), machine_share)


def recompile_adapted_java_tests(release, directory):
    """Compiles the test classes that differences.py changes, against the release like the other test classes."""
    if adapted := adapted_files(release, "java"):
        sources, libraries = copy_tests(release, "java", directory / "adapted"), directory / "class-path"
        run("mvn", "-q", "-B", "dependency:build-classpath", f"-Dmdep.outputFile={libraries}", cwd=directory)
        classes = directory / "target/test-classes"
        path = f"{release.source / 'java-node/target/classes'}:{classes}:{libraries.read_text()}"
        run("javac", "-encoding", "UTF-8", "-proc:none", "-cp", path, "-d", classes, *(sources / it for it in adapted))


def test_java(release, upgraded, machine_share):
    """The tests were compiled against the release, so this also checks binary compatibility."""
    directory = upgraded / "java-node"
    shutil.copytree(release.jar.with_name("test-classes"), directory / "target/test-classes")
    recompile_adapted_java_tests(release, directory)

    def name_of(case):
        return f"{case.get('classname').rpartition('.')[2]}#{re.split(r'[(<]', case.get('name'))[0]}"

    def run_tests(tests):
        for report in directory.glob("target/surefire-reports/*"):
            report.unlink()
        options = ["-Dmaven.test.failure.ignore", "-DargLine=-XX:TieredStopAtLevel=1", f"-Dtest={','.join(tests)}"]
        # Without a time limit, a test that expects a refusal would wait forever for a node that starts.
        options.append(f"-Djunit.jupiter.execution.timeout.default={2 * PATIENCE:.0f}s")
        run("mvn", "--quiet", "--batch-mode", "surefire:test", *options, cwd=directory)
        return junit_failures(directory.glob("target/surefire-reports/*.xml"), name_of)

    sources = release.source / "java-node/src/test/java/mumbai/gossip"
    files = [*sources.glob("*Test.java"), *sources.glob("cli/*Test.java")]
    tests = [
        f"{file.stem}#{method}"
        for file in files
        if file.stem not in OTHER_JAVA_TESTS
        for method in re.findall(r"@(?:Parameterized|Repeated)?Test\b.*?\bvoid (\w+)\(", file.read_text(), re.DOTALL)
    ]
    assert_all_pass(run_tests, selected(tests, release, "java"), machine_share)


def test_rust(release, rust_programs, tmp_path, machine_share):
    """These tests cover the library, and the binary with its flags, HTTP API, DNS, `register` and `follow`."""
    suffix = f"-{release}"
    binaries = {name.removesuffix(suffix): path for name, path in rust_programs.items() if name.endswith(suffix)}
    if not binaries:
        pytest.skip(NOTHING_TO_RUN)

    def run_tests(tests):
        failures = {}
        for name, binary in binaries.items():
            if chosen := [test.removeprefix(f"{name}::") for test in tests if test.startswith(f"{name}::")]:
                result = run(binary, "--exact", *chosen, status=None, cwd=tmp_path, RUST_BACKTRACE="0")
                failed = re.findall(r"^---- (\S+) stdout ----\n(.*?)^(?=----|failures:)", result.stdout, re.M | re.S)
                assert failed or result.returncode == 0, result.stdout + result.stderr
                failures |= {f"{name}::{test}": output for test, output in failed}
        return failures

    tests = [
        f"{name}::{test}"
        for name, binary in binaries.items()
        for test in re.findall(r"^(\S+): test$", run(binary, "--list").stdout, re.MULTILINE)
    ]
    assert_all_pass(run_tests, selected(tests, release, "rust"), machine_share)
