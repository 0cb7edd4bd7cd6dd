"""The calls for schedules, which the cluster fires. They run on the IO thread, and both interfaces have them as methods of Client."""
import datetime
from dataclasses import dataclass

from . import _limits
from ._administration import _call, _list, _set
from ._engine import Engine
from ._new_tasks import NewTask, queue_and_value
from ._wire import Message, Seconds, Value, bytes_field, checked_milliseconds, checked_name, encode, int_field, seconds_field


@dataclass(frozen=True)
class ScheduleDescription:
    """A schedule's settings, its next runs, and the counts of its past ones."""

    name: str
    expression: str
    time_zone: str
    queue: str
    value: bytes
    late_max: float  #: Zero means no limit.
    allow_overlap: bool
    paused: bool
    next: tuple[datetime.datetime, ...]  #: the next three runs, in UTC
    last: datetime.datetime | None
    runs: int
    skipped: dict[str, int]  #: The skipped runs are counted by their cause, such as OVERLAP.
    start_within: float = 0  #: Zero means no limit.
    last_state: str | None = None  #: of the last run, such as RUNNING, DONE or DEAD


def _time_of(time: Message) -> datetime.datetime:
    return datetime.datetime.fromtimestamp(seconds_field(time, "time_ms"), datetime.UTC)


def _schedule_of(schedule: Message) -> ScheduleDescription:
    settings = schedule["settings"]
    return ScheduleDescription(schedule["name"], settings["expression"], settings["time_zone"], settings["queue"],
                               bytes_field(settings, "value"), seconds_field(settings, "late_max_ms"), settings.get("allow_overlap", False),
                               settings.get("paused", False), tuple(_time_of(time) for time in schedule.get("next", ())),
                               _time_of(schedule["last"]) if "last" in schedule else None, int_field(schedule, "runs"),
                               {each["cause"]: int_field(each, "count") for each in schedule.get("skipped", ())},
                               seconds_field(settings, "start_within_ms"), schedule.get("last_run", {}).get("state"))


async def create_schedule(engine: Engine, name: str, expression: str, queue: str | NewTask, value: Value | None = None, *,
                          time_zone: str | datetime.tzinfo = "UTC", late_max: Seconds | None = None, allow_overlap: bool = False,
                          replace: bool = False, start_within: Seconds | None = None) -> bool:
    """Has the cluster put a task each time that the cron expression is due. Returns whether the schedule is new.

    A job's call, as from Job.task(), can stand for `queue` and `value`.

    Raises Rejected (SCHEDULE_DIFFERS) if it exists with other settings, unless `replace` is true. A run that no worker has started
    `start_within` seconds after it was due is dropped.
    """
    queue, value = queue_and_value(queue, b"" if value is None and isinstance(queue, str) else value)
    settings = {"expression": expression, "time_zone": str(time_zone), "queue": checked_name(queue), "value": encode(value),
                "late_max_ms": checked_milliseconds("late_max", late_max or 0, _limits.LATE_MAX), "allow_overlap": bool(allow_overlap),
                "start_within_ms": checked_milliseconds("start_within", start_within or 0, _limits.LATE_MAX)}
    created = await _set(engine, "schedule/create", {"name": checked_name(name), "settings": settings, "replace": bool(replace)})
    return not created.get("existed")


async def describe_schedule(engine: Engine, name: str) -> ScheduleDescription:
    """Returns a schedule's settings and runs. Raises Rejected (NO_SCHEDULE) if it does not exist."""
    return _schedule_of(await _call(engine, "schedule/describe", {"name": checked_name(name)}))


async def list_schedules(engine: Engine, prefix: str = "") -> list[ScheduleDescription]:
    """Returns those that the caller may see, by name. They have no values, and one next run each."""
    request = {"prefix": prefix and checked_name(prefix)}
    return [_schedule_of(schedule) for schedule in await _list(engine, "schedule/list", request, "schedules", "name")]


async def pause_schedule(engine: Engine, name: str) -> None:
    """Pauses a schedule. Runs that become due while it is paused are dropped."""
    await _set(engine, "schedule/update", {"name": checked_name(name), "settings": {"paused": True}})


async def resume_schedule(engine: Engine, name: str) -> None:
    """The runs of the pause are not made up."""
    await _set(engine, "schedule/update", {"name": checked_name(name), "settings": {"paused": False}})


async def run_schedule(engine: Engine, name: str) -> str:
    """Puts a task now, and returns its name. Raises Rejected (IN_USE) if it would overlap the run before."""
    return str((await _call(engine, "schedule/run", {"name": checked_name(name)}, is_read=False))["task"])


async def delete_schedule(engine: Engine, name: str) -> None:
    """The tasks that it has put stay in their queue."""
    await _call(engine, "schedule/delete", {"name": checked_name(name)}, is_read=False)
