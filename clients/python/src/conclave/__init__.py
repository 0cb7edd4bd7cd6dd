"""Locks, elections, groups, pools and queues on a Conclave cluster. conclave.aio has the same names for asyncio.

    client = conclave.connect()
    with client.lock("backup", wait=30) as held:
        client.put("last-backup", "today", guard=held)
"""
from . import aio
from ._claims import Leader
from ._errors import Error, Lost, NotAcquired, NotApplied, Rejected, Unknown
from ._groups import Member, View
from ._handles import Guard
from ._keys import KeyValue, TxnResult
from ._threads import Client, Held, Item, Membership, Task, connect

__all__ = ["Client", "Error", "Guard", "Held", "Item", "KeyValue", "Leader", "Lost", "Member", "Membership", "NotAcquired", "NotApplied",
           "Rejected", "Task", "TxnResult", "Unknown", "View", "aio", "connect"]

# Tracebacks then show the names that a program can catch.
for _kind in (Error, Lost, NotAcquired, NotApplied, Rejected, Unknown):
    _kind.__module__ = __name__
