"""Finds the owners of a pool's items, by joining a watch of its ownership keys with one of its workers."""
import asyncio
import contextlib
from dataclasses import dataclass

from . import _limits
from ._engine import Engine
from ._errors import NotApplied, Rejected, closed_error
from ._groups import GroupFollower
from ._runtime import call_on_io_thread, now
from ._wire import Message, Seconds, bytes_field, checked_count, checked_name, checked_seconds, int_field

# By default, a lookup waits this many seconds for an owner. That covers a handover, but not the expiry of a session.
OWNER_WAIT = 2.0
_SHARD_DIGITS_MAX = len(str(_limits.SHARDS_MAX - 1))


@dataclass(frozen=True)
class Owner:
    """The worker that owns an item, with the address that it has published and the item's fencing token."""

    worker: str
    address: str
    token: int


class _Members(GroupFollower[tuple[bytes, int, int]]):
    """Keeps the value, session and create revision of each member."""

    def __init__(self, engine: Engine, group: str, changed: asyncio.Event) -> None:
        super().__init__(engine, group)
        self._changed = changed
        self.has_loaded = False

    @property
    def is_running(self) -> bool:
        return self._task is not None and not self._task.done() and not self._is_stopped

    def check(self) -> None:
        """Starts the watch if need be, and raises the error that has ended it."""
        self._start()
        if self._is_stopped:
            raise closed_error() if self._engine.is_closed else Rejected("CLIENT_CLOSED", "the router is closed")
        if self._task and self._task.done():
            self._task.result()

    def trouble(self) -> NotApplied:
        return NotApplied(self._failover.reason(), self._failover.trouble())

    def _member_of(self, member: Message) -> tuple[bytes, int, int]:
        return bytes_field(member, "value"), int_field(member, "session"), int_field(member, "since")

    def _apply(self, parts: list[Message]) -> None:
        super()._apply(parts)
        self.has_loaded = True


class Lookup:
    def __init__(self, item: str | int, wait: Seconds, after: int) -> None:
        if isinstance(item, bool) or not isinstance(item, str | int):
            raise TypeError(f"an item is given by its name or by a shard's number, not by a {type(item).__name__}")
        if isinstance(item, str):
            self.names = [item]
        else:
            # The width of the names depends on how many shards the pool had at first.
            digits = str(checked_count("a shard's number", item, _limits.SHARDS_MAX - 1, least=0))
            self.names = [digits.zfill(width) for width in range(len(digits), _SHARD_DIGITS_MAX + 1)]
        self.deadline = now() + checked_seconds("wait", wait)
        self.after = checked_count("after", after, 2**63 - 1, least=0)


class Routes:
    """Any thread may call the methods. The coroutine runs on the IO thread."""

    def __init__(self, engine: Engine, pool: str) -> None:
        engine.check_open()
        self._engine = engine
        self._changed = asyncio.Event()
        self._owners = _Members(engine, f"/.conclave/owned/{checked_name(pool)}", self._changed)
        self._workers = _Members(engine, f"{pool}.workers", self._changed)
        self._is_closed = False
        call_on_io_thread(self._start)

    def close(self) -> None:
        self._is_closed = True
        if not self._engine.is_inherited:
            call_on_io_thread(self._owners.stop)
            call_on_io_thread(self._workers.stop)

    def find(self, lookup: Lookup) -> Owner | None:
        """Spares the usual lookup a trip to the IO thread. Amid a change it may find nothing, which wait() then corrects."""
        if self._engine.is_inherited:
            raise Rejected("FORKED", "the router belongs to the parent of this process; call route() after the fork")
        if self._is_closed or not (self._owners.is_running and self._workers.is_running):
            return None
        for name in lookup.names:
            if owned := self._owners.members.get(name):
                value, session, token = owned
                name = value.partition(b" ")[0].decode()
                # Another process may have taken the worker's name, and does not have its items.
                worker = self._workers.members.get(name)
                if worker and worker[1] == session and token > lookup.after:
                    return Owner(name, worker[0].decode(errors="surrogateescape"), token)
                return None
        return None

    async def wait(self, lookup: Lookup) -> Owner | None:
        loaded_by = max(lookup.deadline, now() + self._engine.options.timeout)
        while True:
            self._owners.check()
            self._workers.check()
            if owner := self.find(lookup):
                return owner
            loading = next((watch for watch in (self._owners, self._workers) if not watch.has_loaded), None)
            remaining = (loaded_by if loading else lookup.deadline) - now()
            if not remaining > 0:
                if loading:
                    raise loading.trouble()
                return None
            self._changed.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(remaining):
                    await self._changed.wait()

    def _start(self) -> None:
        # The first lookup reports that the client is closed.
        with contextlib.suppress(Rejected):
            self._owners.check()
            self._workers.check()
