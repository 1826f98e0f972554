"""Tests can start their own nodes while other tests run the suite."""

import re

from support import ROOT, TEST_PORTS


def test_the_tests_and_the_suite_choose_from_different_ports():
    source = (ROOT / "conformance/runner/src/implementation/node/ports.rs").read_text("utf-8")
    [(start, end)] = re.findall(r"^const PORTS: Range<u16> = (\w+)\.\.(\w+);", source, re.MULTILINE)
    suite_ports = range(int(start), int(end))

    assert set(TEST_PORTS).isdisjoint(suite_ports)
