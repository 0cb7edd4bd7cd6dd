"""Stops services at exit, while their tasks can still finish.

Before it calls the handlers of atexit, Python makes all executors refuse work, which fails each task that uses one. The only earlier
hook is private, so atexit remains as the fallback.
"""
import atexit
import contextlib
import importlib
import threading
from collections.abc import Callable

_stops: set[Callable[[], None]] = set()


def at_exit(stop: Callable[[], None]) -> None:
    _stops.add(stop)
    # Both kinds of handler are called newest first.
    atexit.unregister(_stop_all)
    atexit.register(_stop_all)
    with contextlib.suppress(KeyError, RuntimeError):
        importlib.import_module("concurrent.futures.thread")
        vars(threading)["_register_atexit"](_on_main_thread_end)


def not_at_exit(stop: Callable[[], None]) -> None:
    _stops.discard(stop)


def _on_main_thread_end() -> None:
    """A program may live on in other threads, and then its services do too."""
    if all(each.daemon or each is threading.current_thread() for each in threading.enumerate()):
        _stop_all()


def _stop_all() -> None:
    for stop in _stops.copy():
        not_at_exit(stop)
        stop()
