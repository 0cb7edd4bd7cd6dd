"""The threads on which one worker calls its function.

They are reused, because libraries such as Django keep a connection for each thread. One whose function has failed is not, because
its connection may be the cause. There is no limit here: the worker counts its places, and a thread past run_max has none.
"""
import contextvars
import threading
from collections.abc import Callable
from queue import SimpleQueue

from ._outcomes import Outcome
from ._replies import Reply
from ._runtime import run_in_thread
from ._work import Work

_Inbox = SimpleQueue[tuple[Work, Reply[Outcome]] | None]


class WorkerThreads:
    """`run` returns the outcome of the work, and whether its thread may be used again."""

    def __init__(self, run: Callable[[Work], tuple[Outcome, bool]]) -> None:
        self._run = run
        # The IO thread must wait for no lock, so each change of this list is a single call.
        self._idle: list[_Inbox] = []
        self._is_closed = False

    def start(self, work: Work) -> Reply[Outcome]:
        outcome: Reply[Outcome] = Reply()

        def on_end(thread: Reply[None]) -> None:
            try:
                thread.result()
            except Exception as error:
                outcome.set_exception(error)

        idle = self._take_idle()
        inbox: _Inbox = idle or SimpleQueue()
        inbox.put((work, outcome))
        if not idle:
            run_in_thread(f"conclave {work.key}", lambda: self._serve(inbox)).add_done_callback(on_end)
        return outcome

    def close(self) -> None:
        self._is_closed = True
        while inbox := self._take_idle():
            inbox.put(None)

    def _take_idle(self) -> _Inbox | None:
        try:
            return self._idle.pop()
        except IndexError:
            return None

    def _serve(self, inbox: _Inbox) -> None:
        while self._run_next(inbox):
            if self._is_closed:
                self.close()

    def _run_next(self, inbox: _Inbox) -> bool:
        if (order := inbox.get()) is None:
            return False
        work, reply = order
        try:
            threading.current_thread().name = f"conclave {work.key}"
            outcome, is_reusable = contextvars.Context().run(self._run, work)
            threading.current_thread().name = "conclave-idle"
            # This comes before the reply, or the next task could find no idle thread and start one too many.
            if is_reusable:
                self._idle.append(inbox)
        except BaseException as error:
            reply.set_exception(error)
            return False
        reply.set_result(outcome)
        return is_reusable
