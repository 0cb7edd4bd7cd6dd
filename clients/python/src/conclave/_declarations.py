"""Declares what a service needs, through outages and beside an operator's changes. The coroutines run on the IO thread."""
import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from . import _reasons
from ._administration import QueueSettings, _pool_settings, _set, _wire_settings, create_pool, create_queue, describe_pool
from ._engine import Engine, Retries
from ._errors import Error, Rejected
from ._log import log
from ._runtime import spawn
from ._service_run import Run, subject
from ._wire import Message

# A copy of the previous release may start after this one, so a declaration is repeated at this interval of seconds.
REPEAT_INTERVAL = 5.0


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


async def _declare_settings(run: Run, kind: str, name: str, settings: Message) -> bool:
    """Has the servers apply what the code has changed. Returns False if they are too old for that, or the pool is being deleted."""
    engine, what, is_declared = run.declarer._engine.get(), subject(kind, name), False

    async def send(again: bool) -> Message:
        # Without settings there is nothing to defend, and a session would count against the namespace's limit.
        declarer = {"session": await engine.session().open() if settings else 0, "again": again}
        request = {"name": name, "declarer": declarer, **({"settings": settings} if kind == "queue" else settings)}
        # Unlike _set(), this does not wait for the feature level, which would delay each start on an older cluster.
        return await engine.cluster.call(f"/v1/{kind}/declare", request, is_read=False, is_idempotent=True)

    async def send_first() -> None:
        nonlocal is_declared
        try:
            if others := (await send(again=False)).get("other_settings"):
                log.warning("Conclave: %s keeps settings that differ from the service's: %s", what, others)
            is_declared = True
        except Rejected as error:
            if error.reason != "NOT_YET":
                raise

    async def repeat() -> None:
        while True:
            await asyncio.sleep(REPEAT_INTERVAL)
            with contextlib.suppress(Error):
                await send(again=True)

    await _declare(engine, what, send_first)
    if settings:
        spawn(run.unless_stopped(repeat()))
    return is_declared


async def declare_queue(run: Run, queue: str, settings: QueueSettings) -> None:
    engine, what = run.declarer._engine.get(), subject("queue", queue)
    if settings.get("paused"):
        # A declaration never pauses, but a new queue can begin paused.
        await _declare(engine, what, lambda: create_queue(engine, queue, paused=True))
    if await _declare_settings(run, "queue", queue, _wire_settings(settings)) or not settings:
        return
    if objection := await _declare(engine, what, lambda: create_queue(engine, queue, **settings)):
        log.warning("Conclave: the service uses the queue %r as it is: %s", queue, objection)


async def declare_pool(run: Run, pool: str, shards: int, delay: float | None, rejoin: float | None) -> None:
    async def add_shards() -> None:
        found = await describe_pool(engine, pool)
        await create_pool(engine, pool, shards=shards, delay=found.delay, rejoin=found.rejoin)

    engine, what = run.declarer._engine.get(), subject("pool", pool)
    if await _declare_settings(run, "pool", pool, _pool_settings(delay, rejoin)):
        delay = rejoin = None  # Only the shards are left to create.
    if objection := await _declare(engine, what, lambda: create_pool(engine, pool, shards=shards, delay=delay or 0, rejoin=rejoin or 0)):
        log.warning("Conclave: the service uses the pool %r as it is: %s", pool, await _declare(engine, what, add_shards) or objection)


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
