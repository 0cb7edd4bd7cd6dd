"""What must hold although enqueues and short tasks run as callbacks, and async functions start eagerly."""
import asyncio
import contextvars
import gc
import threading
import weakref

import pytest
import uvloop
from support import LIMIT, background, eventually, raises, run_python
from test_aio import asynchronous, for_ever
from test_sickness import TTL, expect_line, fail_once, hung_io_thread

import conclave
from conclave import _enqueue, _ready_line, _runtime, _session, _workers, aio

LOOPS = pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])


def on_io_thread(function):
    async def call():
        return function()

    return _runtime.submit(call()).result()


# ---- Slots ----

def test_slots_go_to_jobs_in_their_order_and_are_freed_only_once():
    begun = []
    line = _ready_line.ReadyLine(2, begun.append)

    def begun_after(change, *jobs):
        on_io_thread(lambda: [change(job) for job in jobs])
        return on_io_thread(lambda: "".join(begun))

    assert begun_after(line.add, *"abcde") == "ab" and line.is_full
    assert begun_after(line.remove, *"aac") == "abd"
    assert begun_after(line.remove, *"bde") == "abd" and not line.is_full


def test_no_more_than_at_once_run_while_tasks_are_fetched_ahead(site, client):
    lock, running, most, names = threading.Lock(), set(), [], []

    def function(task):
        with lock:
            running.add(task.name)
            most.append(len(running))
        client.get("k")
        with lock:
            running.remove(task.name)
            names.append(task.name)

    def has_fetched_ahead():
        enqueued.extend(client.enqueue_many("q", [""] * 20))
        return sum(task.get("state") == "RUNNING" for task in site.tasks("q")) > 3

    enqueued = list(client.enqueue_many("q", [""] * 100))
    working = background(client.work, "q", function, at_once=3)
    # On a busy machine the tasks are too slow to be fetched ahead, and listing a long queue would slow them further.
    eventually(lambda: has_fetched_ahead() or len(enqueued) > 400)
    eventually(lambda: len(names) >= len(enqueued))
    eventually(lambda: not site.tasks("q"))
    client.drain()
    working.result(LIMIT)
    assert max(most) <= 3 and sorted(names) == sorted(enqueued)


def test_a_function_that_drains_is_not_followed_by_a_task_that_waits_for_its_slot(site, client):
    def function(task):
        begun.append(task.name)
        # The cluster takes the task away and sends the next, which must wait until this function has ended.
        client.cancel_task("q", task.name)
        eventually(lambda: site.tasks("q")[-1].get("state") == "RUNNING")
        client.drain()

    begun = []
    client.enqueue_many("q", [conclave.NewTask("", name=name) for name in "ab"])
    client.work("q", function)
    assert begun == ["a"] and site.tasks("q") == [{"task": "b"}]


def test_a_finished_task_is_reported_while_the_next_blocks_the_event_loop(site):
    def function(task):
        if task.name == "b":
            eventually(lambda: [each["task"] for each in site.tasks("q")] == ["b"])
            client.drain()

    async def main():
        await client.enqueue_many("q", [conclave.NewTask("", name=name) for name in "ab"])
        await client.work("q", function, at_once=2)
        await client.close()

    client = aio.connect(ttl=3600)
    asyncio.run(main())
    assert site.tasks("q") == []


def test_each_queue_keeps_its_own_run_max_beyond_the_shortest(site):
    service, may_end = conclave.Service(), threading.Event()

    @service.job("short", run_max=0.2, attempts=1)
    def short() -> None:
        may_end.wait(LIMIT)

    @service.job("long", run_max=3600, keep_result=60)
    def long() -> int:
        is_begun.set()
        may_end.wait(LIMIT)
        return 7

    is_begun = threading.Event()
    with service:
        service.wait_until_ready(LIMIT)
        handle = long.enqueue()
        assert is_begun.wait(LIMIT)
        short.enqueue()
        assert "run_max" in eventually(lambda: site.tasks("short.dead"))[0]["error"]
        may_end.set()
        assert handle.result(LIMIT) == 7


@pytest.mark.parametrize(("owner", "name"), [
    (_workers.QueueWorker, "_line_up"), (_workers.QueueWorker, "_begin"), (_workers.Worker, "_grant_of"),
    (_workers.QueueWorker, "_on_function_ended"), (_workers.Worker, "_send"), (_workers.Worker, "_free_slot")])
def test_an_error_in_any_step_leaves_neither_the_task_nor_its_slot_stuck(site, monkeypatch, caplog, owner, name):
    with conclave.connect(ttl=TTL) as client:
        client.enqueue_many("q", ["", ""])
        has_failed = fail_once(monkeypatch, owner, name)
        working = background(client.work, "q", lambda _: None)
        eventually(lambda: has_failed.is_set() and not site.tasks("q"))
    working.result(LIMIT)
    expect_line(caplog, "starts over with a new session")


def test_tasks_begin_although_an_error_has_swallowed_the_filling_of_the_slots(site, client, monkeypatch, caplog):
    client.enqueue("q", "")
    has_failed = fail_once(monkeypatch, _ready_line.ReadyLine, "_fill")
    client.work("q", lambda _: client.drain())
    assert has_failed.is_set() and site.tasks("q") == []
    expect_line(caplog, "unexpected error")


def test_no_timer_keeps_the_function_of_a_worker_that_has_ended(site):
    def function(_):
        client.drain()

    reference = weakref.ref(function)
    with conclave.connect(ttl=3600, timeout=3600) as client:
        client.enqueue("q", "")
        client.work("q", function)
        del function
        eventually(lambda: gc.collect() >= 0 and reference() is None)


# ---- Async functions ----

@LOOPS
@pytest.mark.parametrize("has_factory", [False, True])
def test_each_function_has_its_own_task_in_the_context_of_the_workers_caller(site, run, has_factory):
    variable, seen, made = contextvars.ContextVar("variable"), [], []

    def factory(loop, coroutine, **options):
        made.append(asyncio.Task(coroutine, loop=loop, **options))
        return made[-1]

    async def function(_):
        seen.append((variable.get(), asyncio.current_task()))
        variable.set("function")
        if len(seen) == 3:
            client.drain()

    async def main():
        asyncio.get_running_loop().set_task_factory(factory if has_factory else None)
        variable.set("producer")
        await client.enqueue_many("q", [""] * 3)
        variable.set("worker")
        await client.work("q", function)
        await client.close()

    client = aio.connect()
    run(main())
    values, tasks = zip(*seen, strict=True)
    assert values == ("worker",) * 3 and len(set(tasks)) == 3 and (set(tasks) <= set(made)) == has_factory


@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
@pytest.mark.parametrize("pause", ["pass", "await asyncio.sleep(0)"])
def test_a_function_that_exits_ends_the_program_and_has_failed(site, loop, pause):
    program = f"""if True:
        import asyncio, conclave, logging, sys, {loop}
        logging.disable()
        async def function(_):
            {pause}
            sys.exit(7)
        async def main():
            async with conclave.aio.connect(ttl=3600) as client:
                await client.enqueue("q", "", name="t")
                await client.work("q", function)
        try: {loop}.run(main())
        except SystemExit as error: print(error.code)"""
    assert run_python(program, {}) == "7\n"
    assert [(task["attempts"], "SystemExit" in task["error"]) for task in site.tasks("q")] == [(1, True)] and site.sessions() == []


@asynchronous
async def test_functions_that_share_a_timer_are_all_cancelled_although_the_librarys_thread_hangs(site):
    async def function(task):
        if task.name != "short":
            begun.release()
            try:
                await for_ever()
            finally:
                cancelled.release()

    begun, cancelled = asyncio.Semaphore(0), asyncio.Semaphore(0)
    async with aio.connect(ttl=TTL) as client:
        await client.enqueue("q", "", name="short")
        working = asyncio.create_task(client.work("q", function, at_once=3))
        names = await client.enqueue_many("q", ["", ""])
        for _ in range(2):
            await begun.acquire()
        client.drain()
        with hung_io_thread():
            for _ in range(2):
                await asyncio.wait_for(cancelled.acquire(), LIMIT / 2)
        await working
    assert {task["task"] for task in site.tasks("q")} - {"short"} == set(names)


# ---- Enqueues ----

def test_an_enqueue_without_an_answer_is_unknown_and_holds_up_no_later_one(site, proxy):
    with conclave.connect(proxy.endpoint, ttl=3600, timeout=2) as client:
        eventually(lambda: background(client.enqueue, "q", "", name="before").exception() is None)
        proxy.silence()
        with raises(conclave.Unknown, "TIMED_OUT"):
            client.enqueue("q", "")
        assert on_io_thread(lambda: client._engine.get().sessions[0]._results) == {}
        proxy.heal()
        eventually(lambda: background(client.enqueue, "q", "", name="later").exception() is None)
    assert [task["task"] for task in site.tasks("q")] == ["before", "later"]


def test_an_enqueue_that_was_never_sent_is_not_applied_after_the_timeout(site, proxy):
    proxy.refuse()
    with conclave.connect(proxy.endpoint, timeout=0.5) as client, pytest.raises(conclave.NotApplied):
        client.enqueue("q", "")


def test_an_enqueue_whose_session_ends_first_goes_on_in_a_new_one(site, client, monkeypatch):
    def ask(session, *arguments):
        original(session, *arguments)
        sessions.append(session)
        if len(sessions) == 1:
            session.give_up()

    original, sessions = _session.Session.ask, []
    monkeypatch.setattr(_session.Session, "ask", ask)
    name = client.enqueue("q", "")
    assert len(set(sessions)) == 2 and site.tasks("q") == [{"task": name}]


@pytest.mark.parametrize("name", ["_submit", "_names_in"])
def test_an_error_in_a_step_of_an_enqueue_reaches_its_caller(client, monkeypatch, name):
    fail_once(monkeypatch, _enqueue.Batch, name)
    with pytest.raises(MemoryError):
        client.enqueue("q", "")
    assert client.enqueue("q", "").is_new


@asynchronous
async def test_an_enqueue_does_not_overtake_an_earlier_close(site):
    client = aio.connect()
    with hung_io_thread():
        closing, enqueueing = asyncio.create_task(client.close()), asyncio.create_task(client.enqueue("q", ""))
        await asyncio.sleep(0)
    await closing
    with raises(aio.Error, "CLIENT_CLOSED"):
        await enqueueing
