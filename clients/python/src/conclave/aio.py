"""The interface for asyncio. It has the same names and arguments as the threaded one.

Sessions are renewed on the library's own thread, so a busy event loop loses nothing. Work that must stop is cancelled.
"""
from . import _aio, _docstrings, _jobs_asyncio, _jobs_threads, _service_asyncio, _service_threads, _threads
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
from ._aio import Client, Held, Item, Membership, Offer, Router, Task, connect, to_thread
from ._awaited import AwaitedTask
from ._claims import Leader
from ._enqueue import Enqueued
from ._errors import Error, Lost, NotAcquired, NotApplied, Rejected, TaskDead, Unknown
from ._failures import DoNotRetry, Postpone, RetryAfter
from ._groups import Member, View
from ._handles import Guard
from ._jobs import JobOptions, JobTask
from ._jobs_asyncio import Job, JobHandle, current_task
from ._keys import KeyValue, Listing, TxnResult
from ._new_tasks import NewTask
from ._routes import Owner
from ._schedules import ScheduleDescription
from ._service_asyncio import Service
from ._watches import Change

__all__ = ["AwaitedState", "AwaitedTask", "Change", "Client", "DoNotRetry", "Enqueued", "Error", "Guard", "Held", "Item", "ItemDescription",
           "Job", "JobHandle", "JobOptions", "JobTask", "KeyValue", "Leader", "Listing", "Lost", "Member", "Membership", "NewTask",
           "NotAcquired", "NotApplied", "Offer", "Owner", "PoolDescription", "Postpone", "Purged", "QueueDescription", "QueueSettings",
           "Rejected", "Retried", "RetryAfter", "Router", "ScheduleDescription", "Service", "StoredSettings", "Task", "TaskDead",
           "TaskDescription", "TxnResult", "Unknown", "View", "WorkerDescription", "WorkerTrouble", "connect", "current_task", "to_thread"]

_docstrings.share(_threads, _aio)
_docstrings.share(_jobs_threads, _jobs_asyncio)
_docstrings.share(_service_threads, _service_asyncio)
