"""The nodes that tests start on ports of their own choice do not compete with the suite for ports."""

import re
from itertools import combinations

from support import ROOT, TEST_PORTS


def rust_range(file, name):
    source = (ROOT / file).read_text()
    [(start, end)] = re.findall(rf"^const {name}: Range<u16> = (\w+)\.\.(\w+);", source, re.MULTILINE)
    return range(int(start), int(end))


def test_the_suite_free_port_and_the_rust_agent_tests_have_separate_ranges():
    ranges = {
        "the suite": rust_range("conformance/runner/src/implementation/node/ports.rs", "PORTS"),
        "free_port": TEST_PORTS,
        "agents": rust_range("rust-node/tests/program/agent.rs", "PORTS"),
        "claims of agents": rust_range("rust-node/tests/program/agent.rs", "CLAIMS"),
    }
    overlaps = [
        (first, second) for first, second in combinations(ranges, 2) if set(ranges[first]) & set(ranges[second])
    ]

    assert overlaps == []
