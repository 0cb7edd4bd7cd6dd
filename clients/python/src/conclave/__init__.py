"""Locks, elections, groups, pools and queues on a Conclave cluster. conclave.aio has the same names for asyncio.

For example::

    client = conclave.connect()
    with client.lock("backup", wait=30) as held:
        client.put("last-backup", "today", guard=held)
"""
from . import aio
from ._administration import (
    AwaitedState,
    ItemDescription,
    PoolDescription,
    Purged,
    QueueDescription,
    QueueSettings,
    Retried,
    StoredSettings,
    TaskDescription,
    WorkerDescription,
    WorkerTrouble,
)
from ._awaited import AwaitedTask
from ._claims import Leader
from ._enqueue import Enqueued
from ._errors import Error, Lost, NotAcquired, NotApplied, Rejected, TaskDead, Unknown
from ._failures import DoNotRetry, Postpone, RetryAfter
from ._groups import Member, View
from ._handles import Guard
from ._jobs import JobOptions, JobTask
from ._jobs_threads import Job, JobHandle, current_task
from ._keys import KeyValue, Listing, TxnResult
from ._new_tasks import NewTask
from ._routes import Owner
from ._schedules import ScheduleDescription
from ._service_threads import Service
from ._threads import Client, Held, Item, Membership, Offer, Router, Task, connect
from ._watches import Change

__all__ = ["AwaitedState", "AwaitedTask", "Change", "Client", "DoNotRetry", "Enqueued", "Error", "Guard", "Held", "Item", "ItemDescription",
           "Job", "JobHandle", "JobOptions", "JobTask", "KeyValue", "Leader", "Listing", "Lost", "Member", "Membership", "NewTask",
           "NotAcquired", "NotApplied", "Offer", "Owner", "PoolDescription", "Postpone", "Purged", "QueueDescription", "QueueSettings",
           "Rejected", "Retried", "RetryAfter", "Router", "ScheduleDescription", "Service", "StoredSettings", "Task", "TaskDead",
           "TaskDescription", "TxnResult", "Unknown", "View", "WorkerDescription", "WorkerTrouble", "aio", "connect", "current_task"]

# Tracebacks then show the names that a program can catch.
for _kind in (DoNotRetry, Error, Lost, NotAcquired, NotApplied, Postpone, Rejected, RetryAfter, TaskDead, Unknown):
    _kind.__module__ = __name__
