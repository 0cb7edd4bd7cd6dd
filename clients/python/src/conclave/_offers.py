"""Prepares the items that are offered to a worker, and frees what no function has got. This runs on the IO thread."""
import asyncio
import math
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass

from ._engine import Engine
from ._errors import Error, Rejected
from ._failures import report_of
from ._grant import Grant
from ._log import log
from ._operations import RETRY_DELAY
from ._runtime import spawn
from ._session_core import SessionCore
from ._wire import Message, int_field
from ._work import StartWork, Work

# A worker that ends waits this many seconds for prepare() and discard(). They hold nothing, so they are then left running.
END_TIMEOUT = 5.0
UNPREPARED = "it was not prepared within the pool's prepare timeout"


@dataclass(frozen=True)
class PrepareFunctions:
    """`prepare` appends its value to the list in Work.prepared, and `discard` finds the value itself there."""

    prepare: StartWork
    discard: StartWork | None


def check_has_prepare(prepare: object, discard: object) -> None:
    if discard is not None and prepare is None:
        raise TypeError("discard frees what prepare has returned, so it needs prepare")


class Preparation:
    """One call of prepare(). Whoever has it must call end()."""

    def __init__(self, preparer: Preparer, item: Message) -> None:
        self._preparer = preparer
        self._grant = preparer.new_grant(item["item"])
        self._has_ended = False
        self.values: list[object] = []  # This has one entry once prepare() has returned.
        self.error = ""
        self.task = preparer.spawn(self._run(item))

    def end(self, was_used: bool = False) -> None:
        if not self._has_ended:
            self._has_ended = True
            self._grant.lose("CANCELLED", "the item no longer comes to this worker")
            if not was_used:
                self._preparer.spawn(self._discard())

    async def _run(self, item: Message) -> None:
        preparer, failure = self._preparer, None
        try:
            while (value := await preparer.read_value(item)) is None and not self._has_ended:
                await asyncio.sleep(RETRY_DELAY)
            if value is not None and not self._has_ended:
                work = Work(self._grant, preparer.pool, value, 0, {}, prepared=self.values)
                failure = (await preparer.functions.prepare(work).on_this_loop()).failure
        except Exception as error:
            log.error("Conclave: cannot prepare '%s/%s': %s", preparer.pool, self._grant.name, error)
            failure = report_of(error)
        if not self.values and not self._has_ended:
            self.error = failure["error"] if failure else "prepare was interrupted"
            preparer.on_failed(self._grant.name, self.error)

    async def _discard(self) -> None:
        await asyncio.wait([self.task])
        preparer, name = self._preparer, self._grant.name
        if self.values and (discard := preparer.functions.discard):
            try:
                await discard(Work(preparer.new_grant(name), preparer.pool, b"", 0, {}, prepared=self.values[0])).on_this_loop()
            except Exception as error:
                log.error("Conclave: cannot discard what was prepared for '%s/%s': %s", preparer.pool, name, error)


class Preparer:
    """The open offers of a worker's current session, and all of its calls of prepare() and discard() that still run."""

    def __init__(self, engine: Engine, pool: str, functions: PrepareFunctions, read_value: Callable[[Message], Awaitable[bytes | None]],
                 on_failed: Callable[[str, str], None]) -> None:
        self.pool, self.functions, self.read_value, self.on_failed = pool, functions, read_value, on_failed
        self._engine = engine
        # By item: the offer's number, its preparation, and the task that answers it.
        self._offers: dict[str, tuple[int, Preparation, asyncio.Task[None]]] = {}
        self._running: set[asyncio.Task[None]] = set()
        # These functions own nothing, so an outage need not stop them. Their grants belong to a session that never ends.
        self._core = SessionCore(engine.options.ttl, lambda: 1)
        self._core.safe_until = math.inf

    def new_grant(self, item: str) -> Grant:
        return Grant(self._core, item, 0, "", ride_out=True)

    def spawn(self, call: Coroutine[None, None, None]) -> asyncio.Task[None]:
        task = spawn(call)
        self._running.add(task)
        task.add_done_callback(self._running.discard)
        return task

    def apply(self, items: Message) -> None:
        """The items that the same message grants must have been taken before."""
        for offer in items.get("withdrawn", ()):
            if self._is_open(offer):
                if offer.get("failed"):
                    self._fail_if_preparing(offer["item"])
                self._withdraw(offer["item"])
        offered = {offer["item"]: offer for offer in items.get("offered", ())}
        if items.get("whole"):
            for item in self._offers.keys() - offered.keys():
                self._withdraw(item)
        for item, offer in offered.items():
            if not self._is_open(offer):
                self._withdraw(item)
                number, preparation = int_field(offer, "token"), Preparation(self, offer)
                self._offers[item] = (number, preparation, spawn(self._answer(item, number, preparation)))

    def take(self, item: str) -> Preparation | None:
        """Ends the item's offer, and leaves its preparation to the caller."""
        if item not in self._offers:
            return None
        _, preparation, answering = self._offers.pop(item)
        answering.cancel()
        return preparation

    def withdraw_all(self) -> None:
        for item in list(self._offers):
            self._withdraw(item)

    async def wait_for_functions(self) -> None:
        if self._running and (await asyncio.wait(self._running, timeout=END_TIMEOUT))[1]:
            log.warning("Conclave: a call of prepare or discard for the pool %r does not end, and is left running", self.pool)

    def _is_open(self, offer: Message) -> bool:
        return offer["item"] in self._offers and self._offers[offer["item"]][0] == int_field(offer, "token")

    def _fail_if_preparing(self, item: str) -> None:
        """Without this, a release that hangs in preparing would stay ready."""
        if not self._offers[item][1].task.done():
            log.warning("Conclave: preparing '%s/%s' has failed: %s", self.pool, item, UNPREPARED)
            self.on_failed(item, UNPREPARED)

    def _withdraw(self, item: str) -> None:
        if preparation := self.take(item):
            preparation.end()

    async def _answer(self, item: str, number: int, preparation: Preparation) -> None:
        await asyncio.wait([preparation.task])
        answer = {"pool": self.pool, "item": item, "offer": number, "error": preparation.error}
        while True:
            try:
                await self._engine.cluster.call("/v1/pool/prepared", answer, is_read=False, is_idempotent=True)
                return
            except Rejected as error:
                log.warning("Conclave: cannot answer the offer of '%s/%s': %s", self.pool, item, error)
                return
            except Error:
                await asyncio.sleep(RETRY_DELAY)
