"""The nodes that tests start on a `free_port` do not compete with the suite for ports."""

import re

from support import ROOT, TEST_PORTS


def test_the_range_of_free_port_does_not_overlap_the_range_of_the_suite():
    source = (ROOT / "conformance/runner/src/implementation/node/ports.rs").read_text("utf-8")
    [(start, end)] = re.findall(r"^const PORTS: Range<u16> = (\w+)\.\.(\w+);", source, re.MULTILINE)
    suite_ports = range(int(start), int(end))

    assert set(TEST_PORTS).isdisjoint(suite_ports)
