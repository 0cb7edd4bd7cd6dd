"""Declares what a service needs, through outages and beside an operator's changes. The coroutines run on the IO thread."""
import asyncio
import contextlib
import itertools
from collections import deque
from collections.abc import Awaitable, Callable, Mapping

from . import _reasons
from ._administration import QueueSettings, _create_pool, _set, _wire_settings, create_queue
from ._engine import Engine, Retries
from ._errors import Error, Rejected
from ._log import log
from ._runtime import spawn
from ._service_run import Run, subject
from ._session import Session
from ._wire import Message

# A copy of the previous release may start after this one, so a declaration is repeated at this interval of seconds.
REPEAT_INTERVAL = 5.0
# Only this many are repeated at a time, in one request, so the cost does not grow with the number of jobs.
REPEATS_MAX = 20


async def _declare(engine: Engine, what: str, attempt: Callable[[], Awaitable[object]]) -> Error | None:
    """Tries until the cluster answers. Returns its objection if the thing exists with other settings."""
    retries = Retries(f"declare {what}")
    while True:
        try:
            await attempt()
            return None
        except Error as error:
            if error.reason in ("POOL_DIFFERS", "QUEUE_DIFFERS", "SCHEDULE_DIFFERS"):
                return error
            # A single call is rejected for a full quota, but that passes.
            passes = error.reason in _reasons.TRANSIENT
            await (retries.pause(error) if passes else retries.pause_or_raise(error, engine.cluster))


class Declarer:
    """Declares settings, and defends them for as long as its session lasts."""

    def __init__(self, engine: Engine, session: Callable[[], Session]) -> None:
        self._engine = engine
        self._session = session
        # The kind, name and settings of each declaration, in the order in which they are repeated.
        self._defended: deque[tuple[str, str, Message]] = deque()

    async def declare(self, kind: str, name: str, settings: Message) -> bool:
        """Has the servers apply what the code has changed. Returns False if the pool is being deleted."""
        what = subject(kind, name)

        async def send_first() -> None:
            if others := (await self._send(kind, name, settings, again=False)).get("other_settings"):
                log.warning("Conclave: %s keeps settings that differ from the service's: %s", what, others)

        is_declared = await _declare(self._engine, what, send_first) is None
        if settings:
            self._defended.append((kind, name, settings))
        return is_declared

    async def declare_queue(self, queue: str, settings: QueueSettings) -> None:
        engine, what = self._engine, subject("queue", queue)
        if settings.get("paused"):
            # A declaration never pauses, but a new queue can begin paused.
            first = QueueSettings(paused=True, open=True) if settings.get("open") else QueueSettings(paused=True)
            await _declare(engine, what, lambda: create_queue(engine, queue, **first))
        await self.declare("queue", queue, _wire_settings(settings))

    async def declare_queues(self, queues: Mapping[str, QueueSettings]) -> None:
        """The first goes alone, so that an outage is reported once. The others share a few requests."""
        first, *others = queues
        await self.declare_queue(first, queues[first])
        declarations = [spawn(self.declare_queue(queue, queues[queue])) for queue in others]
        try:
            await asyncio.gather(*declarations)
        finally:
            for declaration in declarations:
                declaration.cancel()

    async def repeat(self) -> None:
        while self._defended:
            await asyncio.sleep(REPEAT_INTERVAL)
            due = list(itertools.islice(self._defended, REPEATS_MAX))
            self._defended.rotate(-len(due))
            await asyncio.gather(*(self._repeat_one(*each) for each in due))

    async def _repeat_one(self, kind: str, name: str, settings: Message) -> None:
        with contextlib.suppress(Error):
            await self._send(kind, name, settings, again=True)

    async def _send(self, kind: str, name: str, settings: Message, again: bool) -> Message:
        # Without settings there is nothing to defend, and a session would count against the namespace's limit.
        declarer = {"session": await self._session().open() if settings else 0, "again": again}
        request = {"name": name, "declarer": declarer, **({"settings": settings} if kind == "queue" else settings)}
        return await _set(self._engine, f"{kind}/declare", request)


async def declare_queue(run: Run, queue: str, settings: QueueSettings) -> None:
    engine = run.declarer._engine.get()
    declarer = Declarer(engine, engine.session)
    await declarer.declare_queue(queue, settings)
    spawn(run.unless_stopped(declarer.repeat()))


async def declare_pool(run: Run, pool: str, shards: int, settings: Message) -> None:
    engine, what = run.declarer._engine.get(), subject("pool", pool)
    declarer = Declarer(engine, engine.session)
    if await declarer.declare("pool", pool, settings):
        settings = {}  # Only the shards are left to create.
    spawn(run.unless_stopped(declarer.repeat()))
    if objection := await _declare(engine, what, lambda: _create_pool(engine, pool, shards, settings)):
        log.warning("Conclave: the service uses the pool %r as it is: %s", pool, objection)


async def declare_schedule(engine: Engine, name: str, settings: Message, *, may_change: bool) -> None:
    """An update, unlike a replacement, keeps the settings that it does not name."""
    what, request = f"the schedule {name!r}", {"name": name, "settings": settings}
    while await _declare(engine, what, lambda: _set(engine, "schedule/create", request)) and may_change:
        try:
            await _declare(engine, what, lambda: _set(engine, "schedule/update", request))
            return
        except Rejected as error:
            if error.reason != "NO_SCHEDULE":
                raise
