"""Runs the application's function for the items of a pool or the tasks of queues. The coroutines run on the IO thread.

Each worker has a session of its own, because a session can consume only one list of queues, and because closing the
session returns whatever was assigned at the last moment.
"""
import abc
import asyncio
import concurrent.futures
import contextlib
import functools
import math
import os
import re
import secrets
import socket
import traceback
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from ._assignments import AssignmentId, Assignments
from ._engine import FEATURE_LEVEL_TIMEOUT, Engine, Retries
from ._errors import Error, Lost, NotApplied, Rejected
from ._grant import Grant
from ._keys import Transaction
from ._operations import RETRY_DELAY, Ended, ItemsUpdated, Stage
from ._runtime import log, now, spawn
from ._session import Session
from ._wire import Message, Value, bytes_field, checked_count, checked_name, checked_seconds, encode, int_field, shorten

TASK_DELAY_MAX = 30 * 24 * 3600


@dataclass(frozen=True)
class Work:
    """What the application's function is given."""

    grant: Grant
    source: str
    value: bytes
    failed_attempts: int


# Starts the application's function, on a new thread or on the application's event loop.
StartWork = Callable[[Work], concurrent.futures.Future[None]]


@dataclass(eq=False)
class Job:
    """An assignment, from its arrival until it is reported."""

    session: Session
    id: AssignmentId
    item: Message
    grant: Grant | None = None  # This is set once the work starts.
    is_called_off: bool = False

    @property
    def key(self) -> str:
        return f"{self.id.source}/{self.id.name}"

    def call_off(self, reason: str, message: str, is_lost: bool = False) -> None:
        self.is_called_off = True
        if self.grant is None:
            self.session.wake()
        elif is_lost:
            self.grant.lose(reason, message)
        else:
            self.grant.stop(reason, message)


class Worker(abc.ABC):
    def __init__(self, engine: Engine, activity: str, start_work: StartWork, name: str | None, capacity: int, ride_out: bool) -> None:
        self._engine = engine
        self._name = _name_of_this_process() if name is None else checked_name(name)
        self._retries = Retries(activity)
        self._start_work = start_work
        self._ride_out = ride_out
        # The cluster stops counting work that was lost, but its function may still be running.
        self._slots = asyncio.Semaphore(capacity)
        self._jobs: dict[AssignmentId, Job] = {}
        self._latest_runs: dict[str, asyncio.Task[None]] = {}
        self._session: Session | None = None
        self._registrar: asyncio.Task[None] | None = None
        self._is_draining = False

    @abc.abstractmethod
    async def _register(self, session: Session) -> None:
        """Asks for work, and returns when that must be done again."""

    @abc.abstractmethod
    async def _unregister(self, session: Session) -> None:
        """Asks for no more work."""

    @abc.abstractmethod
    def _report_of(self, job: Job, failure: BaseException | None) -> tuple[str, Message]:
        """Returns the operation that ends a job whose function has returned or failed by itself."""

    def _grant_of(self, job: Job) -> Grant:
        return Grant(job.session.core, job.id.name, job.id.token, f"/.conclave/owned/{job.key}", self._ride_out)

    async def run(self) -> None:
        """Returns after drain() or stop(), once all functions have ended."""
        if self._engine.is_draining or self._engine.is_closed or self._is_draining:
            return
        self._engine.add(self)
        self._registrar = spawn(self._stay_registered())
        await asyncio.wait([self._registrar])
        error = None if self._registrar.cancelled() else self._registrar.exception()
        if error:
            self.stop()
        if self._session:
            if self._jobs:
                await self._unregister(self._session)
            while self._latest_runs:
                await asyncio.wait(self._latest_runs.values())
            await self._session.close()
        self._engine.remove(self)
        if error:
            raise error

    def drain(self) -> None:
        self._is_draining = True
        if self._registrar:
            self._registrar.cancel()
        if self._session:
            self._session.wake()

    def stop(self) -> None:
        self.drain()
        for job in self._jobs.values():
            job.call_off("CLIENT_CLOSED" if self._engine.is_closed else "CANCELLED", "the worker is ending")

    async def _stay_registered(self) -> None:
        while True:
            if self._session is None or self._session.core.has_ended:
                self._session = Session(self._engine.cluster, functools.partial(self._on_items, Assignments()))
            try:
                await self._register(self._session)
            except Error as error:
                await self._retries.pause_or_raise(error)

    def _on_items(self, assignments: Assignments, session: Session, update: ItemsUpdated) -> None:
        changes = assignments.apply(update)
        for assignment, item in changes.assigned.items():
            job = self._jobs[assignment] = Job(session, assignment, item)
            self._latest_runs[job.key] = spawn(self._run_job(job, self._latest_runs.get(job.key), assignments))
        for assignment in self._jobs.keys() & changes.lost:
            self._jobs[assignment].call_off("NOT_OWNER", "this worker no longer owns it", is_lost=True)
        for assignment in self._jobs.keys() & changes.wanted:
            self._jobs[assignment].call_off("WANTED", "it is to be handed over")

    async def _run_job(self, job: Job, previous_run: asyncio.Task[None] | None, assignments: Assignments) -> None:
        def on_reported(result: asyncio.Future[Ended]) -> None:
            # After any other outcome the event stream reports a loss, or the session has ended.
            if result.result().outcome == "done":
                assignments.on_returned(job.id, int_field(result.result().answer, "revision"))

        try:
            # An item that was lost can come back with a new token while its old function is still stopping.
            if previous_run:
                await asyncio.wait([previous_run])
            async with self._slots:
                report = await self._work_on(job)
            reported = job.session.start(job.session.operations.submit(*report))
            reported.add_done_callback(on_reported)
            await asyncio.wait([reported], timeout=self._engine.options.timeout)
        finally:
            self._jobs.pop(job.id, None)
            if self._latest_runs[job.key] is asyncio.current_task():
                del self._latest_runs[job.key]

    async def _work_on(self, job: Job) -> tuple[str, Message]:
        session = job.session

        def is_too_late() -> bool:
            return job.is_called_off or self._is_draining or session.core.has_ended

        value = await self._value_of(job)
        await session.wait_until(lambda: session.may_work() or is_too_late())
        if value is None or is_too_late():
            return _give_back(job)
        grant = session.grants[job] = job.grant = self._grant_of(job)
        result = asyncio.wrap_future(self._start_work(Work(grant, job.id.source, value, int_field(job.item, "attempts"))))
        await asyncio.wait([result])
        del session.grants[job]
        failure = None if result.cancelled() else result.exception()
        was_interrupted = result.cancelled() or (grant.was_told_to_stop if failure is None else grant.explains(failure))
        grant.lose("RELEASED", "its function has ended")
        if was_interrupted:
            return _give_back(job)
        if failure is not None:
            log.error("Conclave: the work on %r has failed", job.key, exc_info=failure)
        return self._report_of(job, failure)

    async def _value_of(self, job: Job) -> bytes | None:
        if not job.item.get("large"):
            return bytes_field(job.item, "value")
        try:
            found = (await Transaction(get=job.key).commit(self._engine)).read[0]
        except Error as error:
            await self._retries.pause(error)
            return None
        return found.value if found else None


class PoolWorker(Worker):
    def __init__(self, engine: Engine, pool: str, start_work: StartWork, *, name: str | None, address: Value, capacity: int,
                 weight: int, ride_out: bool) -> None:
        super().__init__(engine, f"serve {pool!r}", start_work, name, checked_count("capacity", capacity, 4000), ride_out)
        self._serve: Message = {"pool": checked_name(pool), "worker": self._name, "address": encode(address), "capacity": capacity,
                                "weight": checked_count("weight", weight, 1000)}
        self._has_served = False

    async def _register(self, session: Session) -> None:
        pool = self._serve["pool"]
        # After the first time, a successor may have taken the name, and must not be evicted.
        claim = session.operations.claim("serve", {**self._serve, "if_free": self._has_served}, (f"{pool}.workers", self._name))
        ended = await session.start(claim)
        if ended.reason == "NO_POOL":
            raise Rejected("NO_POOL", f"the pool {pool!r} does not exist or is being deleted; `conclave pool create` makes one")
        if ended.outcome != "done":
            raise session.error_of(ended)
        self._has_served = True
        self._retries.on_success()
        await session.wait_until(lambda: claim.stage is not Stage.HELD)
        log.warning("Conclave: the pool %r has lost its worker %r, which serves again once the name is free", pool, self._name)

    async def _unregister(self, session: Session) -> None:
        try:
            # The cluster then recalls each item for its next owner.
            await session.perform("serve", {**self._serve, "capacity": 0, "update": True})
        except Error:
            self.stop()

    def _report_of(self, job: Job, failure: BaseException | None) -> tuple[str, Message]:
        if failure is None and not job.is_called_off:
            log.warning("Conclave: the function for %r returned while it still owned the item, so the item is given back", job.key)
        return _give_back(job)


class QueueWorker(Worker):
    def __init__(self, engine: Engine, queues: str | Sequence[str], start_work: StartWork, *, name: str | None, at_once: int,
                 ride_out: bool) -> None:
        super().__init__(engine, f"work on {queues!r}", start_work, name, checked_count("at_once", at_once, 1000), ride_out)
        names = [checked_name(queue) for queue in ([queues] if isinstance(queues, str) else queues)]
        self._consume: Message = {"queues": names, "worker": self._name, "capacity": at_once}

    async def _register(self, session: Session) -> None:
        ended = await session.start(session.operations.submit("consume", self._consume))
        if ended.outcome != "done":
            raise session.error_of(ended)
        self._retries.on_success()
        await session.wait_until(lambda: session.core.has_ended)

    async def _unregister(self, session: Session) -> None:
        with contextlib.suppress(Error):
            await session.perform("consume", {**self._consume, "capacity": 0})

    def _grant_of(self, job: Job) -> Grant:
        grant = super()._grant_of(job)
        grant.task_key = job.key
        # The task must still exist, and must not have been put again since it was assigned.
        grant.compares += [{"key": encode(job.key), "target": "MOD", "result": "GREATER", "mod_revision": 0},
                           {"key": encode(job.key), "target": "MOD", "result": "LESS", "mod_revision": job.id.token}]
        return grant

    def _report_of(self, job: Job, failure: BaseException | None) -> tuple[str, Message]:
        task = {"queue": job.id.source, "task": job.id.name, "token": job.id.token}
        if failure is None:
            return "done", task
        return "failed", {**task, "error": shorten("".join(traceback.format_exception_only(failure)).strip(), 256)}


async def add_task(engine: Engine, queue: str, encoded_value: str, name: str | None, delay: float) -> str:
    if not 0 <= checked_seconds("delay", delay) <= TASK_DELAY_MAX:
        raise Rejected("INVALID_OPTIONS", f"delay is in seconds, from zero to 30 days, not {delay}")
    name = secrets.token_hex(12) if name is None else checked_name(name)
    body = {"queue": checked_name(queue), "task": name, "payload": encoded_value, "delay_ms": math.ceil(delay * 1000)}
    started_at = now()
    while True:
        try:
            await engine.session().perform("enqueue", body)
            return name
        except (Lost, NotApplied) as error:
            # The session ended before the task was stored, so a new one can try again.
            if now() >= started_at + engine.options.timeout:
                raise NotApplied(error.reason, error.message) from None
        except Rejected as error:
            if error.reason != "NOT_YET" or now() >= started_at + FEATURE_LEVEL_TIMEOUT:
                raise
            await asyncio.sleep(RETRY_DELAY)


async def drain_workers(engine: Engine) -> None:
    engine.is_draining = True
    for activity in engine.activities:
        if isinstance(activity, Worker):
            activity.drain()


def _give_back(job: Job) -> tuple[str, Message]:
    return "give_back", {"pool": job.id.source, "item": job.id.name, "token": job.id.token}


def _name_of_this_process() -> str:
    host = re.sub(r"[^A-Za-z0-9._]", "-", socket.gethostname())[:100]
    return f"{host}-{os.getpid()}-{secrets.token_hex(2)}"
