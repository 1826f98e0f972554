"""The node in a process whose standard library gevent has patched, such as a gunicorn worker."""

from __future__ import annotations

import subprocess
import sys
from importlib.util import find_spec

import pytest
from support import NODE

from mumbai_gossip._runtime.loop import _SHORT_LOOKUP_INTERVAL_SECONDS

STEPS = [
    "from mumbai_gossip import ProductionGossipProtocol",
    "node = ProductionGossipProtocol('a', '127.0.0.1', 0)",
    "node.start()",
    "for number in range(50): node.register('k', number)",
    "gevent.spawn(node.set_local_data, 'from a greenlet', 1).get()",
    "assert (node.get_cluster_data('k'), len(node.entries())) == (49, 2)",
    "node.stop()",
]


@pytest.mark.skipif(not find_spec("gevent"), reason="the package gevent is not installed")
@pytest.mark.parametrize("options", ["", "queue=False"])
@pytest.mark.parametrize("step", range(4), ids=["before import", "before constructor", "before start", "after start"])
def test_the_node_works_whenever_gevent_patches(step: int, options: str) -> None:
    lines = ["import gevent.monkey", *STEPS[:step], f"gevent.monkey.patch_all({options})", *STEPS[step:]]
    subprocess.run([sys.executable, "-c", "\n".join(lines)], cwd=NODE, check=True, timeout=60)


@pytest.mark.skipif(not find_spec("gevent"), reason="the package gevent is not installed")
def test_a_slow_import_after_gevent_has_patched_does_not_deadlock_the_process() -> None:
    lines = [
        "import sys, time, gevent.monkey",
        *STEPS[:3],
        f"block, delays = time.sleep, [{2 * _SHORT_LOOKUP_INTERVAL_SECONDS}]",
        "gevent.monkey.patch_all()",
        # The node's thread for seeds wakes while the next module is loading.
        "sys.addaudithook(lambda event, _: event == 'exec' and delays and block(delays.pop()))",
        *STEPS[3:],
    ]
    subprocess.run([sys.executable, "-c", "\n".join(lines)], cwd=NODE, check=True, timeout=60)
