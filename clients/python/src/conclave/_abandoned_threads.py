"""Keeps a lock, term, item or task until the threads have ended whose await a cancellation of its work has abandoned.

A cancelled asyncio.to_thread() returns at once while its function goes on, which would then overlap with the next holder. asyncio has no
hook for this, and no way to read a loop's default executor. But asyncio.to_thread(), Django's sync_to_async() and most libraries call
the loop's run_in_executor(), so that method is wrapped. A context variable tells it under which grants it is called.
"""
import asyncio
import concurrent.futures
import contextvars
import functools
import inspect
import socket
import sys
import threading
from collections.abc import Callable
from typing import Any, ParamSpec, TypeVar

from ._grant import Grant
from ._log import log

P = ParamSpec("P")
T = TypeVar("T")

# Neither the end of a cancellation nor that of anyio's threads is announced, so both are looked for at this interval.
LOOK_INTERVAL = 0.02

_watches: contextvars.ContextVar[tuple["ThreadWatch", ...]] = contextvars.ContextVar("conclave_thread_watches", default=())


class _Call:
    """One call of run_in_executor(). `work` is done when its function has ended, or will never begin."""

    def __init__(self, awaited: asyncio.Future[Any], work: concurrent.futures.Future[Any]) -> None:
        self.awaited = awaited
        self.work = work
        self.caller = asyncio.current_task(awaited.get_loop())


class ThreadWatch:
    """Follows the threads that the current task, and the tasks that it makes, start from now on. Only the task's loop uses it."""

    def __init__(self, grant: Grant) -> None:
        task = asyncio.current_task()
        assert task
        self._grant = grant
        self._task: asyncio.Task[Any] | None = task
        self._earlier_cancellations = task.cancelling()
        self._calls: set[_Call] = set()
        # The library has cancelled the task. That counts even if the function then calls uncancel().
        self.has_cancelled = False
        loop = task.get_loop()
        if not isinstance(loop.run_in_executor, _RunInExecutor):
            loop.run_in_executor = _RunInExecutor(loop.run_in_executor)  # type: ignore[method-assign, assignment]
        # The variable is never reset, because a block may end in another context than it has begun in.
        _watches.set((*_open_watches(), self))

    async def __aenter__(self) -> None:
        pass

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        try:
            await self.wait(kind)
        finally:
            self._task = None
            self._calls.clear()

    @property
    def is_open(self) -> bool:
        return self._task is not None

    def add(self, call: _Call) -> None:
        self._calls.add(call)
        call.awaited.add_done_callback(lambda _: self._forget_unless_abandoned(call))

    async def wait(self, kind: type[BaseException] | None, *_: object) -> None:
        """Takes the arguments of __aexit__(), and returns when no abandoned thread runs. A further cancellation is raised only then."""
        # A coroutine whose loop was closed cannot await, and a forked child has none of the threads.
        if kind is GeneratorExit or self._grant.is_inherited or not self._is_cancelled() or not self._has_abandoned_thread():
            return
        log.warning("Conclave: the work on %r was cancelled, but a thread that it awaited is still running. The work ends only when that "
                    "thread does, so have it call check() between its steps", self._grant.name)
        cancellation = None
        while self._has_abandoned_thread():
            try:
                await asyncio.sleep(LOOK_INTERVAL)
            except asyncio.CancelledError as error:
                cancellation = error
        log.info("Conclave: the threads of the work on %r have ended", self._grant.name)
        if cancellation:
            raise cancellation

    def _is_cancelled(self) -> bool:
        return self._task is not None and (self.has_cancelled or self._task.cancelling() > self._earlier_cancellations)

    def _forget_unless_abandoned(self, call: _Call) -> None:
        """The function's own asyncio.timeout() cancels the task too, but takes that back. Its thread is then the function's affair."""
        if call.awaited.cancelled() and not call.work.done() and self._is_cancelled():
            call.awaited.get_loop().call_later(LOOK_INTERVAL, self._forget_unless_abandoned, call)
        else:
            self._calls.discard(call)

    def _has_abandoned_thread(self) -> bool:
        def is_abandoned(call: _Call) -> bool:
            # gather() raises as soon as one of its tasks has ended, while the cancellation of another may not have reached its await.
            is_on_its_way = call.caller is not None and call.caller is not self._task and call.caller.cancelling() > 0
            return not call.work.done() and (call.awaited.cancelled() or is_on_its_way)

        return any(map(is_abandoned, self._calls)) or any(map(self._was_abandoned_by_anyio, threading.enumerate()))

    def _was_abandoned_by_anyio(self, thread: threading.Thread) -> bool:
        """anyio, and so FastAPI, has threads of its own. From 4.17 on it waits for them. Before that, only their variables tell."""
        if thread.name != "AnyIO worker thread" or not getattr(getattr(thread, "queue", None), "unfinished_tasks", 0):
            return False
        frame = sys._current_frames().get(thread.ident or 0)
        while frame and frame.f_code is not type(thread).run.__code__:
            frame = frame.f_back
        match dict(frame.f_locals) if frame else None:
            case {"context": contextvars.Context() as context, "future": asyncio.Future() as future}:
                return future.cancelled() and self in context.get(_watches, ())
        return False


def innermost_watch() -> ThreadWatch:
    return _open_watches()[-1]


def _open_watches() -> list[ThreadWatch]:
    return [watch for watch in _watches.get() if watch.is_open]


class _RunInExecutor:
    """Takes the place of one loop's run_in_executor(). It changes nothing for calls outside the work under a grant."""

    def __init__(self, original: Callable[..., asyncio.Future[Any]]) -> None:
        self._original = original

    def __call__(self, executor: concurrent.futures.Executor | None, func: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
        watches = _open_watches()
        # The loop's own lookups do no work, and may hang in an outage. A coroutine function is for the loop to refuse.
        if not watches or func in (socket.getaddrinfo, socket.getnameinfo) or inspect.iscoroutinefunction(func):
            return self._original(executor, func, *args)
        if executor is None:
            work: concurrent.futures.Future[Any] = concurrent.futures.Future()
            awaited = self._original(None, functools.partial(_call_unless_cancelled, work, func), *args)
            awaited.add_done_callback(lambda _: work.cancel())
        else:
            # The function stays as it is, because a pool of processes pickles it.
            spy = _Spy(executor)
            awaited = self._original(spy, func, *args)
            work = spy.submitted
        call = _Call(awaited, work)
        for watch in watches:
            watch.add(call)
        return awaited


def _call_unless_cancelled(work: concurrent.futures.Future[None], function: Callable[..., T], *arguments: Any) -> T | None:
    if not work.set_running_or_notify_cancel():
        return None
    try:
        return function(*arguments)
    finally:
        work.set_result(None)


class _Spy(concurrent.futures.Executor):
    """Keeps the executor's future, which the loop does not hand out."""

    submitted: concurrent.futures.Future[Any]

    def __init__(self, executor: concurrent.futures.Executor) -> None:
        self._executor = executor

    def submit(self, function: Callable[P, T], /, *arguments: P.args, **options: P.kwargs) -> concurrent.futures.Future[T]:
        self.submitted = self._executor.submit(function, *arguments, **options)
        return self.submitted
