"""The driver for clients/conformance/runner.py: driver.py threads|asyncio ENDPOINTS TTL_MS TIMEOUT_MS

The commands are coroutines for both interfaces. With threads they never suspend, and each runs to its end on its own thread.
"""
import asyncio
import contextlib
import inspect
import json
import os
import sys
import threading
import time

import conclave

USES_THREADS = sys.argv[1] == "threads"
KINDS = {conclave.Rejected: "rejected", conclave.NotApplied: "not_applied", conclave.Unknown: "unknown", conclave.Lost: "lost"}
FAILURES = {b"fail": lambda: ValueError("as told"), b"later": lambda: conclave.RetryAfter(3600), b"never": conclave.DoNotRetry}


class Resigned(Exception):
    pass


def tell(event, name, **fields):
    os.write(1, json.dumps({"event": event, "name": name, **fields}).encode() + b"\n")


def run_to_end(coroutine):
    with contextlib.suppress(StopIteration):
        coroutine.send(None)


def as_function(work):
    return (lambda held: run_to_end(work(held))) if USES_THREADS else work


async def result_of(call):
    return await call if inspect.isawaitable(call) else call


@contextlib.asynccontextmanager
async def entered(block):
    async with contextlib.AsyncExitStack() as stack:
        yield stack.enter_context(block) if USES_THREADS else await stack.enter_async_context(block)


async def pause():
    await result_of((time.sleep if USES_THREADS else asyncio.sleep)(0.001))


@contextlib.contextmanager
def reporting_errors(name):
    try:
        yield
    except conclave.NotAcquired as error:
        tell("not_acquired", name, reason=error.reason)
    except conclave.Error as error:
        tell("failed", name, reason=error.reason, kind=KINDS[type(error)])


async def hold(name, held, is_over, **fields):
    granted_at = believed_until = time.monotonic()
    tell("granted", name, token=held.token, **fields)
    reason = ""
    try:
        while True:
            asked_at = time.monotonic()
            held.check()
            believed_until = asked_at
            if is_over():
                return
            await pause()
    except (conclave.Lost, asyncio.CancelledError):
        try:
            held.check()
        except conclave.Lost as error:
            reason = error.reason
        raise
    finally:
        tell("ended", name, token=held.token, reason=reason, granted_at=granted_at, believed_until=believed_until)


class Commands:
    def __init__(self, client):
        self.client = client
        self.unlocks = 0

    def until_unlock(self):
        before = self.unlocks
        return lambda: self.unlocks > before

    async def run(self, is_unlocked, do, name, **fields):
        with reporting_errors(name):
            await getattr(self, do)(name, is_unlocked, **fields)

    async def lock(self, name, is_unlocked, times=0, wait_ms=None, then_put=None, **options):
        for _ in range(times or 1):
            with contextlib.suppress(conclave.Lost):
                async with entered(self.client.lock(name, None if wait_ms is None else wait_ms / 1000, **options)) as held:
                    try:
                        await hold(name, held, lambda: times or is_unlocked())
                    finally:
                        if then_put:
                            with reporting_errors(then_put):
                                await self.put(then_put, None, guard=held)

    async def elect(self, name, is_unlocked, **options):
        async def lead(term):
            await hold(name, term, is_unlocked)
            raise Resigned

        with contextlib.suppress(Resigned):
            await result_of(self.client.elect(name, as_function(lead), **options))

    async def leader(self, name, _):
        leader = await result_of(self.client.leader(name)) or conclave.Leader(0, b"")
        tell("leader", name, token=leader.token, value=leader.value.decode())

    async def join(self, name, is_unlocked, member, value=""):
        async with entered(self.client.join(name, member, value)):
            tell("joined", name)
            while not is_unlocked():
                await pause()
        tell("left", name)

    async def watch(self, name, _):
        views = self.client.watch_group(name)
        while view := await result_of((next if USES_THREADS else anext)(views, None)):
            tell("view", name, members={member.name: member.value.decode() for member in view.members})

    async def serve(self, name, _, worker=None):
        async def keep(item):
            await hold(item.key, item, lambda: False)

        await result_of(self.client.serve(name, as_function(keep), name=worker))
        tell("returned", name)

    async def work(self, name, _, at_once=1):
        async def run(task):
            await hold(task.key, task, self.until_unlock() if task.value == b"hold" else lambda: True, attempt=task.attempt)
            if task.value in FAILURES:
                raise FAILURES[task.value]()
            if task.value == b"commit":
                await result_of(self.client.txn(delete=task.key, put={f"{name}.results/{task.name}": ""}, guard=task))

        await result_of(self.client.work(name, as_function(run), at_once=at_once))
        tell("returned", name)

    async def enqueue(self, name, _, task, value="", if_absent=False):
        tell("enqueued", name, result=(await result_of(self.client.enqueue(name, value, name=task, if_absent=if_absent))).result)

    async def put(self, name, _, value="", guard=None):
        await result_of(self.client.put(name, value, guard=guard))
        tell("stored", name)


async def main(endpoints, ttl_ms, timeout_ms):
    client = (conclave if USES_THREADS else conclave.aio).connect(endpoints, ttl=int(ttl_ms) / 1000, timeout=int(timeout_ms) / 1000)
    commands = Commands(client)
    async with asyncio.TaskGroup() as tasks:
        while line := await asyncio.to_thread(sys.stdin.readline):
            command = json.loads(line)
            if command["do"] == "unlock":
                commands.unlocks += 1
            elif command["do"] == "drain":
                client.drain()
            elif USES_THREADS:
                threading.Thread(target=run_to_end, args=[commands.run(commands.until_unlock(), **command)]).start()
            else:
                tasks.create_task(commands.run(commands.until_unlock(), **command))
        await result_of(client.close())


asyncio.run(main(*sys.argv[2:]))
