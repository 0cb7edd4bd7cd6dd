"""What the services for threads and for asyncio share: the registration of functions, and what a run does for each."""
import abc
import annotationlib
import asyncio
import contextlib
import contextvars
import datetime
import functools
import inspect
import math
import os
import weakref
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Unpack

from . import _aio, _limits, _threads
from ._administration import HasQueue, QueueSettings, _pool_settings, _wire_settings, queue_of
from ._declarations import declare_pool, declare_queue, declare_schedule
from ._errors import NotApplied, Rejected
from ._handles import Guard
from ._item_record import ItemRecord
from ._job_worker import JobQueue, JobWorker
from ._jobs import Definition
from ._log import log
from ._new_tasks import NewTask, queue_and_value
from ._offers import check_has_prepare
from ._options import Arguments, Endpoints
from ._replies import Reply, finished
from ._runtime import now, submit
from ._service_run import Part, Run, subject
from ._signals import stopping_on_signals
from ._wire import Message, Seconds, Value, checked_count, checked_milliseconds, checked_name, checked_seconds, encode
from ._workers import checked_run_max

Function = Callable[[Any], Any]
# Jobs, and the names of queues, pools, elections and schedules.
Only = Iterable[str | HasQueue] | None

# Kubernetes kills a process 30 seconds after SIGTERM.
GRACE = 25.0
# A leader that has failed campaigns again after this many seconds. The pause doubles while it keeps failing.
LEADER_PAUSE_MIN = 1.0
LEADER_PAUSE_MAX = 10.0
# A leader's function is reported when it has ended this many terms in a row by returning within LEADER_PAUSE_MIN.
SHORT_TERMS_MAX = 3
# The jobs of a service run this many tasks at a time by default.
JOBS_AT_ONCE = 8
# Those without a limit of their own are one part of the service.
JOBS = "the jobs"
# That of Client.serve().
DEFAULT_CAPACITY = 100
# A wait for readiness polls, so that it works on any thread or event loop, and can begin before the start.
READY_INTERVAL = 0.01
# In a test, a start waits this long for readiness. It must not fail, because the test may have stopped the server on purpose.
TEST_START_TIMEOUT = 5.0

# The service whose function is running.
current_service: contextvars.ContextVar[object] = contextvars.ContextVar("conclave.service", default=None)
_started: weakref.WeakSet[BaseService] = weakref.WeakSet()


def running_services() -> list[BaseService]:
    return [service for service in list(_started) if service._is_running]


@dataclass(frozen=True)
class Registered:
    part: Part
    names: Sequence[str]  # by which `only` chooses it
    ready_with: str  # see Run.unregistered


class LeaderFailed(BaseException):
    """Makes elect() resign and end. It is no Exception, because elect() would log that a second time."""


def judge_leader(term: Guard, error: BaseException) -> None:
    """Returns only if the error says that the term is over."""
    if not term._grant.explains(error):
        log.error("Conclave: the leader of %r has failed, so it resigns and campaigns again", term.name, exc_info=error)
        raise LeaderFailed from None


def check_call(function: Function, role: str, argument: str = "the task, item or term") -> None:
    """Otherwise the mistake would use up the attempts of all tasks, or show only at a cron line's first run."""
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(f"{role} is a bare generator, whose body would never run: {function!r}")
    try:
        # An annotation may name a class that is defined later, or only for type checkers.
        inspect.signature(function, follow_wrapped=False, annotation_format=annotationlib.Format.STRING).bind(None)
    except ValueError:
        pass  # Some built-in functions have no signature.
    except TypeError as error:
        raise TypeError(f"{role} must take {argument} as its one argument: {error}") from None


def _schedule_part(name: str, expression: str, queue: str, value: Value | None, time_zone: str | datetime.tzinfo | None,
                   late_max: Seconds | None, start_within: Seconds | None, allow_overlap: bool | None) -> Registered:
    line: Message = {"expression": expression, "queue": queue, "allow_overlap": allow_overlap,
                     "time_zone": time_zone and str(time_zone), "value": None if value is None else encode(value)}
    line |= {f"{option}_ms": checked_milliseconds(option, seconds, _limits.LATE_MAX)
             for option, seconds in (("late_max", late_max), ("start_within", start_within)) if seconds is not None}
    named = {field: setting for field, setting in line.items() if setting is not None}
    election = f"{name}.declarer"

    async def part(run: Run) -> None:
        engine = run.declarer._engine.get()

        async def declare(term: _aio.Held) -> None:
            await declare_schedule(engine, name, named, may_change=True)
            await term.wait()

        # A bad line must end the first copy of its release, and not all of them once the old release is gone.
        if await run.unless_stopped(declare_schedule(engine, name, named, may_change=False)):
            await run.unless_stopped(run.declarer.elect(election, declare))

    return Registered(part, [name], subject("election", election))


class BaseService(abc.ABC):
    client: _threads.Client | _aio.Client

    def __init__(self, endpoints: Endpoints, grace: Seconds, keep: Seconds, around: Function | None, at_once: int,
                 options: Arguments) -> None:
        if not checked_milliseconds("grace", grace, _limits.TTL_MAX):
            raise Rejected("INVALID_OPTIONS", "grace must be above zero")
        checked_milliseconds("keep", keep, _limits.POOL_REJOIN_MAX)
        if around is not None and (not callable(around) or inspect.iscoroutinefunction(around)):
            raise TypeError(f"around must be a function that takes a task, item or term and returns a context manager, not {around!r}")
        self._endpoints, self._options = endpoints, options
        self._grace, self._keep = checked_seconds("grace", grace), checked_seconds("keep", keep)
        self._around: Function = around or contextlib.nullcontext
        check_call(self._around, "around, which returns a context manager,")
        self._at_once = checked_count("at_once", at_once, _limits.TASKS_PER_WORKER_MAX)
        self._parts: dict[str, Registered] = {}
        self._jobs: dict[str, Definition] = {}
        self._job_queues: dict[str, JobQueue] = {}  # of the jobs that share the service's at_once
        self._jobs_on_dead: dict[str, str] = {}
        # The part to which each running call of a function belongs.
        self._working: dict[object, str] = {}
        self._worked_queues: set[str] = set()
        self._queue_settings: dict[str, QueueSettings] = {}
        self._short_terms: dict[str, int] = {}
        self._last_run: Run | None = None

    @abc.abstractmethod
    def _wrap(self, function: Function, what: str, is_leader: bool) -> Function:
        """Checks the function's kind, and puts the hook around it."""

    @abc.abstractmethod
    def _counted(self, function: Function, what: str) -> Function:
        """Makes the calls of a pool's prepare() or discard() count as the service's work. The hook is not put around them."""

    @abc.abstractmethod
    def _job_handler(self) -> Function:
        """Returns the function that runs a task of any job."""

    @abc.abstractmethod
    def _check_kind(self, function: Callable[..., object]) -> None:
        """Refuses an async function in a service for threads, and the reverse."""

    @abc.abstractmethod
    def _caller(self) -> Callable[[Callable[[], Any]], Awaitable[object]]:
        """Returns Run.call for a run that starts now."""

    @property
    def is_healthy(self) -> bool:
        """This is true from the start until the service stops or fails. It stays true in an outage, which no restart would mend."""
        return self._run is not None and not self._run.is_stopping

    @property
    def is_ready(self) -> bool:
        """This is true once all parts are declared and registered, until the service stops or fails. An outage does not take it back.

        It is false while a pool's worker has failed three different items, and none has yet lasted 10 seconds. It is also false while
        the worker owns items, and has yet to prepare its first one.
        """
        run = self._run
        return run is not None and not run.is_stopping and not run.awaited()

    @property
    def error(self) -> BaseException | None:
        """What has ended the service since its last start, such as a missing permission."""
        return self._run.error if self._run else None

    def work[F: Function](self, queue: str | Sequence[str], *, at_once: int = 1, name: str | None = None, ride_out: bool = False,
                          run_max: Seconds | None = None, **settings: Unpack[QueueSettings]) -> Callable[[F], F]:
        """Decorates the function for a queue's tasks. The options are those of Client.work() and Client.create_queue().

        Several queues share `at_once`, and each has the settings. One is served only while those before it have nothing.
        """
        _wire_settings(settings)
        queues = [checked_name(each) for each in (queue if isinstance(queue, Sequence) and not isinstance(queue, str) else [queue])]
        if not queues:
            raise ValueError("the list of queues is empty")
        for each in queues:
            if each in self._jobs:
                raise ValueError(f"the service already has a job for the queue {each!r}")
            if settings and self._queue_settings.setdefault(each, settings) != settings:
                raise ValueError(f"the service already has other settings for the queue {each!r}")
        self._worked_queues.update(queues)

        async def part(function: Function, run: Run) -> None:
            for each in queues:
                if not await run.unless_stopped(declare_queue(run, each, self._queue_settings.get(each, {}))):
                    return
            await run.call(lambda: run.workers.work(queue, function, at_once=at_once, name=name, ride_out=ride_out, run_max=run_max))

        return self._decorator(subject("queue", queues[0]), queues, part)

    def serve[F: Function](self, pool: str, *, shards: int = 0, delay: Seconds | None = None, rejoin: Seconds | None = None,
                           capacity: int | None = None, name: str | None = None, address: Value = b"", weight: int = 1,
                           ride_out: bool = False, prepare: Function | None = None, discard: Function | None = None,
                           prepare_timeout: Seconds | None = None, start_wait: Seconds | None = None) -> Callable[[F], F]:
        """Decorates the function for a pool's items. The options are those of Client.create_pool() and Client.serve().

        By default, the capacity lets one copy serve all shards, up to 4,000.
        """
        what = subject("pool", checked_name(pool))
        check_has_prepare(prepare, discard)
        if prepare is not None:
            self._check_kind(prepare)
            check_call(prepare, f"prepare for {what}", "the offer")
            prepare = self._counted(prepare, what)
        if discard is not None:
            check_call(discard, f"discard for {what}", "the prepared value")
            discard = self._counted(discard, what)

        async def part(function: Function, run: Run) -> None:
            if await run.unless_stopped(declare_pool(run, pool, shards, _pool_settings(delay, rejoin, prepare_timeout, start_wait))):
                run.item_records[pool] = ItemRecord(pool)
                room = min(max(shards, DEFAULT_CAPACITY), _limits.ITEMS_PER_WORKER_MAX) if capacity is None else capacity
                if 0 < room < shards:
                    log.warning("Conclave: the %d shards of %r need %d copies with a capacity of %d", shards, pool,
                                math.ceil(shards / room), room)
                await run.call(lambda: run.workers.serve(pool, function, capacity=room, name=name, address=address, weight=weight,
                                                         ride_out=ride_out, prepare=prepare, discard=discard))

        return self._decorator(what, [pool], part)

    def lead[F: Function](self, election: str, *, value: Value = b"", priority: int = 0, ride_out: bool = False) -> Callable[[F], F]:
        """Decorates the function for each term. If it raises, the service logs that, resigns, pauses and campaigns again."""
        async def part(function: Function, run: Run) -> None:
            pause = 0.0
            while await run.unless_stopped(asyncio.sleep(pause)):
                began_at = now()
                with contextlib.suppress(LeaderFailed):
                    await run.call(lambda: run.leaders.elect(election, function, value=value, priority=priority, ride_out=ride_out))
                    return
                pause = min(2 * pause, LEADER_PAUSE_MAX) if pause and now() - began_at < LEADER_PAUSE_MAX else LEADER_PAUSE_MIN

        return self._decorator(subject("election", checked_name(election)), [election], part, is_leader=True)

    def cron[F: Function](self, name: str, expression: str, *, time_zone: str | datetime.tzinfo | None = None, value: Value | None = None,
                          late_max: Seconds | None = None, start_within: Seconds | None = None, allow_overlap: bool | None = None,
                          at_once: int = 1, ride_out: bool = False, run_max: Seconds | None = None,
                          **settings: Unpack[QueueSettings]) -> Callable[[F], F]:
        """Decorates the function for a schedule's runs, which are the tasks of a queue with the same name.

        The options are those of Client.create_schedule() and work(). The schedule keeps its pause, and each setting that is None here.
        """
        schedule = _schedule_part(name, expression, name, value, time_zone, late_max, start_within, allow_overlap)
        register_worker = self.work(name, at_once=at_once, ride_out=ride_out, run_max=run_max, **settings)

        def register(function: F) -> F:
            self._check_is_new(subject("schedule", name))
            register_worker(function)
            self._parts[subject("schedule", name)] = schedule
            return function

        return register

    def schedule(self, name: str, expression: str, task: NewTask, *, time_zone: str | datetime.tzinfo | None = None,
                 late_max: Seconds | None = None, start_within: Seconds | None = None, allow_overlap: bool | None = None) -> None:
        """Has the cluster enqueue a job's call, as from Job.task(), each time that the cron expression is due.

        The options are as for cron(). The call itself can have none, because the schedule names and times its runs.
        """
        if not isinstance(task, NewTask):
            raise TypeError(f"a schedule takes a call, as from job.task(), not a {type(task).__name__}")
        self._check_is_new(what := subject("schedule", checked_name(name)))
        self._parts[what] = _schedule_part(name, expression, *queue_and_value(task, None), time_zone, late_max, start_within, allow_overlap)

    def _job_definer(self, queue: str, at_once: int | None, run_max: Seconds | None,
                     settings: QueueSettings) -> Callable[[Callable[..., Any]], Definition]:
        if callable(queue):
            raise TypeError('a job needs the name of its queue, as in @service.job("shop/invoice")')
        on_dead = _wire_settings(settings).get("on_dead")
        what, job_queue = subject("queue", checked_name(queue)), JobQueue(settings, checked_run_max(run_max))
        if at_once is not None:
            checked_count("at_once", at_once, _limits.TASKS_PER_WORKER_MAX)

        def define(function: Callable[..., Any]) -> Definition:
            if self._is_running:
                raise RuntimeError(f"the service is running, so it is too late to register a job for {what}")
            if queue in self._jobs or queue in self._worked_queues:
                raise ValueError(f"the service already has a function for {what}")
            if len(self._jobs) == _limits.QUEUES_IN_TURNS_MAX:
                raise ValueError(f"a service has at most {_limits.QUEUES_IN_TURNS_MAX:,} jobs")
            self._check_kind(function)
            definition = self._jobs[queue] = Definition(queue, function, bool(settings.get("keep_result")))
            if at_once is None:
                self._job_queues[queue] = job_queue
            else:
                self._parts[what] = self._worker_of_jobs(what, {queue: job_queue}, at_once)
            if on_dead:
                self._jobs_on_dead[queue] = on_dead
            return definition

        return define

    def _worker_of_jobs(self, what: str, queues: dict[str, JobQueue], at_once: int) -> Registered:
        async def part(run: Run) -> None:
            worker_of = functools.partial(JobWorker, queues=queues, at_once=at_once)
            await run.call(lambda: run.workers._work_with(worker_of, self._wrap(self._job_handler(), what, is_leader=False)))

        # A worker reports its first queue when the cluster has accepted it.
        return Registered(part, list(queues), subject("queue", next(iter(queues))))

    def _decorator[F: Function](self, what: str, names: Sequence[str], part: Callable[[Function, Run], Any],
                                is_leader: bool = False) -> Callable[[F], F]:
        def register(function: F) -> F:
            self._check_is_new(what)
            check_call(function, f"the function for {what}")
            self._parts[what] = Registered(functools.partial(part, self._wrap(function, what, is_leader)), names, what)
            return function

        return register

    def _check_is_new(self, what: str) -> None:
        if self._is_running:
            raise RuntimeError(f"the service is running, so it is too late to register a function for {what}")
        if what in self._parts:
            raise ValueError(f"the service already has a function for {what}")

    def _chosen(self, only: Only) -> dict[str, Registered]:
        known = {*self._jobs, *(name for each in self._parts.values() for name in each.names)}
        if isinstance(only, str) or not isinstance(only, Iterable | None):
            raise TypeError(f"only takes a list of jobs or names, not one {type(only).__name__}")
        names = known if only is None else {queue_of("only", each) for each in only}
        if only is not None and not names:
            raise ValueError("only is empty; pass None to run everything")
        if unknown := names - known:
            raise ValueError(f"only names {min(unknown)!r}, but the service has {', '.join(sorted(known)) or 'nothing'}")
        chosen = {what: each for what, each in self._parts.items() if names.intersection(each.names)}
        for each in chosen.values():
            if not names.issuperset(each.names):
                raise ValueError(f"the queues {', '.join(each.names)} share one function, so only must name all of them or none")
        if shared := {queue: each for queue, each in self._job_queues.items() if queue in names}:
            chosen[JOBS] = self._worker_of_jobs(JOBS, shared, self._at_once)
        return chosen

    def _pauses_until_ready(self, timeout: Seconds | None) -> Iterator[float]:
        deadline = math.inf if timeout is None else now() + checked_seconds("timeout", timeout)
        while not self.is_ready:
            run = self._run
            if run and run.is_stopping:
                raise run.error or Rejected("CLIENT_CLOSED", "the service has stopped")
            if now() >= deadline:
                awaited = ", ".join(run.awaited()) if run else "its start"
                raise NotApplied("TIMED_OUT", f"the service is not ready, and waits for {awaited}")
            yield READY_INTERVAL

    @contextlib.contextmanager
    def _leading(self, term: Guard) -> Iterator[None]:
        began_at = now()
        yield
        is_short = now() - began_at < LEADER_PAUSE_MIN and not term._grant.ending()
        count = self._short_terms[term.name] = self._short_terms.get(term.name, 0) + 1 if is_short else 0
        if count == SHORT_TERMS_MAX:
            log.warning("Conclave: the leader of %r keeps returning at once, which ends its term. To stay the leader, it must run "
                        "until it is told to stop", term.name)

    @contextlib.contextmanager
    def _at_work(self, what: str) -> Iterator[None]:
        current_service.set(self)
        call = object()
        self._working[call] = what
        try:
            yield
        finally:
            del self._working[call]

    @property
    def _run(self) -> Run | None:
        """A forked child has no share in its parent's run."""
        return self._last_run if self._last_run and self._last_run.pid == os.getpid() else None

    @property
    def _is_running(self) -> bool:
        return self._run is not None and not self._run.ended.is_set()

    def _new_run(self, only: Only, owns_process: bool) -> tuple[Run, dict[str, Part]]:
        if self._is_running:
            raise RuntimeError("the service is already running")
        if not (chosen := self._chosen(only)):
            raise RuntimeError("the service has nothing to do: register a function with job(), work(), serve(), lead() or cron() first")
        for queue, job in self._jobs.items():
            job.check_annotations()
            if on_dead := self._jobs.get(self._jobs_on_dead.get(queue, "")):
                on_dead.check_takes_values_of(job)
        run = Run(lambda: type(self.client)(self._endpoints, **self._options), _aio.Client(self._endpoints, **self._options),
                  self._caller(), self._grace, self._keep, owns_process, {each.ready_with for each in chosen.values()})
        return run, {what: each.part for what, each in chosen.items()}

    def _start(self, run: Run, parts: dict[str, Part]) -> Reply[None]:
        self._last_run = run
        _started.add(self)
        return submit(run.supervise(parts, self._working))

    @contextlib.contextmanager
    def _running_with_signals(self, only: Only) -> Iterator[Reply[None]]:
        run, parts = self._new_run(only, owns_process=True)
        with stopping_on_signals(run.request_stop):
            yield self._start(run, parts)

    def _request_stop(self) -> Reply[Any]:
        """Returns what stop() waits for. One of the service's own functions would be waiting for itself."""
        if run := self._run:
            run.request_stop()
            if current_service.get() is not self:
                return submit(run.ended.wait())
        return finished(None)

    def _raise_error(self) -> None:
        if error := self.error:
            raise error
