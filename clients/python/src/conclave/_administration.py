"""The operators' calls for pools and queues. They run on the IO thread, and both interfaces have them as methods of Client."""
import asyncio
import dataclasses
import functools
import inspect
import json
import numbers
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Literal, Protocol, TypedDict, Unpack, cast

from . import _limits
from ._cluster_pin import ClusterPin
from ._engine import Engine
from ._errors import Error, NotApplied, Rejected, Unknown
from ._headers import headers_field
from ._keys import Transaction
from ._log import log
from ._new_tasks import NewTask
from ._wire import Message, Seconds, bytes_field, checked_count, checked_milliseconds, checked_name, int_field, seconds_field

SHARDS_PER_TRANSACTION = 100
PAGE_SIZE = 1000

TaskState = Literal["WAITING", "RUNNING", "LATER", "DEAD", "DONE"]
ResultState = Literal["NO_RESULT", "RESULT_KEPT", "RESULT_TOO_LARGE", "RESULT_DROPPED"]


def describe_as_method(method: Callable[..., object], call: Callable[..., object]) -> None:
    """Makes help() show the call's text and arguments, with `self` in place of the engine."""
    functools.update_wrapper(method, call)
    signature = inspect.signature(call)
    first, *others = signature.parameters.values()
    method.__dict__["__signature__"] = signature.replace(parameters=[first.replace(name="self", annotation=first.empty), *others])


async def _call(engine: Engine, path: str, request: Message, *, is_read: bool = True, is_idempotent: bool = False,
                pin: ClusterPin | None = None) -> Message:
    engine.check_open()
    return await engine.cluster.call(f"/v1/{path}", request, is_read=is_read, is_idempotent=is_idempotent, pin=pin)


async def _set(engine: Engine, path: str, request: Message) -> Message:
    """Makes a write that may be repeated without harm."""
    return await _call(engine, path, request, is_read=False, is_idempotent=True)


async def _list(engine: Engine, path: str, request: Message, field: str, name: str, limit: int | None = None) -> list[Message]:
    found: list[Message] = []
    pin = ClusterPin()
    while True:
        count = PAGE_SIZE if limit is None else min(limit - len(found), PAGE_SIZE)
        page = await _call(engine, path, {**request, "count": count, "after": found[-1][name] if found else ""}, pin=pin)
        found += page.get(field, ())
        if not page.get("more") or not page.get(field) or len(found) == limit:
            return found


def _name_or_all(name: str | None) -> str:
    """The servers take an empty name for all, which must not happen by mistake."""
    if name == "":
        raise Rejected("INVALID_NAME", "the name is empty; pass None for all")
    return "" if name is None else checked_name(name)


# ---- Pools ----

@dataclass(frozen=True)
class WorkerDescription:
    """A worker of a pool, as describe_pool() reports it."""

    name: str
    session: int
    items: int
    asked_back: int
    capacity: int
    weight: int
    is_drained: bool
    has_left: bool
    load: int = 0  #: the sum of the weights of its items
    is_away: bool = False  #: Its connection has closed, and it keeps its items until its session expires.
    probation: float = 0  #: It has come soon after others crashed, and is the last choice for this much longer.


@dataclass(frozen=True)
class WorkerTrouble:
    """A worker that fails its items or tasks, or does not give items back."""

    worker: str
    session: int
    count: int  #: of the items or tasks
    last: str  #: the last of them


@dataclass(frozen=True)
class PoolDescription:
    """A pool's settings, counts of items, and workers."""

    name: str
    delay: float
    rejoin: float
    is_being_deleted: bool
    items: int
    asked_back: int
    unserved: dict[str, int]  #: The items that nobody serves are counted by their reason, such as NO_WORKERS.
    workers: tuple[WorkerDescription, ...]
    set_aside: tuple[WorkerTrouble, ...] = ()  #: They have failed three items in a row, and get only probes.
    late: tuple[WorkerTrouble, ...] = ()  #: They were asked for items over a minute ago.
    moves_per_minute: int = 0  #: zero if rebalancing is not paced
    weighted_items: int = 0  #: the number of items whose weight is not 1
    prepare_timeout: float = 0  #: zero for the default of 30 seconds
    start_wait: float = 0
    offered: int = 0  #: the number of items that their next owners are preparing


@dataclass(frozen=True)
class ItemDescription:
    """An item of a pool, with its owner or the reason why it has none."""

    name: str
    worker: str | None
    token: int
    next_worker: str | None  #: This is set during a recall, and is "-" if no worker is to get the item.
    reason: str | None  #: why nobody serves the item
    free_in: float  #: how much longer it is held back, delayed or kept
    weight: int = 1
    error: str = ""  #: with which a worker last gave it back or failed to prepare it, within an hour
    offered_to: str | None = None  #: the worker that is preparing it


def _troubles_of(answer: Message, field: str) -> tuple[WorkerTrouble, ...]:
    return tuple(WorkerTrouble(each.get("worker", ""), int_field(each, "session"), int_field(each, "count"), each.get("last", ""))
                 for each in answer.get(field, ()))


def _pool_of(pool: Message) -> PoolDescription:
    settings = pool.get("settings", {})
    workers = tuple(WorkerDescription(worker["name"], int_field(worker, "session"), int_field(worker, "items"),
                                      int_field(worker, "asked_back"), int_field(worker, "capacity"), int_field(worker, "weight"),
                                      worker.get("is_drained", False), worker.get("has_left", False), int_field(worker, "load"),
                                      worker.get("is_away", False), seconds_field(worker, "probation_ms"))
                    for worker in pool.get("workers", ()))
    return PoolDescription(pool["name"], seconds_field(settings, "delay_ms"), seconds_field(settings, "rejoin_ms"),
                           settings.get("ends", False), int_field(pool, "items"), int_field(pool, "asked_back"),
                           {count["why"]: int_field(count, "items") for count in pool.get("unserved", ())}, workers,
                           _troubles_of(pool, "set_aside"), _troubles_of(pool, "late"), int_field(pool, "moves_per_minute"),
                           int_field(pool, "weighted_items"), seconds_field(settings, "prepare_ms"),
                           seconds_field(settings, "start_wait_ms"), int_field(pool, "offered"))


def _pool_settings(delay: Seconds | None, rejoin: Seconds | None, prepare_timeout: Seconds | None, start_wait: Seconds | None) -> Message:
    settings = (("delay_ms", "delay", delay, _limits.POOL_DELAY_MAX), ("rejoin_ms", "rejoin", rejoin, _limits.POOL_REJOIN_MAX),
                ("prepare_ms", "prepare_timeout", prepare_timeout, _limits.POOL_PREPARE_MAX),
                ("start_wait_ms", "start_wait", start_wait, _limits.POOL_START_WAIT_MAX))
    return {field: checked_milliseconds(option, seconds, most) for field, option, seconds, most in settings if seconds is not None}


async def create_pool(engine: Engine, pool: str, *, shards: int = 0, delay: Seconds = 0, rejoin: Seconds = 0, prepare_timeout: Seconds = 0,
                      start_wait: Seconds = 0) -> bool:
    """Declares a pool, and returns whether it is new.

    - `shards` also creates that many numbered items, unless they exist. For example, 16 shards are the items 00 to 15, or 0 to 15 in a
      pool that began with up to ten.
    - `delay` keeps a lost worker's items unassigned for that many seconds.
    - `rejoin` reserves a crashed worker's items for that many seconds for a worker of the same name.
    - `prepare_timeout` is how many seconds a worker may prepare an item that is offered to it. Zero stands for 30.
    - `start_wait` is how many seconds a pool without workers waits for more after the first has come.

    Raises Rejected (POOL_DIFFERS) if the pool exists, and a setting that is not zero here differs from the pool's.
    """
    return await _create_pool(engine, pool, shards, _pool_settings(delay, rejoin, prepare_timeout, start_wait))


async def _create_pool(engine: Engine, pool: str, shards: int, settings: Message) -> bool:
    digits = len(str(checked_count("shards", shards, _limits.SHARDS_MAX, least=0) - 1))
    created = await _set(engine, "pool/create", {"name": checked_name(pool), "settings": settings})
    for first in range(0, shards, SHARDS_PER_TRANSACTION):
        try:
            if first == 0:
                digits = await _create_first_shard(engine, pool, digits)
            keys = [f"{pool}/{shard:0{digits}}" for shard in range(first, min(first + SHARDS_PER_TRANSACTION, shards))]
            await _create_missing(engine, keys)
        except NotApplied as error:
            raise Unknown(error.reason, f"the pool exists, but shards are missing until it is created again: {error.message}") from None
    return not created.get("existed")


async def _create_first_shard(engine: Engine, pool: str, digits: int) -> int:
    # Shards 0 and 00 would be two items with two owners, so the first shard fixes the least length of all names, which this returns.
    keys = [f"{pool}/{'0' * length}" for length in range(1, len(str(_limits.SHARDS_MAX - 1)) + 1)]
    own = keys[digits - 1]
    while True:
        found = [key for key, item in zip(keys, (await Transaction(get=keys).commit(engine)).read, strict=True) if item]
        if found:
            return digits if own in found else keys.index(found[0]) + 1
        if await Transaction(when=dict.fromkeys(keys), put={own: b""}).commit(engine):
            return digits


async def _create_missing(engine: Engine, keys: list[str]) -> None:
    # Another client may be creating the same shards.
    while missing := [key for key, found in zip(keys, (await Transaction(get=keys).commit(engine)).read, strict=True) if not found]:
        if await Transaction(when=dict.fromkeys(missing), put=dict.fromkeys(missing, b"")).commit(engine):
            return


async def update_pool(engine: Engine, pool: str, *, delay: Seconds | None = None, rejoin: Seconds | None = None,
                      prepare_timeout: Seconds | None = None, start_wait: Seconds | None = None) -> None:
    """Changes the settings that are given."""
    await _set(engine, "pool/update", {"name": checked_name(pool), **_pool_settings(delay, rejoin, prepare_timeout, start_wait)})


async def set_item_weights(engine: Engine, pool: str, weights: Mapping[str, int]) -> None:
    """Gives the items these weights, all or none. Other items keep theirs. Raises Rejected (NO_ITEM, TOO_MANY_WEIGHTS)."""
    listed = [{"item": checked_name(item), "weight": checked_count(f"the weight of {item!r}", weight, _limits.ITEM_WEIGHT_MAX)}
              for item, weight in weights.items()]
    await _set(engine, "pool/tune", {"pool": checked_name(pool), "weights": listed})


async def item_weights(engine: Engine, pool: str) -> dict[str, int]:
    """Returns the weights that are not 1."""
    items = await _list(engine, "pool/items", {"pool": checked_name(pool), "weighted": True}, "items", "item")
    return {item["item"]: int_field(item, "weight") for item in items}


async def set_pool_pace(engine: Engine, pool: str, moves_per_minute: int) -> None:
    """Limits the items that are moved in a minute to even out the loads. Zero removes the limit."""
    pace = checked_count("moves_per_minute", moves_per_minute, _limits.MOVES_PER_MINUTE_MAX, least=0)
    await _set(engine, "pool/tune", {"pool": checked_name(pool), "moves_per_minute": pace})


async def describe_pool(engine: Engine, pool: str) -> PoolDescription:
    """Returns a pool's settings, counts of items, and workers."""
    return _pool_of(await _call(engine, "pool/describe", {"name": checked_name(pool)}))


async def list_pools(engine: Engine) -> list[PoolDescription]:
    """Describes all pools, without their workers."""
    return [_pool_of(pool) for pool in await _list(engine, "pool/list", {}, "pools", "name")]


async def pool_items(engine: Engine, pool: str, *, unsettled: bool = False) -> list[ItemDescription]:
    """Lists the items by name. With `unsettled`, it lists only those that are not served, or are being offered or recalled."""
    items = await _list(engine, "pool/items", {"pool": checked_name(pool), "unsettled": bool(unsettled)}, "items", "item")
    return [ItemDescription(item["item"], item.get("worker"), int_field(item, "token"), item.get("next"), item.get("why"),
                            seconds_field(item, "for_ms"), int_field(item, "weight") or 1, item.get("error", ""), item.get("offered_to"))
            for item in items]


async def move_item(engine: Engine, pool: str, item: str, to: str) -> None:
    """Moves an item to the worker `to`, even if the item is held back."""
    await _call(engine, "pool/move", {"pool": checked_name(pool), "item": checked_name(item), "to": checked_name(to)}, is_read=False)


async def retry_items(engine: Engine, pool: str, item: str | None = None) -> int:
    """Releases an item that is held back, or all of them. Returns their number."""
    retried = await _call(engine, "pool/retry", {"pool": checked_name(pool), "item": _name_or_all(item)}, is_read=False)
    return int_field(retried, "items")


async def drain_worker(engine: Engine, pool: str, worker: str, *, undo: bool = False) -> int:
    """Recalls a worker's items and assigns it no more. Returns the number of items that it still has."""
    drained = await _set(engine, "pool/drain", {"pool": checked_name(pool), "worker": checked_name(worker), "undo": bool(undo)})
    return int_field(drained, "items")


async def delete_pool(engine: Engine, pool: str) -> None:
    """Recalls all items, and then deletes the pool. The items' keys stay."""
    await _set(engine, "pool/delete", {"name": checked_name(pool)})


# ---- Queues ----

class HasQueue(Protocol):
    """A job."""

    queue: str


class QueueSettings(TypedDict, total=False):
    """The keyword arguments of create_queue() and update_queue(). Limits hold across all workers, and zero removes one."""

    attempts: int  #: The tenth failure makes a task dead, by default.
    backoff: Seconds  #: The delay after the first failure doubles with each further one. It is one second by default.
    backoff_max: Seconds  #: This is ten minutes by default.
    running_max: int
    starts_per_second: float
    running_per_key_max: int  #: A task's key is the part of its name before the first colon.
    unique_for: Seconds
    paused: bool
    keep_result: Seconds  #: A task that is done is remembered with its result for this long. By default it is not.
    open: bool  #: Any put directly below the queue's name is a task. A new queue is closed by default.
    on_dead: str | HasQueue  #: This queue or job gets a copy of each task that dies. An empty name turns that off.


class StoredSettings(TypedDict, total=False):
    """A queue's QueueSettings as the cluster reports them, with times in seconds."""

    attempts: int
    backoff: float
    backoff_max: float
    running_max: int
    starts_per_second: float
    running_per_key_max: int
    unique_for: float
    paused: bool
    keep_result: float
    open: bool
    on_dead: str


@dataclass(frozen=True)
class AwaitedState:
    """A name or prefix that a task waits for."""

    name: str
    unfinished: int  #: how many of its tasks are still in their queue
    first_unfinished: str  #: as QUEUE/TASK


@dataclass(frozen=True)
class TaskDescription:
    """A task of a queue, with its state and its last failure."""

    name: str
    state: TaskState
    worker: str | None
    token: int
    runs_for: float
    attempts: int  #: the number of failed attempts
    error: str
    due_in: float  #: For DONE, this is the time until the name can be enqueued again.
    runs_among_max: int  #: Unless it is zero, the task was lost with others, and its worker runs at most this many tasks.
    value: bytes | None  #: Only describe_task() gives this, and only up to 64 KiB.
    # Only describe_task() gives the following too.
    headers: dict[str, str] = dataclasses.field(default_factory=dict, hash=False)
    stack_trace: str = ""  #: of the last failed attempt
    stack_trace_dropped: bool = False  #: It was dropped to protect a quota or a write rate.
    result_state: ResultState = "NO_RESULT"
    result: bytes | None = None  #: This is None unless the state is RESULT_KEPT.
    # queue_tasks() gives these too.
    blocked: bool = False  #: The state is LATER because a task that it waits for is unfinished.
    awaited: tuple[AwaitedState, ...] = ()

    def json(self) -> Any:
        """Returns the value, decoded from JSON. Raises ValueError if this description has no value."""
        if self.value is None:
            raise ValueError("this description has no value; describe_task() gives values of up to 64 KiB")
        return json.loads(self.value)


@dataclass(frozen=True)
class QueueDescription:
    """A queue's settings, and its number of tasks in each state."""

    name: str
    waiting: int
    running: int
    later: int
    dead: int
    workers: int
    oldest: float  #: how long the oldest waiting task has waited
    longest: TaskDescription | None  #: the task that has been running longest
    settings: StoredSettings  #: Those that were never set are absent.
    set_aside: tuple[WorkerTrouble, ...] = ()  #: They have failed three times in a row, so they are the last choice.
    wait_reason: str = ""  #: why tasks wait although a worker has a free place, such as PAUSED or RATE
    wait_message: str = ""  #: the same, for people
    retrying: int = 0  #: those of `later` that wait because they have failed
    failing_for: float = 0  #: how long nearly all attempts have failed, if that is a minute or more
    blocked: int = 0  #: those of `later` that wait for other tasks


@dataclass(frozen=True)
class Retried:
    """The number of tasks that retry_tasks() has retried, and of those that it has skipped."""

    tasks: int
    skipped: int  #: These stay dead, because a worker has them or the queue has a task of the same name.


@dataclass(frozen=True)
class Purged:
    """The number of tasks that purge_queue() has deleted, and of those that it has left because they were running."""

    tasks: int
    running: int  #: These were left alone.


_TIME_SETTINGS = ("backoff", "backoff_max", "unique_for", "keep_result")


def queue_of(option: str, job: str | HasQueue) -> str:
    if not isinstance(queue := getattr(job, "queue", job), str) or isinstance(job, NewTask):
        raise TypeError(f"{option} takes a job or a name, not {type(job).__name__}")
    return checked_name(queue)


def _wire_settings(settings: QueueSettings) -> Message:
    fields: Message = {}
    given: Message = dict(settings)
    for name, value in given.items():
        if name in _TIME_SETTINGS:
            fields[f"{name}_ms"] = checked_milliseconds(name, value, _limits.QUEUE_TIME_MAX)
        elif name == "attempts":
            fields[name] = checked_count(name, value, _limits.TASK_ATTEMPTS_MAX)
        elif name in ("running_max", "running_per_key_max"):
            fields[name] = checked_count(name, value, 2**32 - 1, least=0)
        elif name == "starts_per_second":
            if not isinstance(value, numbers.Real) or not (value == 0 or 0.01 <= float(value) <= 1e6):
                raise Rejected("INVALID_OPTIONS", f"{name} must be from 0.01 to 1,000,000, or 0 for no limit, not {value!r}")
            fields[name] = float(value)
        elif name in ("paused", "open"):
            if not isinstance(value, bool):
                raise Rejected("INVALID_OPTIONS", f"{name} must be True or False, not {value!r}")
            fields[name] = value
        elif name == "on_dead":
            fields[name] = queue_of(name, value)
        else:
            raise TypeError(f"a queue has no setting {name!r}; it has {', '.join(QueueSettings.__annotations__)}")
    return fields


def _settings_of(answer: Message) -> StoredSettings:
    fields = answer.get("settings", {})
    settings = {name: fields[name] for name in QueueSettings.__annotations__ if name in fields}
    settings |= {name: seconds_field(fields, f"{name}_ms") for name in _TIME_SETTINGS if f"{name}_ms" in fields}
    return cast(StoredSettings, settings)


def _task_of(task: Message, has_value: bool = False) -> TaskDescription:
    value = bytes_field(task, "payload")
    state = task.get("state", "WAITING")
    result_state = task.get("result_state", "NO_RESULT")
    has_result = result_state == "RESULT_KEPT" and not task.get("values_hidden")
    has_value = has_value and state != "DONE" and len(value) == int_field(task, "payload_bytes")
    return TaskDescription(task["task"], state, task.get("worker"), int_field(task, "token"), seconds_field(task, "for_ms"),
                           int_field(task, "attempts"), task.get("error", ""), seconds_field(task, "due_in_ms"),
                           int_field(task, "runs_among_max"), value if has_value else None, headers_field(task),
                           task.get("stack_trace", ""), task.get("stack_trace_dropped", False), result_state,
                           bytes_field(task, "result") if has_result else None, task.get("blocked", False),
                           tuple(AwaitedState(each["name"], int_field(each, "unfinished"), each.get("first_unfinished", ""))
                                 for each in task.get("awaited", ())))


def _queue_of(queue: Message) -> QueueDescription:
    return QueueDescription(queue["name"], int_field(queue, "waiting"), int_field(queue, "running"), int_field(queue, "later"),
                            int_field(queue, "dead"), int_field(queue, "workers"), seconds_field(queue, "oldest_ms"),
                            _task_of(queue["longest"]) if "longest" in queue else None, _settings_of(queue),
                            _troubles_of(queue, "set_aside"), queue.get("wait_reason", ""), queue.get("wait_message", ""),
                            int_field(queue, "retrying"), seconds_field(queue, "failing_for_ms"), int_field(queue, "blocked"))


async def _set_queue(engine: Engine, path: str, queue: str, settings: QueueSettings) -> Message:
    return await _set(engine, path, {"name": checked_name(queue), "settings": _wire_settings(settings)})


async def create_queue(engine: Engine, queue: str, **settings: Unpack[QueueSettings]) -> bool:
    """Declares a queue, and returns whether it is new. help(conclave.QueueSettings) lists the settings.

    Raises Rejected (QUEUE_DIFFERS) if the queue has settings, and one that this call names differs. Repeating it never pauses.
    """
    return not (await _set_queue(engine, "queue/create", queue, settings)).get("existed")


async def update_queue(engine: Engine, queue: str, **settings: Unpack[QueueSettings]) -> StoredSettings:
    """Changes the settings that are given, and returns all of them. `paused=True` pauses the queue."""
    return _settings_of(await _set_queue(engine, "queue/update", queue, settings))


async def describe_queue(engine: Engine, queue: str) -> QueueDescription:
    """Returns a queue's settings, and its number of tasks in each state."""
    return _queue_of(await _call(engine, "queue/describe", {"name": checked_name(queue)}))


async def may_tasks_wait(engine: Engine, queue: str) -> bool:
    """This is false for a queue with a limit, which a task that waits at a worker would use up.

    A server that reports no settings is so old that it would count an attempt for the waiting tasks of a worker that crashes.
    """
    settings = (await _call(engine, "queue/describe", {"name": queue})).get("settings")
    limits = ("running_max", "running_per_key_max", "starts_per_second")
    return settings is not None and not any(float(settings.get(limit, 0)) for limit in limits)


async def list_queues(engine: Engine) -> list[QueueDescription]:
    """Describes all queues."""
    return [_queue_of(queue) for queue in await _list(engine, "queue/list", {}, "queues", "name")]


async def queue_tasks(engine: Engine, queue: str, *, limit: int | None = None) -> list[TaskDescription]:
    """Lists the tasks by name, without their values. Dead tasks are in the queue QUEUE.dead."""
    limit = None if limit is None else checked_count("limit", limit, 2**32 - 1)
    return [_task_of(task) for task in await _list(engine, "queue/tasks", {"queue": checked_name(queue)}, "tasks", "task", limit)]


async def describe_task(engine: Engine, queue: str, task: str) -> TaskDescription:
    """Describes a task in any state. Raises Rejected (NO_TASK) if there is none."""
    return _task_of(await _call(engine, "queue/task", {"queue": checked_name(queue), "task": checked_name(task)}), has_value=True)


async def _run_pass(engine: Engine, path: str, later_path: str, request: Message, other: str) -> tuple[int, int]:
    """Sends the parts of a purge or a retry, and adds up their tasks and their other count."""
    tasks, others, cursor = 0, 0, ""
    while True:
        try:
            part = await _call(engine, later_path if cursor else path, {**request, "in_parts": True, "cursor": cursor}, is_read=False)
        except asyncio.CancelledError:
            log.warning("Conclave: the pass over %r was interrupted; at least %d of the tasks are done", request["queue"], tasks)
            raise
        except Error as error:
            if not cursor:
                raise
            message = f"{error.message}; at least {tasks} of the tasks are done"
            raise (Rejected(error.reason, message) if isinstance(error, Rejected) else Unknown("UNKNOWN_OUTCOME", message)) from error
        tasks, others, cursor = tasks + int_field(part, "tasks"), others + int_field(part, other), part.get("cursor", "")
        if not cursor:
            return tasks, others


async def retry_tasks(engine: Engine, queue: str, task: str | None = None) -> Retried:
    """Makes a failed or dead task due at once, or all of them, and resets the attempts."""
    request = {"queue": checked_name(queue), "task": _name_or_all(task)}
    return Retried(*await _run_pass(engine, "queue/retry", "queue/retry_more", request, "skipped"))


async def cancel_task(engine: Engine, queue: str, task: str) -> TaskState:
    """Deletes a task, or else its dead letter, and returns the state that it was in. A worker that runs it loses it."""
    cancelled = await _call(engine, "queue/cancel", {"queue": checked_name(queue), "task": checked_name(task)}, is_read=False)
    state: TaskState = cancelled.get("state", "WAITING")
    return state


async def purge_queue(engine: Engine, queue: str, *, forget_done: bool = False) -> Purged:
    """Deletes the tasks that are not running. Dead tasks are in the queue QUEUE.dead.

    The names and results of done tasks stay. With `forget_done` they go too, so that a unique task can run again.
    """
    request = {"queue": checked_name(queue), "forget_done" if forget_done else "keep_done": True}
    return Purged(*await _run_pass(engine, "queue/purge_some", "queue/purge_some", request, "running"))


async def delete_queue(engine: Engine, queue: str) -> None:
    """Deletes a queue that has no workers. The tasks' keys stay."""
    await _call(engine, "queue/delete", {"name": checked_name(queue)}, is_read=False)
