"""The tasks of frameworks_test.py."""
import time

import django_backend
from django.db import connection
from django.dispatch import receiver
from django.tasks import TaskResultStatus, task
from django.tasks.signals import task_finished


def insert(number, attempt):
    with connection.cursor() as cursor:
        cursor.execute("INSERT INTO receipts VALUES (%s, %s)", [number, attempt])


@task(takes_context=True)
def receipt(context, number, breaks_connection=False):
    if breaks_connection and context.attempt == 1:
        connection.cursor().execute("SELECT pg_terminate_backend(pg_backend_pid())")
    insert(number, context.attempt)
    return number


@task
def answer(kind, padding=""):
    if kind == "error":
        raise LookupError("as told")
    return {"plain": {"total": 3}, "large": "x" * 20_000, "no JSON": object()}[kind]


@task(takes_context=True)
def flaky(context, failures, waits_for=""):
    if context.attempt <= failures:
        raise LookupError("as told") from KeyError("the cause")
    while waits_for and not django_backend.service.client.get(waits_for):
        time.sleep(0.01)


@receiver(task_finished)
def report(task_result, **_):
    if task_result.task.func is flaky.func:
        print("finished", task_result.id, task_result.status, task_result.attempts, flush=True)
    if task_result.status == TaskResultStatus.SUCCESSFUL and task_result.task.func is receipt.func:
        print("returned", task_result.return_value, flush=True)
