"""The driver for clients/conformance/runner.py: driver.py threads|asyncio ENDPOINTS TTL_MS TIMEOUT_MS

The commands are coroutines for both interfaces. With threads they never suspend, and each runs to its end on its own thread.
"""
import asyncio
import collections
import contextlib
import dataclasses
import functools
import inspect
import json
import logging
import os
import sys
import threading
import time

import driver_families
import driver_values

import conclave

USES_THREADS = sys.argv[1] == "threads"
TTL = int(sys.argv[3]) / 1000
KINDS = {conclave.Rejected: "rejected", conclave.NotApplied: "not_applied", conclave.Unknown: "unknown", conclave.Lost: "lost"}
FAILURES = {b"fail": lambda: ValueError("as told"), b"later": lambda: conclave.RetryAfter(3600), b"never": conclave.DoNotRetry}

sicknesses = []


class Resigned(Exception):
    pass


class Worst(BaseException):
    pass


@dataclasses.dataclass
class Sum:
    sum: int


def add(a: int, b: int = 1) -> Sum:
    return Sum(a + b)


async def add_async(a: int, b: int = 1) -> Sum:
    return add(a, b)


def tell(event, name, **fields):
    os.write(1, json.dumps({"event": event, "name": name, **fields}).encode() + b"\n")


def run_to_end(coroutine):
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value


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


def start(coroutine):
    """Runs a coroutine beside the caller, and returns a function that says whether it has ended."""
    if not USES_THREADS:
        return asyncio.create_task(coroutine).done
    thread = threading.Thread(target=run_to_end, args=[coroutine])
    thread.start()
    return lambda: not thread.is_alive()


async def until(condition):
    while not condition():
        await result_of((time.sleep if USES_THREADS else asyncio.sleep)(0.02))


@contextlib.contextmanager
def reporting_errors(name):
    try:
        yield
    except conclave.NotAcquired as error:
        tell("not_acquired", name, reason=error.reason)
    except conclave.Error as error:
        tell("failed", name, reason=error.reason, message=str(error),
             kind=next(word for kind, word in KINDS.items() if isinstance(error, kind)))


async def hold(name, held, is_over, **fields):
    granted_at = believed_until = time.monotonic()
    tell("granted", name, token=held.token, **fields)
    reason, told, sleeper = "", None, None

    async def wait_for_signal():
        """Returns whether the signal came. Under asyncio it is a cancellation, which is raised instead."""
        await result_of((sleeper.join if USES_THREADS else asyncio.sleep)(2))
        return USES_THREADS and not sleeper.is_alive()

    try:
        while True:
            asked_at = time.monotonic()
            held.check()
            believed_until = asked_at
            if is_over():
                return
            if USES_THREADS and not sleeper:
                # It stands for work that sleeps, and so makes no checks.
                sleeper = threading.Thread(target=held.wait, daemon=True)
                sleeper.start()
            # A check that finds the deadline passed sends the signal itself, and would hide that the library has not.
            if sicknesses and held.remaining < TTL * 0.3:
                told = await wait_for_signal()
            else:
                told = None
                await pause()
    except conclave.Lost as error:
        reason = error.reason
        # Under asyncio, work that is only wanted is cancelled much later.
        if told is None and (sleeper if USES_THREADS else reason != "WANTED"):
            told = True  # This stays if the wait is cancelled.
            told = await wait_for_signal()
        raise
    except asyncio.CancelledError:
        told = True
        try:
            held.check()
        except conclave.Lost as error:
            reason = error.reason
        raise
    finally:
        tell("ended", name, token=held.token, reason=reason, told=bool(told), granted_at=granted_at, believed_until=believed_until)


def tell_leader(name, leader):
    tell("leader", name, token=leader.token if leader else 0, value=leader.value.decode() if leader else "")


def tell_many(name, reasons):
    errors = collections.Counter(reasons)
    tell("many", name, granted=errors.pop("", 0), errors=errors)


class Sickness(logging.Handler):
    """This is the application's log handler too."""

    def __init__(self, how):
        super().__init__()
        self._how = how
        self._is_healed = threading.Event()
        self.has_struck = threading.Event()

    def strike(self):
        self.has_struck.set()
        if self._how != "throwing":
            self._is_healed.wait()
        elif not self._is_healed.is_set():
            raise Worst

    def emit(self, _):
        self.strike()

    def heal(self):
        logging.root.removeHandler(self)
        self._is_healed.set()

    def infect_log(self):
        logging.root.addHandler(self)
        logging.root.setLevel(logging.DEBUG)

    def infect_callbacks(self, client, queue):
        """The library calls only a task's function, and the methods of what that raises. For asyncio they get a second event loop."""
        class Unspeakable(conclave.DoNotRetry):
            def __str__(_):
                self.strike()
                return "healed"

        async def fail(_):
            raise Unspeakable

        async def work():
            await result_of(client.enqueue(queue, ""))
            await result_of(client.work(queue, as_function(fail)))

        threading.Thread(target=run_to_end if USES_THREADS else asyncio.run, args=[work()], daemon=True).start()


class Commands:
    def __init__(self, client, new_service):
        self.client = client
        self.new_service = new_service
        self.is_draining = False
        self.unlocks = 0
        self.is_closing = False
        self.handlers = set()
        self.service = None
        self.routers = {}
        self.inner_locks = set()

    def until_unlock(self):
        before = self.unlocks
        return lambda: self.unlocks > before

    async def run(self, is_unlocked, do, name="", **fields):
        with reporting_errors(name):
            await getattr(self, f"{do}_many" if "many" in fields else do)(name, is_unlocked, **fields)

    async def sicken(self, name, _, how, ms=0):
        if how == "heap" or (how == "executor" and USES_THREADS):
            tell("not_applicable", name)
            return
        sickness = Sickness(how)
        sicknesses.append(sickness)
        if how in ("callback", "throwing"):
            sickness.infect_callbacks(self.client, name or f"sick-{os.getpid()}")
            await until(sickness.has_struck.is_set)
        if how in ("log", "throwing"):
            sickness.infect_log()
        if how == "executor":
            for handler in self.handlers:
                handler.cancel()
        tell("sick", name)

    def heal(self):
        while sicknesses:
            sicknesses.pop().heal()

    def as_handler(self, work):
        async def run_in_known_task(held):
            self.handlers.add(asyncio.current_task())
            asyncio.current_task().add_done_callback(self.handlers.discard)
            await work(held)

        return as_function(work) if USES_THREADS else run_in_known_task

    async def lock_many(self, name, is_unlocked, many, **options):
        reasons, waiting = {}, {}
        may_release = (threading if USES_THREADS else asyncio).Event()

        async def take(number):
            if not USES_THREADS:
                waiting[number] = asyncio.current_task()
            while number not in reasons:
                try:
                    # A thread's wait cannot be cancelled, so it is limited.
                    async with entered(self.client.lock(f"{name}/{number}", 30 if USES_THREADS else None, **options)):
                        reasons[number] = ""
                        # asyncio cancels the block when its lock is lost, but this work is to go on regardless.
                        while not may_release.is_set():
                            with contextlib.suppress(asyncio.CancelledError):
                                await result_of(may_release.wait())
                except conclave.Error as error:
                    if error.reason != "TIMED_OUT" or is_unlocked():
                        reasons.setdefault(number, error.reason)
                except asyncio.CancelledError:
                    reasons.setdefault(number, "CANCELLED")

        takers = [start(take(number)) for number in range(many)]
        await until(lambda: len(reasons) == many or (is_unlocked() and (USES_THREADS or len(waiting) == many)))
        for number in waiting.keys() - reasons.keys():
            waiting[number].cancel()
        await until(lambda: len(reasons) == many)
        tell_many(name, reasons.values())
        await until(lambda: is_unlocked() or self.is_closing)
        may_release.set()
        await until(lambda: all(has_ended() for has_ended in takers))
        tell("released", name)

    async def lock(self, name, is_unlocked, times=0, wait_ms=None, then_put=None, then_delete_prefix=None, **options):
        for _ in range(times or 1):
            with contextlib.suppress(conclave.Lost):
                async with entered(self.client.lock(name, None if wait_ms is None else wait_ms / 1000, **options)) as held:
                    try:
                        await hold(name, held, lambda: times or is_unlocked())
                    finally:
                        if then_delete_prefix:
                            with reporting_errors(then_delete_prefix):
                                await self.delete_prefix(then_delete_prefix, None, guard=held)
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
        tell_leader(name, await result_of(self.client.leader(name)))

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

    async def observe(self, name, _):
        leaders = self.client.observe(name)
        while (leader := await result_of((next if USES_THREADS else anext)(leaders, False))) is not False:
            tell_leader(name, leader)

    async def get_prefix(self, name, _):
        found = await result_of(self.client.get_prefix(name))
        tell("keys", name, keys={each.key.decode(): each.value.decode() for each in found}, revision=found.revision)

    async def delete_prefix(self, name, _, guard=None):
        tell("deleted", name, count=await result_of(self.client.delete_prefix(name, guard=guard)))

    async def watch_keys(self, name, _, prefix=False, after=None):
        async with entered((self.client.watch_prefix if prefix else self.client.watch)(name, after=after)) as changes:
            tell("watching", name)
            while change := await result_of((next if USES_THREADS else anext)(changes, None)):
                tell("change", name, key=change.key.decode(), value=change.value.decode(), deleted=change.is_deleted,
                     revision=change.revision)

    async def serve(self, name, _, worker=None):
        async def keep(item):
            await hold(item.key, item, lambda: False)

        await result_of(self.client.serve(name, self.as_handler(keep), name=worker))
        tell("returned", name)

    async def exists(self, key):
        with contextlib.suppress(conclave.Error):
            return await result_of(self.client.get(key)) is not None
        return False

    async def serve_prepared(self, name, _, worker=None, address="", gate=None, fails=False, fails_until=None, stop_gate=None):
        async def prepare(offer):
            tell("preparing", offer.key)
            try:
                while gate and not await self.exists(gate):
                    await result_of(offer.wait(0.02))
                    offer.check()
            except (conclave.Lost, asyncio.CancelledError):
                tell("cancelled", offer.key)
                raise
            if fails or (fails_until and not await self.exists(fails_until)):
                raise ValueError("as told")
            tell("prepared", offer.key)
            return offer.name

        async def keep(item):
            try:
                await hold(item.key, item, lambda: False, prepared=item.prepared)
            finally:
                while stop_gate and not self.is_closing:
                    # asyncio cancels the function of an item that is wanted or lost, but this one is to go on regardless.
                    with contextlib.suppress(asyncio.CancelledError):
                        if await self.exists(stop_gate):
                            break
                        await result_of((time.sleep if USES_THREADS else asyncio.sleep)(0.02))

        service = self.service = self.new_service()
        service.serve(name, name=worker, address=address, prepare=as_function(prepare),
                      discard=lambda item: tell("freed", f"{name}/{item}"))(as_function(keep))
        async with entered(service.client), entered(service):
            await until(lambda: self.is_draining or self.is_closing or not service.is_healthy)
        tell("returned", name)

    async def ready(self, name, _):
        tell("ready", name, is_ready=self.service.is_ready)

    async def route(self, name, _, item=None, shard=None, wait_ms=0, after=0):
        if name not in self.routers:
            self.routers[name] = self.client.route(name)
        owner = await result_of(self.routers[name].owner(shard if item is None else item, wait=wait_ms / 1000, after=after))
        owner = owner or conclave.Owner("", "", 0)
        tell("owner", name, worker=owner.worker, address=owner.address, token=owner.token)

    async def work(self, name, _, at_once=1):
        async def swallow_loss(lock):
            with contextlib.suppress(conclave.Lost):
                async with entered(self.client.lock(lock)) as held:
                    await hold(lock, held, lambda: False)

        async def run(task):
            how, _, lock = task.value.partition(b":")
            if how == b"always_lock" or (how in (b"lock", b"detached_lock") and lock not in self.inner_locks):
                self.inner_locks.add(lock)
                work = swallow_loss(lock.decode())
                await (until(start(work)) if how == b"detached_lock" else work)
                return
            if task.value == b"swallow":
                with contextlib.suppress(conclave.Lost, asyncio.CancelledError):
                    await hold(task.key, task, lambda: False, attempt=task.attempt)
                return
            await hold(task.key, task, self.until_unlock() if task.value == b"hold" else lambda: True, attempt=task.attempt,
                       headers=task.headers)
            if task.value.startswith(b"result:"):
                task.set_result(task.value.removeprefix(b"result:"))
            if task.value in FAILURES:
                raise FAILURES[task.value]()
            if task.value == b"exit":
                # On any thread but the main one, sys.exit() ends only that thread.
                (os._exit if USES_THREADS else sys.exit)(0)
            if task.value == b"commit":
                await result_of(self.client.txn(delete=task.key, put={f"{name}.results/{task.name}": ""}, guard=task))

        await result_of(self.client.work(name, self.as_handler(run), at_once=at_once))
        tell("returned", name)

    async def enqueue(self, name, _, task, value="", if_absent=False, together=0, headers=None):
        if together:
            tasks = [conclave.NewTask(value, name=f"{task}{number or ''}", headers=headers) for number in range(together)]
            tell("enqueued", name, result=(await result_of(self.client.enqueue_many(name, tasks, if_absent=if_absent)))[0].result)
        else:
            enqueued = await result_of(self.client.enqueue(name, value, name=task, if_absent=if_absent, headers=headers))
            tell("enqueued", name, result=enqueued.result)

    async def outcome(self, name, _, task, wait_ms=0):
        try:
            result = await result_of(self.client.task_result(name, task, wait_ms / 1000))
            tell("outcome", name, task=task, reason="", result=result.decode())
        except conclave.TaskDead as dead:
            tell("outcome", name, task=task, reason=dead.reason, error=dead.error, stack_trace=dead.stack_trace)
        except conclave.Error as error:
            tell("outcome", name, task=task, reason=error.reason)

    @contextlib.asynccontextmanager
    async def service_that_adds(self, queue):
        service = self.new_service()
        async with entered(service.client):
            yield service, service.job(queue, keep_result=3600)(add if USES_THREADS else add_async)

    async def work_add(self, name, _):
        async with self.service_that_adds(name) as (service, _), entered(service):
            await until(lambda: self.is_draining or self.is_closing or not service.is_healthy)
        tell("returned", name)

    async def call_add(self, name, _, a=0, b=0):
        async with self.service_that_adds(name) as (_, job):
            handle = await result_of(job.enqueue(a, b))
            tell("sum", name, sum=(await result_of(handle.result(60))).sum)

    async def work_values(self, name, _):
        service = self.new_service()
        driver_values.add_jobs(service, name)
        async with entered(service.client), entered(service):
            await until(lambda: self.is_draining or self.is_closing or not service.is_healthy)
        tell("returned", name)

    async def call_value(self, name, _, queue, how, value):
        service = self.new_service()
        async with entered(service.client):
            try:
                tell("value", name, text=driver_values.call(service, queue, driver_values.KINDS[how], value))
            except (TypeError, ValueError, conclave.Error) as error:
                tell("value", name, error=str(error))

    @contextlib.asynccontextmanager
    async def service_of_family(self, prefix):
        service = self.new_service(at_once=1)
        async with entered(service.client):
            yield service, (driver_families.add_jobs if USES_THREADS else driver_families.add_async_jobs)(service, prefix)

    async def work_family(self, name, _, only=None):
        async with self.service_of_family(name) as (service, jobs), entered(service.started(only=only and [jobs[each] for each in only])):
            await until(lambda: self.is_draining or self.is_closing or not service.is_healthy)
        tell("returned", name)

    async def call_family(self, name, _, numbers=(), task=None, after_failures=False):
        async with self.service_of_family(name) as (_, jobs):
            parent = jobs["total"].options(name=task).task(task) if task else None
            await result_of(self.client.enqueue_all([jobs["square"].task(n) for n in numbers], then=parent, after_failures=after_failures))
        tell("enqueued", name, result="ENQUEUED")

    async def call_job(self, name, _, job, task, delay_ms=0):
        async with self.service_of_family(name) as (_, jobs):
            await result_of(jobs[job].options(name=task, delay=delay_ms / 1000).enqueue())
        tell("enqueued", name, result="ENQUEUED")

    async def create_schedule(self, name, _, late_max_ms=0, start_within_ms=0, **settings):
        settings["start_within"] = start_within_ms / 1000
        tell("schedule", name, is_new=await result_of(self.client.create_schedule(name, late_max=late_max_ms / 1000, **settings)))

    async def describe_schedule(self, name, _):
        schedule = await result_of(self.client.describe_schedule(name))
        plain = ("expression", "time_zone", "queue", "allow_overlap", "paused", "runs", "skipped")
        tell("schedule", name, **{field: getattr(schedule, field) for field in plain}, value=schedule.value.decode(),
             late_max_ms=round(schedule.late_max * 1000), next=[int(run.timestamp()) for run in schedule.next],
             last=int(schedule.last.timestamp()) if schedule.last else 0)

    async def list_schedules(self, name, _):
        found = await result_of(self.client.list_schedules(name))
        tell("schedule", name, found=[f"{each.name} {round(each.start_within * 1000)} {each.last_state or ''}" for each in found])

    async def pause_schedule(self, name, _):
        await result_of(self.client.pause_schedule(name))
        tell("schedule", name)

    async def resume_schedule(self, name, _):
        await result_of(self.client.resume_schedule(name))
        tell("schedule", name)

    async def run_schedule(self, name, _):
        tell("schedule", name, task=await result_of(self.client.run_schedule(name)))

    async def delete_schedule(self, name, _):
        await result_of(self.client.delete_schedule(name))
        tell("schedule", name)

    async def enqueue_many(self, name, _, many, task, value=""):
        reasons = []

        async def add(number):
            try:
                await result_of(self.client.enqueue(name, value, name=f"{task}{number}"))
                reasons.append("")
            except conclave.Error as error:
                reasons.append(error.reason)

        calls = [start(add(number)) for number in range(many)]
        await until(lambda: all(has_ended() for has_ended in calls))
        tell_many(name, reasons)

    async def put(self, name, _, value="", guard=None, timeout_ms=None):
        call = self.client.put(name, value, guard=guard)
        try:
            await result_of(call if USES_THREADS or timeout_ms is None else asyncio.wait_for(call, timeout_ms / 1000))
        except TimeoutError:
            raise conclave.Unknown("TIMED_OUT", "the call's deadline has passed") from None
        tell("stored", name)


def read_lines(loop, lines):
    """An executor's thread would keep the process from exiting, and so would the lock of sys.stdin."""
    for line in open(0, closefd=False, encoding="utf-8"):  # noqa: SIM115
        loop.call_soon_threadsafe(lines.put_nowait, line)
    loop.call_soon_threadsafe(lines.put_nowait, "")


async def main(endpoints, _, timeout_ms):
    library, options = conclave if USES_THREADS else conclave.aio, {"ttl": TTL, "timeout": int(timeout_ms) / 1000}
    client = library.connect(endpoints, **options)
    commands, lines = Commands(client, functools.partial(library.Service, endpoints, **options)), asyncio.Queue()
    threading.Thread(target=read_lines, args=[asyncio.get_running_loop(), lines], daemon=True).start()
    async with asyncio.TaskGroup() as tasks:
        while line := await lines.get():
            command = json.loads(line)
            if command["do"] == "unlock":
                commands.unlocks += 1
            elif command["do"] == "drain":
                commands.is_draining = True
                client.drain()
            elif command["do"] == "heal":
                commands.heal()
                tell("healed", command.get("name", ""))
            elif USES_THREADS:
                start(commands.run(commands.until_unlock(), **command))
            else:
                tasks.create_task(commands.run(commands.until_unlock(), **command))
        commands.heal()
        commands.is_closing = True
        await result_of(client.close())


asyncio.run(main(*sys.argv[2:]))
