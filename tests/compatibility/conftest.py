"""Fixtures for the tests of compatibility with earlier releases."""

import os
import shutil
import signal

import pytest

from machine import MachineShare
from released_sources import copy_tests
from rust_programs import compile_all
from support import JAR, NODE, ROOT, SUITE, TARGET, built
from support.peers import Peers, compile_java_embedder
from support.releases import FIRST, MIDDLE, RELEASES, sampled_release


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    """Marks each test with the age of its release, by which the steps of .ci/run select."""
    sampled = sampled_release()
    for item in items:
        release = item.callspec.params.get("release") if hasattr(item, "callspec") else None
        if release == FIRST:
            item.add_marker("first_release")
        elif release in MIDDLE and not item.get_closest_marker("every_release"):
            item.add_marker("sampled_release" if release == sampled else "other_release")


@pytest.fixture(scope="session", autouse=True)
def _the_checkout_is_built():
    for artifact in (NODE, SUITE, JAR):
        built(artifact)


@pytest.fixture(scope="session", autouse=True)
def _default_process_settings():
    """Keeps the settings of whoever runs the tests away from the nodes, which would inherit them."""
    for name in [name for name in os.environ if name.startswith("MUMBAI_")]:
        del os.environ[name]
    # A shell makes background jobs ignore these signals, and the released tests send them to nodes.
    for number in (signal.SIGINT, signal.SIGQUIT, signal.SIGHUP):
        if signal.getsignal(number) == signal.SIG_IGN:
            signal.signal(number, signal.SIG_DFL)


@pytest.fixture(autouse=True)
def machine_share():
    with MachineShare(TARGET) as share:
        yield share


@pytest.fixture(params=RELEASES, ids=str)
def release(request):
    return request.param


@pytest.fixture(scope="session")
def java_embedder(tmp_path_factory):
    return compile_java_embedder(tmp_path_factory.mktemp("embedder"))


@pytest.fixture
def peers(java_embedder):
    with Peers(java_embedder) as peers:
        yield peers


@pytest.fixture(scope="session")
def rust_programs():
    return compile_all()


@pytest.fixture
def upgraded(release, tmp_path):
    """The release's tests, examples and manual in their original layout, around the checkout's libraries."""
    tree = tmp_path / "upgraded"
    for path in ("examples", "python-node/tests"):
        shutil.copytree(release.source / path, tree / path)
    copy_tests(release, "python", tree / "python-node/tests")
    (tree / "java-node/target").mkdir(parents=True)
    for path in ("docs", "fixtures", "python-node/README.md", "java-node/README.md", "java-node/pom.xml"):
        (tree / path).symlink_to(release.source / path)
    python = ("python-node/mumbai_gossip", "python-node/adapter.py")
    for path in (*python, "java-node/target/classes", "java-node/target/mumbai-gossip.jar"):
        (tree / path).symlink_to(ROOT / path)
    return tree
