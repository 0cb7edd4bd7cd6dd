"""Waits for a task's outcome, and turns it into a result or an error."""
import asyncio
import contextlib
import math

from . import _limits
from ._administration import TaskDescription, _task_of
from ._deadlocks import slot_that_needs
from ._engine import RESTART_DELAY, Engine
from ._errors import NotApplied, Rejected, TaskDead
from ._http import NoAnswer
from ._runtime import now
from ._wire import Message, Seconds, checked_name, checked_seconds

# A server holds a wait until the end of the present round of this many seconds. All waits that are left then begin the next round
# together, in a few batches, which frees the other connections for new callers.
ROUND = 1.0
# The next round begins this much later, when the last answers of the previous one have come.
ROUND_GAP = 0.05
# After the caller's time is up, the last question has this many seconds for its answer.
LAST_ANSWER_TIMEOUT = 2.0

_PATH = "/v1/queue/outcome"


class ResultWait:
    """ask() runs on the IO thread, and the other methods on the caller's."""

    def __init__(self, queue: str, task: str, timeout: Seconds | None, workers_keep_results: bool = False) -> None:
        self._request: Message = {"queue": checked_name(queue), "task": checked_name(task), "workers_keep_results": workers_keep_results}
        self._key = f"{queue}/{task}"
        self._slot = slot_that_needs(queue)
        self._seconds = math.inf if timeout is None else checked_seconds("timeout", timeout)
        if not self._seconds >= 0:
            raise Rejected("INVALID_OPTIONS", f"timeout is in seconds, from 0, or None for no limit, not {timeout}")

    async def ask(self, engine: Engine) -> TaskDescription:
        """Describes the task when it is done or dead, or when the time is up."""
        deadline = now() + self._seconds
        return _task_of(await (self._wait_in_time(engine, deadline) if self._seconds else self._ask_now(engine)))

    def result_of(self, task: TaskDescription) -> bytes:
        if task.state == "DEAD":
            raise TaskDead("TASK_DEAD", f"the task {self._key!r} is dead: {task.error}", task.error, task.stack_trace)
        if task.state != "DONE":
            failure = f", and its last attempt has failed with {task.error}" if task.error else ""
            raise NotApplied("TASK_NOT_FINISHED", f"the task {self._key!r} has not finished in time; its state is {task.state}{failure}")
        if task.result is not None:
            return task.result
        if task.result_state == "RESULT_KEPT":
            raise Rejected("PERMISSION_DENIED", f"the task {self._key!r} is done, but this user may not read its result")
        raise lost_result_error(self._key, task.result_state) or Rejected(
            "RESULTS_NOT_KEPT", f"the task {self._key!r} is done, but only its name is remembered; "
                                "the queue's setting keep_result says how long a result is kept")

    def _observe(self, task: Message | None) -> None:
        if self._slot:
            self._slot.watch.observe(self, self._slot, self._request["queue"], task)

    async def _ask_now(self, engine: Engine) -> Message:
        engine.check_open()
        return await engine.cluster.call(_PATH, self._request, is_read=True)

    async def _wait_in_time(self, engine: Engine, deadline: float) -> Message:
        try:
            async with asyncio.timeout(None if deadline == math.inf else max(deadline - now(), 0) + LAST_ANSWER_TIMEOUT):
                return await self._wait(engine, deadline)
        except TimeoutError:
            raise engine.cluster.outage_error() from None
        finally:
            self._observe(None)

    async def _wait(self, engine: Engine, deadline: float) -> Message:
        """Only the ordinary calls judge a server and choose the next one, so a wait that a server holds never counts as its silence."""
        while True:
            try:
                task = await self._ask_now(engine)
            except (NotApplied, Rejected) as error:
                if now() >= deadline or not (isinstance(error, NotApplied) or engine.cluster.waits_out(error)):
                    raise
                self._observe(None)
                await asyncio.sleep(RESTART_DELAY)
                continue
            if _is_finished(task) or now() >= deadline:
                return task
            self._observe(task)
            if finished := await self._wait_at_server(engine, deadline):
                return finished

    async def _wait_at_server(self, engine: Engine, deadline: float) -> Message | None:
        """Returns None at the deadline, and after any trouble."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(None if deadline == math.inf else deadline - now()):
                while not engine.is_closed:
                    ends_at = (now() // ROUND + 1) * ROUND
                    seconds = max(ends_at - now(), 0)
                    try:
                        task = await engine.cluster.hold(_PATH, self._request | {"wait_ms": int(seconds * 1000)}, seconds)
                    except (NoAnswer, Rejected):
                        await asyncio.sleep(RESTART_DELAY)
                        break
                    if _is_finished(task):
                        return task
                    self._observe(task)
                    await asyncio.sleep(ends_at + ROUND_GAP - now())
        return None


def lost_result_error(key: str, result_state: str) -> Rejected | None:
    if result_state == "RESULT_TOO_LARGE":
        return Rejected("RESULT_TOO_LARGE", f"the task {key!r} is done, but its result had more than "
                                            f"{_limits.TASK_RESULT_BYTES_MAX:,} bytes; store it elsewhere, and return its address")
    if result_state == "RESULT_DROPPED":
        return Rejected("RESULT_DROPPED", f"the task {key!r} is done, but its result was dropped, because the cluster was out of room")
    return None


def _is_finished(task: Message) -> bool:
    return task.get("state") in ("DONE", "DEAD")
