"""Lets the tests of several pytest processes share the machine, or lets one test have the machine to itself."""

import fcntl


class MachineShare:
    """One test's part in a readers-writer lock between processes."""

    def __init__(self, directory):
        self._directory = directory

    def __enter__(self):
        self._lock = (self._directory / "running-tests.lock").open("w")
        self._acquire(fcntl.LOCK_SH)
        return self

    def __exit__(self, *_):
        self._lock.close()

    def make_exclusive(self):
        """Waits for the other running tests to finish, and then keeps the machine until this test has finished."""
        # Two tests that kept their shares while waiting would deadlock.
        fcntl.flock(self._lock, fcntl.LOCK_UN)
        self._acquire(fcntl.LOCK_EX)

    def _acquire(self, mode):
        # Without the queue, new tests would keep overtaking a test that waits for the whole machine.
        with (self._directory / "waiting-tests.lock").open("w") as queue:
            fcntl.flock(queue, fcntl.LOCK_EX)
            fcntl.flock(self._lock, mode)
