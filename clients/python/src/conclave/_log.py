"""Hands log lines to the logger "conclave" on a thread of their own.

The application's handlers and filters may block or raise, and even asking for the level can wait for a lock. So no other thread of
the library touches the logging module, and neither does an event loop whose tasks must be cancelled in time.
"""
import contextlib
import contextvars
import logging
import os
import sys
import threading
import time
from queue import SimpleQueue
from typing import NamedTuple

from ._failures import release_frames, release_variables
from ._replies import Reply

# Further lines are dropped and counted while this many wait.
LINES_MAX = 1000

_logger = logging.getLogger("conclave")


class _Line(NamedTuple):
    level: int
    message: str
    arguments: tuple[object, ...]
    error: BaseException | None
    time: float
    file: str
    line_number: int
    function: str
    # A filter may read the application's context variables.
    context: contextvars.Context


class Log:
    """Any thread may write, and never waits. An error that is passed as `exc_info` loses its traceback once it is logged."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self._lines: SimpleQueue[_Line | Reply[None]] = SimpleQueue()
        self._dropped = 0
        self._is_started = False
        self._is_busy = False

    def start(self) -> None:
        if not self._is_started:
            threading.Thread(target=self._deliver_all, name="conclave-log", daemon=True).start()
            self._is_started = True

    def debug(self, message: str, *arguments: object, exc_info: BaseException | None = None) -> None:
        self._add(logging.DEBUG, message, arguments, exc_info)

    def info(self, message: str, *arguments: object) -> None:
        self._add(logging.INFO, message, arguments, None)

    def warning(self, message: str, *arguments: object) -> None:
        self._add(logging.WARNING, message, arguments, None)

    def error(self, message: str, *arguments: object, exc_info: BaseException | None = None) -> None:
        self._add(logging.ERROR, message, arguments, exc_info)

    def flush(self, timeout: float) -> None:
        """Waits until the lines so far are delivered."""
        if self._is_started:
            delivered: Reply[None] = Reply()
            self._lines.put(delivered)
            delivered.wait(timeout)

    def _add(self, level: int, message: str, arguments: tuple[object, ...], error: BaseException | None) -> None:
        with contextlib.suppress(MemoryError):
            if self._lines.qsize() >= LINES_MAX:
                self._dropped += 1
                if error is not None:
                    release_frames(error)
                return
            # A handler may report an error's variables, but they must not pile up behind one that is slow.
            if error is not None and (self._is_busy or not self._lines.empty()):
                release_variables(error)
            # The log's thread sets this too late if it is preempted just after it has taken the line from the queue.
            self._is_busy = True
            caller = sys._getframe(2)
            self._lines.put(_Line(level, message, arguments, error, time.time(), caller.f_code.co_filename, caller.f_lineno,
                                  caller.f_code.co_name, contextvars.copy_context()))

    def _deliver_all(self) -> None:
        while True:
            # A handler's error has nowhere to go. And unlike contextlib.suppress(), this statement needs no memory.
            try:  # noqa: SIM105
                self._deliver_next()
            except BaseException:
                pass

    def _deliver_next(self) -> None:
        if self._dropped and self._lines.empty():
            dropped, self._dropped = self._dropped, 0
            _logger.warning("Conclave: %d log lines were dropped, because the log's handlers did not keep up", dropped)
        line = self._lines.get()
        if isinstance(line, Reply):
            line.set_result(None)
            return
        self._is_busy = True
        try:
            line.context.run(_emit, line)
        finally:
            self._is_busy = False
            if line.error is not None:
                release_frames(line.error)


def _emit(line: _Line) -> None:
    if _logger.isEnabledFor(line.level):
        exc_info = None if line.error is None else (type(line.error), line.error, line.error.__traceback__)
        record = _logger.makeRecord(_logger.name, line.level, line.file, line.line_number, line.message, line.arguments, exc_info,
                                    line.function)
        record.relativeCreated -= (record.created - line.time) * 1000
        record.created, record.msecs = line.time, line.time % 1 * 1000 // 1
        _logger.handle(record)


log = Log()

# A forked child has no thread for the log yet, and must not repeat its parent's lines.
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=log.reset)
