"""Declares what a service needs, through outages and beside an operator's changes. The coroutines run on the IO thread."""
from collections.abc import Awaitable, Callable

from . import _reasons
from ._administration import QueueSettings, _set, create_pool, create_queue, describe_pool
from ._engine import Engine, EngineHandle, Retries
from ._errors import Error, Rejected
from ._log import log
from ._wire import Message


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


async def declare_queue(engine: Engine, queue: str, settings: QueueSettings) -> None:
    # Without settings, its worker declares it. That would be too late for a test's next line.
    if not settings and not EngineHandle.redirect:
        return
    if objection := await _declare(engine, f"the queue {queue!r}", lambda: create_queue(engine, queue, **settings)):
        log.warning("Conclave: the service uses the queue %r as it is: %s", queue, objection)


async def declare_pool(engine: Engine, pool: str, shards: int, delay: float, rejoin: float) -> None:
    async def add_shards() -> None:
        found = await describe_pool(engine, pool)
        await create_pool(engine, pool, shards=shards, delay=found.delay, rejoin=found.rejoin)

    what = f"the pool {pool!r}"
    if objection := await _declare(engine, what, lambda: create_pool(engine, pool, shards=shards, delay=delay, rejoin=rejoin)):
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
