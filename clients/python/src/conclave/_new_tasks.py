"""A task that is not enqueued yet: its options, their checks, and its form in a request."""
import dataclasses
import datetime
import itertools
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass

from ._errors import Rejected
from ._headers import checked_headers
from ._limits import AWAITED_MAX, QUEUE_TIME_MAX, TASK_DELAY_MAX
from ._wire import Message, Seconds, Value, checked_milliseconds, checked_name, checked_seconds, encode


@dataclass(frozen=True)
class NewTask:
    """A task for enqueue_many(), or with a `queue` for enqueue_all(). The options are those of Client.enqueue() and Job.options().

    Without a name, it gets `prefix` and random letters.
    """

    value: Value
    _: KW_ONLY
    queue: str | None = None
    name: str | None = None
    prefix: str = ""
    delay: Seconds = 0
    at: datetime.datetime | None = None
    headers: Mapping[str, str] | None = None
    if_absent: bool = False
    unique_for: Seconds = 0
    after: Sequence[str] = ()
    after_failures: bool = False

    def __post_init__(self) -> None:
        # Equal tasks must compare equal, however their options were written.
        for option in ("delay", "unique_for"):
            if isinstance(seconds := getattr(self, option), datetime.timedelta):
                object.__setattr__(self, option, seconds.total_seconds())
        if self.after != ():
            after = tuple(self.after) if isinstance(self.after, Iterable) and not isinstance(self.after, str) else (self.after,)
            if not all(isinstance(each, str) for each in after):
                raise TypeError("after takes a list of texts such as QUEUE/TASK; a handle has its own as `key`")
            object.__setattr__(self, "after", after)

    @property
    def key(self) -> str:
        """The key under which a transaction puts `value` into an open queue. The task needs a name, and no other option."""
        if self.queue is None or self.name is None:
            raise Rejected("INVALID_OPTIONS", "only a task with a queue and a name has a key, as from job.options(name=...).task()")
        _refuse_options(self, "a put of the task's key", allowed="name")
        return f"{self.queue}/{self.name}"


def _refuse_options(task: NewTask, use: str, allowed: str = "") -> None:
    for option in dataclasses.fields(NewTask):
        if option.name not in ("value", "queue", allowed) and getattr(task, option.name):
            raise Rejected("INVALID_OPTIONS", f"{use} cannot honour the option {option.name}")


def queue_and_value(task: str | NewTask, value: Value | None) -> tuple[str, Value]:
    """Returns what a schedule puts."""
    if isinstance(task, str) and value is not None:
        return task, value
    if not isinstance(task, NewTask) or task.queue is None or value is not None:
        raise TypeError("a schedule takes either the name of a queue and a value, or a call, as from job.task()")
    _refuse_options(task, "a schedule")
    return task.queue, task.value


def delay_of(delay: Seconds, at: datetime.datetime | None) -> float:
    """Returns the delay of a task that is enqueued now."""
    if at is None:
        return checked_seconds("delay", delay)
    if not isinstance(at, datetime.datetime):
        raise TypeError(f"at must be a datetime, not {type(at).__name__}")
    if at.utcoffset() is None:
        raise Rejected("INVALID_OPTIONS", "at needs a time zone; astimezone() adds that of this machine")
    if delay:
        raise Rejected("INVALID_OPTIONS", "a task has either a delay or a time to start at")
    if (seconds := at.timestamp() - time.time()) > TASK_DELAY_MAX:
        raise Rejected("INVALID_OPTIONS", f"at may be up to 400 days ahead, and {at} is later")
    return max(seconds, 0)


def uniqueness_of(task: NewTask, if_absent: bool = False, unique_for: Seconds = 0) -> tuple[bool, int]:
    """Returns if_absent and unique_for_ms. The task's own options take precedence over those of its call."""
    if_absent = bool(task.if_absent or if_absent)
    unique_for_ms = checked_milliseconds("unique_for", task.unique_for or unique_for, QUEUE_TIME_MAX)
    if (if_absent or unique_for_ms) and task.name is None:
        raise Rejected("INVALID_OPTIONS", "if_absent and unique_for need the task's name, because a random name is always new")
    return if_absent, unique_for_ms


def check_task(queue: str, task: NewTask) -> None:
    uniqueness_of(task)
    checked_headers({} if task.headers is None else task.headers)
    wire_task(queue, task, stem="0", children=None)


def wire_task(queue: str, task: NewTask, stem: str, children: Sequence[Message] | None) -> Message:
    """Returns the message NewTask without its headers. `children` is as for Batch."""
    if task.name is not None and task.prefix:
        raise Rejected("INVALID_OPTIONS", "prefix is for a random name, so a task has either a name or a prefix")
    message: Message = {"task": checked_name(f"{task.prefix}{stem}" if task.name is None else task.name), "payload": encode(task.value),
                        "delay_ms": checked_milliseconds("delay", delay_of(task.delay, task.at), TASK_DELAY_MAX)}
    if task.after or children:
        awaited = [*(children or ()), *({"name": name} for name in task.after)]
        _check_awaited(f"{queue}/{message['task']}", [each["name"] for each in awaited])
        message["after"] = {"awaited": awaited, "runs_after_failures": bool(task.after_failures)}
    return message


def _check_awaited(key: str, names: list[str]) -> None:
    """The servers check this too, but a parent comes last, when its children have been enqueued."""
    def includes(name: str, other: str) -> bool:
        return other.startswith(name) if name.endswith(":") else other == name

    if len(names) > AWAITED_MAX:
        raise Rejected("INVALID_OPTIONS", f"a task waits for at most {AWAITED_MAX} names and prefixes, not {len(names)}; "
                                          "children need one for each pair of a queue and a prefix")
    for name in names:
        if not all(name.rpartition("/")):
            raise Rejected("INVALID_OPTIONS", f"after takes QUEUE/TASK or QUEUE/PREFIX: with a final colon, not {name!r}")
        if includes(name, key):
            raise Rejected("INVALID_OPTIONS", f"the task {key!r} would wait for itself, because it waits for {name!r}")
    for name, other in itertools.permutations(names, 2):
        if includes(name, other):
            raise Rejected("INVALID_OPTIONS", f"a task cannot wait for both {name!r} and {other!r}, because the first includes the second")
