"""A backend for django.tasks, which came with Django 6. Copy it into your project, and name it in the settings:

    TASKS = {"default": {"BACKEND": "django_backend.Backend", "QUEUES": ["default"],
                         "OPTIONS": {"prefix": "shop/", "at_once": 4, "attempts": 5, "keep_result": 86400}}}

Each of Django's queues is the queue PREFIX + NAME, and the other options are those of Service.work(). Run any number of workers:

    DJANGO_SETTINGS_MODULE=shop.settings python3 -m django_backend

A task that raises is retried, so it must be safe to repeat. There are no priorities.

get_result() finds a task that has succeeded for `keep_result` seconds, which is a day by default, and one that has failed until it is
purged. Of the errors it has the last one. If the return value was too large (about 16 KiB) or was dropped for lack of room, it raises
conclave.Rejected. The arguments are left out if they do not fit beside that value. A cluster below feature level 12 keeps no results, so
get_result() raises NotImplementedError there.
"""
import contextlib
import dataclasses
import datetime
import json
import logging
import re
import socket
import time
import traceback
import uuid
from collections.abc import Iterator
from typing import Any

import django
from django.db import close_old_connections
from django.tasks import Task, TaskContext, TaskResult, TaskResultStatus, task_backends
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.base import TaskError
from django.tasks.exceptions import TaskResultDoesNotExist
from django.tasks.signals import task_enqueued, task_finished, task_started
from django.utils import timezone
from django.utils.json import normalize_json
from django.utils.module_loading import import_string

import conclave

DELAY_MAX = 30 * 86400
KEEP_RESULT = 86400
RESULT_BYTES_MAX = 16_384
STATUSES = {"WAITING": TaskResultStatus.READY, "LATER": TaskResultStatus.READY, "RUNNING": TaskResultStatus.RUNNING,
            "DEAD": TaskResultStatus.FAILED}


@contextlib.contextmanager
def database(_: conclave.Held) -> Iterator[None]:
    """Does what Django does around a request: it drops broken connections, and returns the others to their pool."""
    close_old_connections()
    try:
        yield
    finally:
        close_old_connections()


# Django makes a backend for each thread, and they all share this. Register your leaders and cron lines here too.
service = conclave.Service(around=database)


def delay_until(instant: float) -> float:
    """A long delay can end 2 % late, so it aims short, and the worker postpones the task for the rest."""
    seconds = max(instant - time.time(), 0)
    return seconds if seconds < 60 else min(0.97 * seconds, DELAY_MAX)


def with_return_value(result: TaskResult, value: object) -> TaskResult:
    # Django's own backends do the same, because the constructor takes no return value.
    object.__setattr__(result, "_return_value", value)
    return result


def error_of(task: conclave.TaskDescription) -> TaskError:
    """The text begins with the exception's class, unless the cluster wrote it because a worker was lost."""
    found = re.match(r"([\w.]+)(:|$)", task.error)
    name = found[1] if found else "Exception"
    return TaskError(exception_class_path=name if "." in name else f"builtins.{name}", traceback=task.stack_trace or task.error)


def record_of(call: dict[str, Any], result: TaskResult, value: object) -> bytes:
    """A task that is done is gone, so its result must have all that get_result() needs. Nothing here may fail the task."""
    record = {**call, "started": result.started_at.isoformat(), "finished": timezone.now().isoformat(), "workers": result.worker_ids}
    try:
        record["value"] = json.loads(json.dumps(normalize_json(value)))
    except Exception as error:
        record["unencodable"] = repr(error)
    whole = json.dumps(record).encode()
    return whole if len(whole) <= RESULT_BYTES_MAX else json.dumps(record | {"args": [], "kwargs": {}}).encode()


class Backend(BaseTaskBackend):
    supports_defer = True
    supports_async_task = True
    supports_get_result = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        self.work_options = {"keep_result": KEEP_RESULT, **self.options}
        self.prefix = self.work_options.pop("prefix", "django/")

    def enqueue(self, task: Task, args: list[Any], kwargs: dict[str, Any]) -> TaskResult:
        self.validate_task(task)
        result = self._result(task, uuid.uuid4().hex, timezone.now(), args, kwargs)
        due = task.run_after.timestamp() if task.run_after else 0
        call = {"path": task.module_path, "args": result.args, "kwargs": result.kwargs, "at": result.enqueued_at.isoformat(), "due": due}
        service.client.enqueue(self.prefix + task.queue_name, call, name=result.id, delay=delay_until(due))
        task_enqueued.send(type(self), task_result=result)
        return result

    def execute(self, assigned: conclave.Task) -> None:
        call = assigned.json()
        if delay := delay_until(call["due"]):
            raise conclave.Postpone(delay)
        # An ImportError is retried, because the workers of the next release may know the task.
        if not isinstance(import_string(call["path"]), Task):
            raise conclave.DoNotRetry(f"{call['path']} is not a task")
        result = self._result_of_call(assigned.queue, assigned.name, call)
        task = result.task
        # Django counts the attempts by their workers, of which only this one is known.
        result = dataclasses.replace(result, status=TaskResultStatus.RUNNING, started_at=timezone.now(), last_attempted_at=timezone.now(),
                                     worker_ids=[""] * (assigned.attempt - 1) + [socket.gethostname()])
        task_started.send(type(self), task_result=result)
        context = [TaskContext(task_result=result)] if task.takes_context else []
        try:
            value = task.call(*context, *result.args, **result.kwargs)
        except conclave.Postpone:
            raise
        except BaseException as error:
            result.errors.append(TaskError(exception_class_path=f"{type(error).__module__}.{type(error).__qualname__}",
                                           traceback=traceback.format_exc()))
            self._finish(result, TaskResultStatus.FAILED)
            raise
        assigned.set_result(record_of(call, result, value))
        self._finish(result, TaskResultStatus.SUCCESSFUL, value)

    def get_result(self, result_id: str) -> TaskResult:
        # The id may come from a URL, and only those that enqueue() makes can exist.
        if re.fullmatch("[0-9a-f]{32}", result_id):
            for queue in self.queues or ["default"]:
                try:
                    return self._look_up(self.prefix + queue, result_id)
                except conclave.Rejected as error:
                    if error.reason != "NO_TASK":
                        raise
        raise TaskResultDoesNotExist(result_id)

    def _look_up(self, queue: str, name: str) -> TaskResult:
        try:
            return self._successful(queue, name, service.client.task_result(queue, name, timeout=0))
        except conclave.Error as error:
            # A queue keeps no results until its first worker has declared it.
            if error.reason not in ("TASK_NOT_FINISHED", "TASK_DEAD", "RESULTS_NOT_KEPT"):
                raise
        task = service.client.describe_task(queue, name)
        if task.state == "DONE" and task.result_state == "NO_RESULT":
            raise TaskResultDoesNotExist(name)
        # A description leaves out a large value.
        stored = task if task.value else service.client.get(f"{queue}.dead/{name}" if task.state == "DEAD" else f"{queue}/{name}")
        if task.state == "DONE" or stored is None:
            return self._successful(queue, name, service.client.task_result(queue, name, timeout=0))
        attempts = max(task.attempts, 1) if task.state == "DEAD" else task.attempts + (task.state == "RUNNING")
        return dataclasses.replace(self._result_of_call(queue, name, stored.json()), status=STATUSES[task.state],
                                   errors=[error_of(task)] if task.error else [], worker_ids=[""] * attempts)

    def _successful(self, queue: str, name: str, stored: bytes) -> TaskResult:
        if not stored:
            raise TaskResultDoesNotExist(f"{name} was run by a worker that stores no results")
        record = json.loads(stored)
        if "unencodable" in record:
            raise ValueError(f"the task {name} has succeeded, but its return value is not JSON: {record['unencodable']}")
        started_at, finished_at = (datetime.datetime.fromisoformat(record[field]) for field in ("started", "finished"))
        result = dataclasses.replace(self._result_of_call(queue, name, record), status=TaskResultStatus.SUCCESSFUL, started_at=started_at,
                                     last_attempted_at=started_at, finished_at=finished_at, worker_ids=record["workers"])
        return with_return_value(result, record["value"])

    def _result_of_call(self, queue: str, name: str, call: dict[str, Any]) -> TaskResult:
        task = import_string(call["path"]).using(queue_name=queue.removeprefix(self.prefix), backend=self.alias)
        return self._result(task, name, datetime.datetime.fromisoformat(call["at"]), call["args"], call["kwargs"])

    def _result(self, task: Task, name: str, enqueued_at: datetime.datetime, args: list[Any], kwargs: dict[str, Any]) -> TaskResult:
        return TaskResult(task=task, id=name, status=TaskResultStatus.READY, enqueued_at=enqueued_at, started_at=None, finished_at=None,
                          last_attempted_at=None, args=args, kwargs=kwargs, backend=self.alias, errors=[], worker_ids=[])

    def _finish(self, result: TaskResult, status: TaskResultStatus, value: object = None) -> None:
        result = with_return_value(dataclasses.replace(result, status=status, finished_at=timezone.now()), value)
        # A receiver's error must not repeat a task that has succeeded.
        task_finished.send_robust(type(self), task_result=result)


def main() -> None:
    django.setup()
    for backend in task_backends.all():
        if isinstance(backend, Backend):
            if not backend.queues:
                logging.getLogger(__name__).warning("QUEUES of the backend %r is empty, which allows any queue, but this worker serves "
                                                    "only 'default'. List the others in QUEUES", backend.alias)
            for queue in backend.queues or ["default"]:
                service.work(backend.prefix + queue, **backend.work_options)(backend.execute)
    service.run()


if __name__ == "__main__":
    # Django imports this file a second time, under its real name. That copy's class and service are the ones in use.
    import_string(f"{__spec__.name if __spec__ else 'django_backend'}.main")()
