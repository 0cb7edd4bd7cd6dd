"""Settings, uniqueness, batches, failures and the operators' calls."""
import asyncio
import gc
import logging
import queue
import threading
import time
import weakref

import pytest
from support import LIMIT, background, eventually, raises, run_python

import conclave
from conclave import NewTask, Rejected
from conclave._failures import report_of


def work_once(client, function, **options):
    client.work("q", lambda task: client.drain() or function(task), **options)


def test_settings_are_created_changed_and_described(client):
    assert client.create_queue("q", attempts=3, backoff=1.1) and not client.create_queue("q", attempts=3, backoff=1.1)
    with raises(Rejected, "QUEUE_DIFFERS"):
        client.create_queue("q", attempts=4)
    settings = client.update_queue("q", starts_per_second=2.5, paused=True)
    assert settings == {"attempts": 3, "backoff": 1.1, "starts_per_second": 2.5, "paused": True}
    for name, value in ("attempts", 0), ("backoff", -1), ("running_max", 1.5), ("starts_per_second", float("nan")), ("paused", "no"):
        with raises(Rejected, "INVALID_OPTIONS", match=name):
            client.update_queue("q", unique_for=5, **{name: value})
    with pytest.raises(TypeError, match="retries"):
        client.update_queue("q", retries=1)
    assert [(each.name, each.settings) for each in client.list_queues()] == [("q", settings)]
    client.delete_queue("q")
    with raises(Rejected, "NO_QUEUE"):
        client.describe_queue("q")


def test_tasks_are_listed_shown_cancelled_and_purged(client):
    names = client.enqueue_many("q", [{"n": 1}, NewTask("x", name="later", delay=3600), NewTask("y", prefix="z:")])
    client.enqueue("q/eu", "")
    assert [task.name for task in client.queue_tasks("q")] == names and len(client.queue_tasks("q", limit=2)) == 2
    assert client.describe_task("q", names[0]).json() == {"n": 1} and client.describe_task("q", "later").due_in > 0
    assert client.cancel_task("q", "later") == "LATER"
    with raises(Rejected, "NO_TASK"):
        client.describe_task("q", "later")
    assert client.purge_queue("q") == conclave.Purged(2, 0) and len(client.queue_tasks("q/eu")) == 1


def test_a_purge_keeps_what_is_done_unless_told_to_forget(client):
    client.create_queue("q", keep_result=3600)
    client.enqueue("q", "", name="invoice", unique_for=3600)
    client.work("q", lambda task: (task.set_result("sent"), client.drain()))
    client.purge_queue("q")
    assert client.task_result("q", "invoice", 0) == b"sent"
    assert client.enqueue("q", "", name="invoice", unique_for=3600).result == "RECENTLY_DONE"
    client.purge_queue("q", forget_done=True)
    with raises(Rejected, "NO_TASK"):
        client.task_result("q", "invoice", 0)
    assert client.enqueue("q", "", name="invoice", unique_for=3600).result == "ENQUEUED"


def test_random_names_of_one_moment_are_neighbours(client):
    names = [client.enqueue("q", "") for _ in range(20)]
    assert [(int(name[:8], 16) - int(names[0][:8], 16)) % 2**32 for name in names] == list(range(20))
    assert {len(name) for name in names} == {26} and len({name[8:] for name in names}) == 20


def test_a_retry_and_a_purge_add_up_their_parts(client):
    client.create_queue("q")
    for _ in range(3):
        client.enqueue_many("q.dead", [""] * 100)
    assert client.retry_tasks("q") == conclave.Retried(300, 0)
    assert client.purge_queue("q") == conclave.Purged(300, 0)


def test_a_cancelled_purge_logs_how_far_it_came(client, caplog, monkeypatch):
    for _ in range(3):
        client.enqueue_many("q", [""] * 100)
    call, is_half_way = conclave._administration._call, threading.Event()

    async def hang_at_second_part(engine, path, request, **more):
        if request["cursor"]:
            is_half_way.set()
            await asyncio.Event().wait()
        return await call(engine, path, request, **more)

    async def purge():
        async with conclave.aio.connect() as other:
            purging = asyncio.create_task(other.purge_queue("q"))
            assert await asyncio.to_thread(is_half_way.wait, LIMIT)
            purging.cancel()
            await asyncio.wait([purging])

    with monkeypatch.context() as patch:
        patch.setattr(conclave._administration, "_call", hang_at_second_part)
        asyncio.run(purge())
    done = 300 - len(client.queue_tasks("q"))
    assert 0 < done < 300
    eventually(lambda: f"at least {done} of the tasks are done" in caplog.text)


def test_a_batch_runs_in_its_order_within_a_key(site, client):
    client.create_queue("q", running_per_key_max=1)
    client.enqueue_many("q", (NewTask(str(number), prefix="acme:") for number in range(128)))
    with raises(Rejected, "INVALID_REQUEST", match="128"):
        client.enqueue_many("q", [""] * 129)
    seen = []
    working = background(client.work, "q", lambda task: seen.append(int(task.value)), at_once=4)
    eventually(lambda: not site.tasks("q"))
    client.drain()
    working.result(LIMIT)
    assert seen == list(range(128))


def test_the_caller_learns_whether_a_unique_task_was_enqueued(client):
    def enqueue(value):
        name = client.enqueue("q", value, name="t", unique_for=3600)
        return name, name.result, name.is_new

    assert [enqueue("first"), enqueue("second")] == [("t", "ENQUEUED", True), ("t", "ALREADY_THERE", False)]
    values = []
    work_once(client, lambda task: values.append(task.value))
    assert values == [b"first"] and enqueue("third") == ("t", "RECENTLY_DONE", False)


def test_a_guard_refuses_an_enqueue(site, client):
    with raises(conclave.Lost, "FORCED", "DELETED"), client.lock("a") as held:
        client.enqueue("q", "", name="held", guard=held)
        site.revoke(held)
        client.enqueue("q", "", name="lost", guard=held)

    def function(task):
        client.enqueue("next", "", name="running", guard=task)
        client.enqueue("q", "again", name=task.name)
        client.enqueue("next", "", name="put again", guard=task)

    work_once(client, function)
    assert [task["task"] for task in site.tasks("q") + site.tasks("next")] == ["held", "running"]


@pytest.mark.parametrize(("error", "state", "attempts"), [(conclave.RetryAfter(3600, "busy"), "LATER", 1),
                                                          (conclave.DoNotRetry("no such address"), "DEAD", 1),
                                                          (conclave.NotApplied("NO_QUORUM", "no leader"), None, 0)])
def test_a_function_says_what_becomes_of_its_task(client, error, state, attempts):
    def function(_):
        raise error

    client.enqueue("q", "", name="t")
    work_once(client, function)
    task = client.describe_task("q", "t")
    assert task.attempts == attempts
    if state:
        assert task.state == state and str(error) in task.error and (task.due_in > 600) == (state == "LATER")
        assert client.retry_tasks("q") == conclave.Retried(1, 0)


def test_only_the_clusters_refusals_are_reported_as_such():
    wrapped = RuntimeError("cannot save")
    wrapped.__cause__ = Rejected("NO_SPACE", "")
    for error in wrapped, conclave.Unknown("TIMED_OUT", ""), ExceptionGroup("", [wrapped]):
        assert report_of(error)["was_refused"]
    for error in Rejected("PERMISSION_DENIED", ""), conclave.NotAcquired("TIMED_OUT", ""), OSError():
        assert "was_refused" not in report_of(error)


@pytest.mark.parametrize("stops", [True, False])
def test_a_function_that_runs_too_long_has_failed(site, client, stops):
    may_return, seen = threading.Event(), queue.Queue()

    def function(task):
        seen.put(task)
        if task.name == "a":
            task.wait() if stops else may_return.wait(LIMIT)

    client.create_queue("q", attempts=1, open=True)
    client.txn(put={"q/a": "", "q/b": ""})
    working = background(client.work, "q", function, run_max=0.5)
    first = seen.get(timeout=LIMIT)
    assert seen.get(timeout=LIMIT).name == "b" and not first
    client.drain()
    working.result(LIMIT)
    may_return.set()
    assert "run_max" in client.describe_task("q", "a").error


def test_the_frames_of_a_failed_function_are_released_without_a_collection(client, monkeypatch):
    class Large:
        pass

    def function(_):
        large = Large()
        references.append(weakref.ref(large))
        time.sleep(0.3)  # The frames are harder to free if the worker already waits for the result.
        try:
            raise KeyError
        except KeyError as error:
            raise ValueError from error

    references = []
    monkeypatch.setattr(logging.getLogger("conclave"), "disabled", True)  # pytest would keep the record, and with it the frames.
    client.enqueue("q", "", name="t")
    gc.disable()
    try:
        work_once(client, function)
        eventually(lambda: references[0]() is None)
    finally:
        gc.enable()


def test_an_error_that_nobody_awaits_is_logged(client, caplog):
    serving = background(client.serve, "missing", print)
    eventually(serving.done)
    assert eventually(lambda: "cannot serve 'missing'" in caplog.text) and "NO_POOL" in caplog.text


def test_functions_that_compute_cause_a_warning_with_the_remedy(client):
    client.enqueue_many("q", [""] * 32)
    program = """if True:
        import conclave, logging
        class Stop(logging.Handler):
            def emit(self, record):
                print(record.getMessage())
                warned.append(True)
        logging.getLogger("conclave").addHandler(Stop())
        def function(task):
            while not warned: sum(range(10_000))
            client.drain()
        client, warned = conclave.connect(), []
        client.work("q", function, at_once=32)"""
    assert "setswitchinterval" in run_python(program, {}).splitlines()[0]


def test_postpone_costs_no_attempt(client, caplog):
    attempts, times = [], []

    def function(task):
        attempts.append(task.attempt)
        times.append(time.monotonic())
        if len(attempts) < 3:
            raise conclave.Postpone(0.2)
        client.drain()

    client.enqueue("q", "")
    client.work("q", function)
    conclave._log.log.flush(LIMIT)
    assert attempts == [1, 1, 1] and times[2] - times[0] >= 0.4
    assert "Postpone" not in caplog.text


def test_a_queue_says_why_its_tasks_wait(client):
    client.create_queue("q", paused=True)
    client.enqueue("q", "")
    working = background(client.work, "q", print)
    eventually(lambda: client.describe_queue("q").wait_reason == "PAUSED")
    assert client.describe_queue("q").wait_message
    client.drain()
    working.result(LIMIT)
