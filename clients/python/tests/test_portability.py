"""What the client does on systems other than Linux, as far as Linux can show it."""
import pytest
from support import run_python

from conclave._runtime import PortableClock

WITHOUT_LINUX = """
import asyncio, concurrent.futures.thread, os, secrets, selectors, ssl, sys, time
sys.platform = "other"
del os.fork, os.register_at_fork, selectors.PollSelector, selectors.EpollSelector, time.clock_gettime, time.CLOCK_BOOTTIME
import conclave
with conclave.connect() as client, client.lock("portable") as held:
    print(0 < held.remaining <= 10)
"""


def test_it_takes_a_lock_without_the_calls_that_windows_lacks(site):
    assert run_python(WITHOUT_LINUX, site.environment).strip() == "True"


@pytest.mark.parametrize("steps, expected", [([(1, 61), (1, 1)], 62), ([(1, -3600), (0, 20)], 21), ([(1, 1.01), (1, 0.99)], 2)],
                         ids=["suspended", "set back, then suspended", "coarse"])
def test_the_clock_counts_the_larger_of_two_times(steps, expected):
    monotonic, wall = 0, 1.8e9
    clock = PortableClock(lambda: monotonic, lambda: wall)
    readings = []
    for monotonic_step, wall_step in steps:
        monotonic, wall = monotonic + monotonic_step, wall + wall_step
        readings.append(clock.read())
    assert readings == sorted(readings) and readings[-1] == pytest.approx(expected)
