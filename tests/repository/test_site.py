"""A process that hangs cannot keep a system test from finishing."""

import os
import select
import signal

import pytest

from support import PATIENCE
from support.site import Site


def test_close_kills_a_process_that_ignores_sigterm_and_its_children(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    site = Site("no node", tmp_path)
    site.start("deaf", "sh", "-c", f"trap '' TERM; sleep {2 * PATIENCE:.0f} >pipe & wait")

    # Opening the pipe waits for the child, and the pipe ends when the child exits.
    with (tmp_path / "pipe").open() as pipe:
        with pytest.warns(UserWarning, match="deaf"):
            site.close(patience=0.1)
        assert site.processes["deaf"].returncode == -signal.SIGKILL
        assert select.select([pipe], [], [], PATIENCE)[0], "the child is still running"
