"""A test that asks for the whole machine runs beside no other test."""

import time
from concurrent.futures import Future, wait
from threading import Barrier, Thread

from machine import MachineShare
from support import PATIENCE, wait_until


def start(function):
    """Runs a function in a daemon thread, so that a deadlock fails the test instead of hanging pytest."""
    future = Future()
    Thread(target=lambda: future.set_result(function()), daemon=True).start()
    return future


def test_an_exclusive_test_waits_for_the_running_tests_and_holds_back_new_tests(tmp_path):
    def exclusive_test():
        with MachineShare(tmp_path) as share:
            share.make_exclusive()

    def shared_test():
        with MachineShare(tmp_path):
            pass

    with MachineShare(tmp_path):
        exclusive = start(exclusive_test)
        wait_until("a new test is held back", lambda: not wait([start(shared_test)], timeout=0.3).done)
        assert not exclusive.done()
    exclusive.result(PATIENCE)


def test_running_tests_that_all_ask_for_the_machine_get_it_in_turn(tmp_path):
    all_started, running = Barrier(3), []

    def count_running_tests():
        with MachineShare(tmp_path) as share:
            all_started.wait(PATIENCE)
            share.make_exclusive()
            running.append(share)
            time.sleep(0.1)
            count = len(running)
            running.remove(share)
            return count

    tests = [start(count_running_tests) for _ in range(3)]
    assert [test.result(PATIENCE) for test in tests] == [1, 1, 1]
