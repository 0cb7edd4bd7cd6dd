"""What Service.run() does with its process: it handles the signals that ask it to stop, and ends it when the time is up."""
import contextlib
import os
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from typing import Any, NoReturn

from ._log import log
from ._runtime import now, run_in_thread

# The log and the standard output each get this many seconds for their last lines.
FLUSH_TIMEOUT = 0.2
# Signals within this many seconds count as one. A signal to a process group comes twice if a wrapper such as `timeout` passes it on.
ECHO_TIME = 1.0

_earlier_handlers: dict[int, Any] = {}
_forking = threading.local()


@contextlib.contextmanager
def stopping_on_signals(stop: Callable[[], None]) -> Iterator[None]:
    """The first SIGTERM or SIGINT calls `stop`, and the second ends the process."""
    if threading.current_thread() is not threading.main_thread() or _earlier_handlers:
        raise RuntimeError("run() handles signals, so it needs the main thread for itself; elsewhere, use start() and stop()")
    first_at: float | None = None

    def on_signal(number: int, _: object) -> None:
        nonlocal first_at
        if first_at is None:
            first_at = now()
            stop()
        elif now() - first_at > ECHO_TIME:
            os._exit(128 + number)  # The default action would do nothing in a container's first process.

    try:
        for number in (signal.SIGTERM, signal.SIGINT):
            _earlier_handlers[number] = signal.signal(number, on_signal)
        yield
    finally:
        _restore_handlers()


def end_process() -> NoReturn:
    """An ordinary exit would wait for the asyncio tasks and the executors of the functions that have not stopped."""
    try:
        log.flush(FLUSH_TIMEOUT)
        run_in_thread("conclave-exit", sys.stdout.flush).wait(FLUSH_TIMEOUT)
    finally:
        os._exit(1)


def _restore_handlers() -> None:
    while _earlier_handlers:
        number, handler = _earlier_handlers.popitem()
        signal.signal(number, handler or signal.SIG_DFL)


def _hold_signals() -> None:
    """Python would drop a signal that reaches a child before the child has its handlers back."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, list(_earlier_handlers)) if _earlier_handlers else None


def _admit_signals() -> None:
    if (mask := getattr(_forking, "mask", None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


# With the service's handlers, a forked child would ignore Process.terminate().
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_restore_handlers)
    os.register_at_fork(before=_hold_signals, after_in_parent=_admit_signals, after_in_child=_admit_signals)
