"""Keeps the marker `privileged` on exactly the tests that need root, because .ci/run gives root only to those tests.

Without this check, a test that lacks the marker would be skipped on a machine that refuses user namespaces.
"""

from collections.abc import Generator
from dataclasses import dataclass

import pytest


@dataclass
class _Test:
    is_marked: bool = False
    needs_privileges: bool = False


_current = _Test()


def need_privileges() -> None:
    """Notes that the current test needs privileges, and fails the test if it lacks the marker."""
    _current.needs_privileges = True
    if not _current.is_marked:
        pytest.fail("this test needs privileges; add `@pytest.mark.privileged`", pytrace=False)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    _current.is_marked = item.get_closest_marker("privileged") is not None
    _current.needs_privileges = False


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Generator[None]:
    yield
    if _current.is_marked and not _current.needs_privileges:
        pytest.fail("this test calls neither `run_isolated` nor `require_root`; remove its marker", pytrace=False)
