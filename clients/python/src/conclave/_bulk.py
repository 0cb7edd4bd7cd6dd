"""Enqueues any number of tasks in parts, and then their parent."""
import dataclasses
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from ._administration import describe_queue
from ._engine import Engine
from ._enqueue import Batch, Enqueued, random_name
from ._errors import Error, NotApplied, Rejected, Unknown
from ._grant import Grant
from ._headers import HeaderHook
from ._jobs import JobTask
from ._limits import ENQUEUE_BYTES_MAX, TASKS_PER_ENQUEUE_MAX
from ._new_tasks import NewTask, uniqueness_of
from ._wire import Message, as_bytes, checked_name

_VALUE_BYTES_MAX = 65_536


@dataclass
class _Part:
    """Tasks that one operation can put."""

    queue: str
    uniqueness: tuple[bool, int]
    tasks: dict[int, NewTask] = field(default_factory=dict)  # by their place in the call
    names: set[str] = field(default_factory=set)
    size: int = 0

    def has_room(self, task: NewTask, size: int) -> bool:
        return len(self.tasks) < TASKS_PER_ENQUEUE_MAX and self.size + size <= ENQUEUE_BYTES_MAX and task.name not in self.names


class Bulk:
    """The constructor runs on the caller's thread, and checks and encodes everything."""

    def __init__(self, tasks: Iterable[NewTask], parent: NewTask | None, after_failures: bool, guard: Grant | None,
                 hook: HeaderHook | None) -> None:
        if isinstance(tasks, NewTask | str | bytes | Mapping):
            raise TypeError(f"enqueue_all() takes a list of tasks, not one {type(tasks).__name__}")
        if after_failures and parent is None:
            raise Rejected("INVALID_OPTIONS", "after_failures is about the parent, so it needs `then`")
        self._tasks, self._parent = list(tasks), parent
        # The queues of children that no job is known to declare with keep_result.
        self._doubtful_queues: set[str] = set()
        self._awaited: dict[str, Message] = {}
        family = None if parent is None else random_name()
        named = [self._as_child(task, family, place) for place, task in enumerate(self._tasks)] if family else self._tasks
        self._batches = [(list(part.tasks), Batch(part.queue, part.tasks.values(), False, 0, guard, hook, () if family else None))
                         for part in _parts_of(named)]
        if parent is not None:
            queue = _queue_of(parent)
            last = dataclasses.replace(parent, after_failures=after_failures or parent.after_failures)
            _checked_size(last)
            self._batches.append(([len(self._tasks)], Batch(queue, [last], False, 0, guard, hook, list(self._awaited.values()))))
            self._tasks.append(parent)

    def _as_child(self, task: NewTask, family: str, place: int) -> NewTask:
        queue = _queue_of(task)
        if task.name is not None or task.if_absent or task.unique_for:
            raise Rejected("INVALID_OPTIONS", "with `then`, the call names the children, so they cannot have name, if_absent or "
                                              "unique_for; a prefix is possible")
        prefix = f"{task.prefix}{family}:"
        entry = self._awaited.setdefault(f"{queue}/{prefix}", {"name": f"{queue}/{prefix}", "count": 0})
        entry["count"] += 1
        if isinstance(task, JobTask) and task._definition.keeps_results:
            entry["workers_keep_results"] = True
        else:
            self._doubtful_queues.add(queue)
        return dataclasses.replace(task, name=f"{prefix}{place:07}", prefix="")

    async def enqueue(self, engine: Engine) -> list[tuple[NewTask, Enqueued]]:
        """Returns the parent with its name, or else all tasks with theirs."""
        for queue in sorted(self._doubtful_queues):
            await _check_keeps_results(engine, queue)
        names: dict[int, Enqueued] = {}
        # Parts that are in flight together could overtake each other, and their tasks would then start out of order.
        for places, batch in self._batches:
            try:
                names.update(zip(places, await batch.enqueue(engine), strict=True))
            except Error as error:
                if not names:
                    raise
                kind = Unknown if isinstance(error, NotApplied) else type(error)
                progress = f"at least {len(names):,} of the {len(self._tasks):,} tasks were enqueued"
                raise kind(error.reason, f"{error.message}; {progress}") from None
        first = 0 if self._parent is None else len(self._tasks) - 1
        return [(self._tasks[place], names[place]) for place in range(first, len(self._tasks))]


def _queue_of(task: NewTask) -> str:
    if not isinstance(task, NewTask):
        raise TypeError(f"enqueue_all() takes calls, as from job.task(...), or a NewTask with a queue, not a {type(task).__name__}")
    if task.queue is None:
        raise Rejected("INVALID_OPTIONS", "a NewTask for enqueue_all() needs its queue")
    return checked_name(task.queue)


def _checked_size(task: NewTask) -> int:
    """The servers would refuse such a task too, but only after the parts before it."""
    if "/" in (name := task.prefix if task.name is None else checked_name(task.name)) or task.name == "":
        raise Rejected("INVALID_REQUEST", f"a task's name must not be empty or contain a slash: {name!r}")
    if (size := len(as_bytes(task.value))) > _VALUE_BYTES_MAX:
        raise Rejected("INVALID_REQUEST", f"a task's value has at most 64 KiB, and one for {task.queue!r} has {size:,} bytes")
    return size + sum(map(len, task.after))


def _parts_of(tasks: list[NewTask]) -> list[_Part]:
    parts: list[_Part] = []
    latest: dict[str, _Part] = {}
    for place, task in enumerate(tasks):
        queue, uniqueness, size = _queue_of(task), uniqueness_of(task), _checked_size(task)
        part = latest.get(queue)
        # A task that waits for others must not be put before them, as it would be in an earlier part.
        if not part or part.uniqueness != uniqueness or not part.has_room(task, size) or (task.after and part is not parts[-1]):
            parts.append(part := _Part(queue, uniqueness))
            latest[queue] = part
        part.tasks[place] = task
        part.size += size
        if task.name is not None:
            part.names.add(task.name)
    return parts


async def _check_keeps_results(engine: Engine, queue: str) -> None:
    try:
        if (await describe_queue(engine, queue)).settings.get("keep_result"):
            return
    except Rejected as error:
        if error.reason != "NO_QUEUE":
            raise
    raise Rejected("RESULTS_NOT_KEPT", f"a parent can wait only for a queue that keeps results, so nothing was enqueued; "
                                       f"give the job or queue {queue!r} a setting such as keep_result=3600")
