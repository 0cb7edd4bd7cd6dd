"""The tasks of frameworks_test.py."""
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


@receiver(task_finished)
def report(task_result, **_):
    if task_result.status == TaskResultStatus.SUCCESSFUL and task_result.task.func is receipt.func:
        print("returned", task_result.return_value, flush=True)
