"""Fixtures for the tests of compatibility with the previous release."""

import os

import pytest

from support import JAR, NODE, SUITE, built
from support.peers import Peers, compile_java_embedder


@pytest.fixture(scope="session", autouse=True)
def _the_checkout_is_built():
    for artifact in (NODE, SUITE, JAR):
        built(artifact)


@pytest.fixture(scope="session", autouse=True)
def _default_process_settings():
    """Keeps the settings of whoever runs the tests away from the nodes, which would inherit them."""
    for name in [name for name in os.environ if name.startswith("MUMBAI_GOSSIP_")]:
        del os.environ[name]


@pytest.fixture(scope="session")
def java_embedder(tmp_path_factory):
    return compile_java_embedder(tmp_path_factory.mktemp("embedder"))


@pytest.fixture
def peers(java_embedder):
    with Peers(java_embedder) as peers:
        yield peers
