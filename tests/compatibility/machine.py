"""Lets the tests of several pytest processes share the machine, or lets one test have the machine to itself."""

import fcntl


class MachineShare:
    """One test's part in a readers-writer lock between processes. A waiting writer keeps new readers out."""

    def __init__(self, directory):
        self._directory = directory

    def __enter__(self):
        self._lock = (self._directory / "running-tests.lock").open("w")
        self._acquire(fcntl.LOCK_SH)
        return self

    def __exit__(self, *_):
        self._lock.close()

    def make_exclusive(self):
        """Waits for the other running tests to finish. No further test starts until this test has finished."""
        # Two tests that kept their shares while waiting would deadlock.
        fcntl.flock(self._lock, fcntl.LOCK_UN)
        self._acquire(fcntl.LOCK_EX)

    def _acquire(self, mode):
        with (self._directory / "waiting-tests.lock").open("w") as queue:
            fcntl.flock(queue, fcntl.LOCK_EX)
            fcntl.flock(self._lock, mode)
