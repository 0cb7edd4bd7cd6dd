"""The interface for threads. Each call waits for a coroutine on the IO thread."""
import concurrent.futures
import contextlib
import inspect
import math
import threading
import time
from collections.abc import Callable, Coroutine, Generator, Iterable, Iterator, Sequence
from queue import Empty, SimpleQueue
from typing import Any, Self, TypeVar, Unpack

from ._claims import TERM_PAUSE, Candidacy, Leader, LockClaim, read_leader
from ._engine import EngineHandle
from ._errors import Error, Lost
from ._grant import Grant
from ._groups import GroupWatch, Registration, View
from ._handles import Assigned, AssignedTask, Guard, check_finished, grant_of
from ._keys import ByKey, Expected, KeyValue, Transaction, TxnResult
from ._options import Arguments, Endpoints, read_options
from ._runtime import io_loop, now, run_in_thread, submit
from ._wire import Key, Value, checked_seconds, encode
from ._workers import PoolWorker, QueueWorker, StartWork, Work, Worker, add_task, drain_workers

T = TypeVar("T")


class Held(Guard):
    """A held lock or a term. It is true while the work may go on. With `ride_out`, asking waits out an outage."""

    def __bool__(self) -> bool:
        return self.wait(0)

    def check(self) -> None:
        """Raises Lost if the work must stop. It makes no call, so it is cheap enough for every step."""
        if ending := self._wait(0):
            raise ending

    def wait(self, seconds: float | None = None) -> bool:
        """Sleeps and returns True, or returns False as soon as the work must stop."""
        return self._wait(math.inf if seconds is None else checked_seconds("the time to wait", seconds)) is None

    def _wait(self, seconds: float) -> Lost | None:
        grant, until = self._grant, now() + seconds
        changes: SimpleQueue[None] = SimpleQueue()

        def listener() -> None:
            changes.put(None)

        grant.listeners.add(listener)
        try:
            while (pause := grant.pause_before(until)) is not None:
                with contextlib.suppress(Empty):
                    changes.get(timeout=pause)
        finally:
            grant.listeners.discard(listener)
        return grant.tell(grant.ending())


class Item(Assigned, Held):
    """An item of a pool. It turns false when it is wanted elsewhere or lost."""


class Task(AssignedTask, Held):
    """A task of a queue."""


class Membership:
    """This is true while the process is known to be a member."""

    def __init__(self, registration: Registration) -> None:
        self._registration = registration

    def __bool__(self) -> bool:
        return self._registration.is_member()

    def update(self, value: Value) -> None:
        _run(self._registration.update(encode(value)))


class Client:
    """A client that any number of threads can share. It survives outages, and a forked child can keep using it."""

    def __init__(self, endpoints: Endpoints = None, **options: Unpack[Arguments]) -> None:
        self._engine = EngineHandle(read_options(endpoints, options))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @contextlib.contextmanager
    def lock(self, name: str, wait: float | None = None, *, shared: bool = False, at_once: int = 1, lock_delay: float = 0,
             note: str = "", ride_out: bool = False) -> Iterator[Held]:
        """Holds a lock for a `with` block.

        Raises NotAcquired if the lock is not granted within `wait` seconds, and Lost at the end of the block if the lock
        was lost meanwhile. An exception of the block itself takes precedence.
        """
        claim = LockClaim(self._engine.get(), threading.current_thread(), name, wait=wait, shared=shared, at_once=at_once,
                          lock_delay=lock_delay, note=note, ride_out=ride_out)
        try:
            yield Held(claim.check_before_block(_run(claim.acquire())))
        finally:
            loss = submit(claim.release()).result()
        if loss:
            raise loss

    def elect(self, name: str, lead: Callable[[Held], object], *, value: Value = b"", priority: int = 0, ride_out: bool = False) -> None:
        """Calls `lead` on this thread for each term that the client wins, until close() or until `lead` raises."""
        _check_function(lead)
        engine = self._engine.get()
        while not engine.is_closed and not engine.is_inherited:
            candidacy = Candidacy(engine, name, value=value, priority=priority, ride_out=ride_out)
            try:
                if grant := _run(candidacy.win()):
                    with candidacy.suppress_own_loss():
                        _call(lead, Held(grant), grant)
            finally:
                submit(candidacy.release()).result()
            time.sleep(TERM_PAUSE)

    def leader(self, name: str) -> Leader | None:
        """Returns the current leader of an election."""
        return _run(read_leader(self._engine.get(), name))

    @contextlib.contextmanager
    def join(self, group: str, member: str, value: Value = b"") -> Iterator[Membership]:
        """Is a member of a group for a `with` block, and joins again by itself after an outage."""
        registration = Registration(self._engine.get(), group, member, value)
        try:
            _run(registration.join())
            yield Membership(registration)
        finally:
            submit(registration.leave()).result()

    def watch_group(self, group: str) -> Generator[View, None, None]:
        """Yields the current members, and then the newest ones after each change, until close()."""
        watch, loop = GroupWatch(self._engine.get(), group), io_loop()
        try:
            while view := _run(watch.next_view()):
                yield view
        finally:
            loop.call_soon_threadsafe(watch.stop)

    def serve(self, pool: str, function: Callable[[Item], object], *, capacity: int = 100, name: str | None = None,
              address: Value = b"", weight: int = 1, ride_out: bool = False) -> None:
        """Calls `function` on a new thread for each assigned item, and gives the item back when it ends. Returns after drain()."""
        _run_worker(PoolWorker(self._engine.get(), pool, _in_threads(function, Item), name=name, address=address, capacity=capacity,
                               weight=weight, ride_out=ride_out))

    def work(self, queues: str | Sequence[str], function: Callable[[Task], object], *, at_once: int = 1, name: str | None = None,
             ride_out: bool = False) -> None:
        """Calls `function` on a new thread for each task, which is done if it returns and retried if it raises. Returns after drain()."""
        _run_worker(QueueWorker(self._engine.get(), queues, _in_threads(function, Task), name=name, at_once=at_once, ride_out=ride_out))

    def enqueue(self, queue: str, value: Value, *, name: str | None = None, delay: float = 0) -> str:
        """Adds a task, which is not handed out for `delay` seconds. Returns its name, which is random by default."""
        return _run(add_task(self._engine.get(), queue, encode(value), name, delay))

    def get(self, key: Key, *, guard: Guard | None = None) -> KeyValue | None:
        return self.txn(get=[key], guard=guard).read[0]

    def put(self, key: Key, value: Value, *, guard: Guard | None = None) -> int:
        """Returns the revision of the write."""
        return self.txn(put={key: value}, guard=guard).revision

    def delete(self, key: Key, *, guard: Guard | None = None) -> bool:
        """Returns whether the key existed."""
        return self.txn(delete=[key], guard=guard).deleted > 0

    def txn(self, *, when: ByKey[Expected] | None = None, put: ByKey[Value] | None = None, delete: Key | Iterable[Key] = (),
            get: Key | Iterable[Key] = (), guard: Guard | None = None) -> TxnResult:
        """Writes atomically if the keys of `when` are as expected. Raises Lost, and changes nothing, unless `guard` is held."""
        return _run(Transaction(when, put, delete, get, grant_of(guard)).commit(self._engine.get()))

    def drain(self) -> None:
        """Makes serve() hand over its items and work() finish its tasks. It does not wait, and a signal handler may call it."""
        submit(drain_workers(self._engine.get()))

    def close(self) -> None:
        """Tells all work to stop, without waiting for it. Each lock is released when its block has ended."""
        engine = self._engine.get()
        concurrent.futures.wait([submit(engine.close())], engine.options.timeout)


def connect(endpoints: Endpoints = None, **options: Unpack[Arguments]) -> Client:
    """Returns a client, which connects on first use. The endpoints default to CONCLAVE_ENDPOINTS, or else 127.0.0.1:2379."""
    return Client(endpoints, **options)


def _run(coroutine: Coroutine[Any, Any, T]) -> T:
    future = submit(coroutine)
    try:
        return future.result()
    except Error as error:
        # The frames of the IO thread would only bury the caller's line.
        raise type(error)(error.reason, error.message) from None
    finally:
        future.cancel()


def _run_worker(worker: Worker) -> None:
    running = submit(worker.run())
    try:
        running.result()
    finally:
        # After Ctrl-C the functions are told to stop. A second Ctrl-C ends the wait for them.
        io_loop().call_soon_threadsafe(worker.stop)
        concurrent.futures.wait([running])


def _in_threads(function: Callable[[T], object], wrap: Callable[[Work], T]) -> StartWork:
    _check_function(function)
    return lambda work: run_in_thread(f"conclave {work.source}/{work.grant.name}", lambda: _call(function, wrap(work), work.grant))


def _check_function(function: object) -> None:
    if not callable(function) or inspect.iscoroutinefunction(function):
        raise TypeError(f"expected an ordinary function, not {function!r}; conclave.aio takes async functions")


def _call(function: Callable[[T], object], argument: T, grant: Grant) -> None:
    # The process may have been paused since the grant.
    if loss := grant.loss():
        raise loss
    check_finished(function(argument))
