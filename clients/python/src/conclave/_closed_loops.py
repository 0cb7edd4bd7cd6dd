"""Cleans up after coroutines whose event loop the application has closed under them, because their `finally` blocks never run."""
import asyncio
import contextlib
import os
from collections.abc import Callable, Iterator

from ._runtime import Alarm, io_loop, now, recoverables

# An event loop tells nobody that it was closed, so the IO thread looks at this interval while anything depends on one.
LOOK_INTERVAL = 0.5


class ClosedLoops:
    """Any thread may add and discard. The cleanups run on the IO thread, and must not block."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self._cleanups: dict[object, tuple[asyncio.AbstractEventLoop, Callable[[], object]]] = {}
        self._alarm = Alarm(self._look)
        self._is_looking = False

    def add(self, key: object, loop: asyncio.AbstractEventLoop, cleanup: Callable[[], object]) -> None:
        self._cleanups[key] = (loop, cleanup)
        if not self._is_looking:
            io_loop().call_soon_threadsafe(self._look)

    def discard(self, key: object) -> None:
        self._cleanups.pop(key, None)

    @contextlib.contextmanager
    def guarding(self, cleanup: Callable[[], object]) -> Iterator[None]:
        """Calls `cleanup` if the running event loop is closed before the block has ended."""
        key = object()
        try:
            self.add(key, asyncio.get_running_loop(), cleanup)
            yield
        finally:
            self.discard(key)

    def recover(self) -> None:
        self._alarm = Alarm(self._look)
        self._look()

    def _look(self) -> None:
        recoverables.add(self)
        self._is_looking = False
        # The newest comes first, as when a stack unwinds: a wait for a lock must be cancelled before its claim is released.
        for key, (loop, cleanup) in reversed(self._cleanups.copy().items()):
            if loop.is_closed() and key in self._cleanups:
                cleanup()
                self.discard(key)
        if self._cleanups:
            self._is_looking = True
            self._alarm.ring_by(now() + LOOK_INTERVAL)


closed_loops = ClosedLoops()

if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=closed_loops.reset)
