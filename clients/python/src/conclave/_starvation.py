"""Warns before functions that compute in Python keep the IO thread from renewing the sessions.

A thread gives up the interpreter's lock for each system call, and then waits for it behind all threads that compute. A renewal
makes about ten such calls, and has a third of the TTL.
"""
import asyncio
import sys
import time

from ._log import log
from ._runtime import now

# The warning comes at a fraction of the delay at which renewals begin to fail.
_DELAY_PER_TTL_MAX = 1 / 200
# The delays vary widely, so they are averaged. Each new one has this weight.
_WEIGHT = 0.2


class StarvationWatch:
    def __init__(self, ttl: float) -> None:
        self._ttl = ttl
        self._mean_delay = 0.0
        self._has_warned = False

    async def run(self) -> None:
        pause = min(self._ttl / 50, 1.0)
        while not self._has_warned:
            started_at, cpu_before = now(), time.process_time()
            await asyncio.sleep(pause)
            self._on_sample(now() - started_at - pause, time.process_time() - cpu_before)

    def _on_sample(self, delay: float, cpu_seconds: float) -> None:
        limit = max(self._ttl * _DELAY_PER_TTL_MAX, 4 * sys.getswitchinterval())
        # A process that was paused is late too, but has not computed meanwhile. And no single delay is enough for a warning.
        self._mean_delay += _WEIGHT * (min(delay, cpu_seconds, 3 * limit) - self._mean_delay)
        if self._mean_delay > limit:
            self._has_warned = True
            log.warning("Conclave: threads that compute in Python delay each step of a renewal by %d ms or more, so the session may expire "
                        "and its work be lost. Python computes on one core anyway: run fewer functions at once in more processes, or "
                        "use a ProcessPoolExecutor. Otherwise call sys.setswitchinterval(0.0005), or raise ttl from %g.",
                        self._mean_delay * 1000, self._ttl)
