"""A backend for django.tasks, which came with Django 6. Copy it into your project, and name it in the settings:

    TASKS = {"default": {"BACKEND": "django_backend.Backend", "QUEUES": ["default"],
                         "OPTIONS": {"prefix": "shop/", "at_once": 4, "attempts": 5}}}

Each of Django's queues is the queue PREFIX + NAME, and the other options are those of Service.work(). Run any number of workers:

    DJANGO_SETTINGS_MODULE=shop.settings python3 -m django_backend

A task that raises is retried, so it must be safe to repeat. Results are not stored, and there are no priorities.
"""
import contextlib
import dataclasses
import datetime
import logging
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
from django.tasks.signals import task_enqueued, task_finished, task_started
from django.utils import timezone
from django.utils.module_loading import import_string

import conclave

DELAY_MAX = 30 * 86400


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


class Backend(BaseTaskBackend):
    supports_defer = True
    supports_async_task = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        self.work_options = dict(self.options)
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
        found = import_string(call["path"])
        if not isinstance(found, Task):
            raise conclave.DoNotRetry(f"{call['path']} is not a task")
        task = found.using(queue_name=assigned.queue.removeprefix(self.prefix), backend=self.alias)
        result = self._result(task, assigned.name, datetime.datetime.fromisoformat(call["at"]), call["args"], call["kwargs"])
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
        self._finish(result, TaskResultStatus.SUCCESSFUL, value)

    def _result(self, task: Task, name: str, enqueued_at: datetime.datetime, args: list[Any], kwargs: dict[str, Any]) -> TaskResult:
        return TaskResult(task=task, id=name, status=TaskResultStatus.READY, enqueued_at=enqueued_at, started_at=None, finished_at=None,
                          last_attempted_at=None, args=args, kwargs=kwargs, backend=self.alias, errors=[], worker_ids=[])

    def _finish(self, result: TaskResult, status: TaskResultStatus, value: object = None) -> None:
        result = dataclasses.replace(result, status=status, finished_at=timezone.now())
        # Django's own backends do the same, because the constructor takes no return value.
        object.__setattr__(result, "_return_value", value)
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
