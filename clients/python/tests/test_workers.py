"""Pool and queue workers through the threaded interface."""
import asyncio
import concurrent.futures
import contextvars
import itertools
import queue
import threading

import pytest
from support import LIMIT, Site, background, eventually, raises, run_python

import conclave
from conclave._administration import _pool_of
from conclave._assignments import AssignmentId, Assignments
from conclave._operations import ItemsUpdated


def test_items_are_handed_over_without_overlap(site, client, other):
    site.create_pool("p")
    client.txn(put={f"p/{number}": str(number) * (5000 if number == 3 else 1) for number in range(100)})
    owners, overlaps, values = {}, [], {}

    def serve(worker):
        def function(item):
            if owners.setdefault(item.name, worker) is not worker:
                overlaps.append(item)
            values[item.name] = item.value
            item.wait()
            worker.put(f"checkpoints/{item.name}", str(item.token), guard=item)
            del owners[item.name]
        return background(worker.serve, "p", function)

    first = serve(client)
    eventually(lambda: len(owners) == 100)
    second = serve(other)
    eventually(lambda: list(owners.values()).count(other) == 50)
    client.drain()
    first.result(LIMIT)
    eventually(lambda: list(owners.values()).count(other) == 100)
    other.close()
    second.result(LIMIT)
    assert (owners, overlaps, site.sessions()) == ({}, [], [])
    assert (values["2"], values["3"]) == (b"2", b"3" * 5000)


def test_an_item_that_comes_back_waits_for_its_old_function(site, client):
    site.create_pool("p")
    client.put("p/a", "")
    started, may_return = queue.Queue(), threading.Event()
    serving = background(client.serve, "p", lambda item: (started.put(item), item.wait(), may_return.wait(LIMIT)))
    old = started.get(timeout=LIMIT)
    site.kill_sessions()
    eventually(lambda: client.get("/.conclave/owned/p/a"))
    assert not old and started.empty()
    may_return.set()
    new = started.get(timeout=LIMIT)
    assert new and new.token > old.token
    client.delete("p/a")
    assert not new.wait(LIMIT)
    client.drain()
    serving.result(LIMIT)


def test_an_old_list_does_not_restart_an_item_that_was_given_back():
    def whole(revision, *tokens):
        return assignments.apply(ItemsUpdated({"pool": "p", "whole": True, "yours": [{"item": "a", "token": t} for t in tokens]}, revision))

    assignments = Assignments()
    assert list(whole(2, 2).assigned) == [("p", "a", 2)]
    assignments.on_returned(AssignmentId("p", "a", 2), 5)
    assert whole(4, 2).assigned == {}
    assert list(whole(6, 6).assigned) == [("p", "a", 6)]
    assert whole(7).lost == [("p", "a", 6)]


def test_ctrl_c_stops_the_functions_before_the_items_are_given_up(site, client):
    site.create_pool("p")
    client.put("p/a", "")
    program = """if True:
        import conclave, signal, threading
        client = conclave.connect(ttl=3600)
        signal.signal(signal.SIGINT, signal.default_int_handler)
        def function(item):
            signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
            item.wait()
            client.put("saved", "yes", guard=item)
        try: client.serve("p", function)
        except KeyboardInterrupt: print(client.get("saved").value)"""
    assert run_python(program, {}) == "b'yes'\n"
    assert site.sessions() == []


def test_each_task_runs_once_while_connections_break(site, client, proxy):
    names = [client.enqueue("q", {"number": number}) for number in range(200)]
    seen, count, together = [], itertools.count(1), threading.Barrier(4)

    def function(task):
        seen.append((task.json()["number"], task.name))
        number = next(count)
        if number <= 4:
            together.wait(LIMIT)
        elif number % 20 == 0:
            proxy.cut()

    with conclave.connect(proxy.endpoint) as worker:
        working = background(worker.work, "q", function, at_once=4)
        eventually(lambda: seen and not site.tasks("q"))
    working.result(LIMIT)
    assert sorted(seen) == list(enumerate(names))


def test_a_task_is_enqueued_once_although_the_response_is_lost(site, proxy):
    with conclave.connect(proxy.endpoint, ttl=3600) as client:
        client.enqueue("q", "later", name="first", delay=3600)
        proxy.loses_response_to = b"/v1/queue/enqueue"
        found = client.get("q/" + client.enqueue("q", "now"))
        assert found.create_revision == found.mod_revision and not proxy.loses_response_to
        client.work("q", lambda task: client.drain())
    assert [(task["task"], task["state"]) for task in site.tasks("q")] == [("first", "LATER")]


@pytest.mark.parametrize(("error", "recorded"), [(ValueError("ü" * 300), "ValueError: üü"), (StopIteration(), "StopIteration"),
                                                 (SystemExit(3), "SystemExit: 3"), (conclave.Lost("FORCED", "a lock"), "a lock")])
def test_a_task_that_raises_has_failed(site, client, caplog, error, recorded):
    def function(_):
        client.drain()
        raise error

    client.enqueue("q", "", name="t")
    client.work(["urgent", "q"], function)
    (task,) = site.tasks("q")
    assert task["attempts"] == 1 and recorded in task["error"] and eventually(lambda: "'q/t' has failed" in caplog.text)


@pytest.mark.parametrize("notice", [lambda client, task: task.wait(), lambda client, task: client.enqueue("next", "")])
def test_a_task_that_was_told_to_stop_is_neither_done_nor_failed(site, client, notice):
    client.enqueue("q", "", name="t")
    client.work("q", lambda task: (client.close(), notice(client, task)))
    assert site.tasks("q") == [{"task": "t"}]


@pytest.mark.parametrize("unfinished", [lambda: (yield), concurrent.futures.Future, lambda: asyncio.sleep(0)])
def test_a_function_that_returns_its_work_undone_has_failed(site, client, unfinished):
    client.enqueue("q", "", name="t")
    client.work("q", lambda _: client.drain() or unfinished())
    assert site.tasks("q")[0]["error"].startswith("TypeError")


def test_a_task_completes_in_its_own_transaction_unless_it_was_put_again(site, client):
    def function(task):
        if task.value == b"old":
            client.put(task.key, "new")
        client.txn(put={f"results/{task.value.decode()}": ""}, delete=task.key, guard=task)
        client.drain()

    client.create_queue("q", open=True)
    client.put("q/t", "old")
    client.work("q", function)
    assert client.get("results/new") and not client.get("results/old") and site.tasks("q") == []


def test_one_client_works_on_two_queues_through_the_end_of_its_sessions(site, client):
    seen = queue.Queue()
    for name in "ab":
        client.create_queue(name, open=True)
    workers = [background(client.work, name, lambda task: seen.put(task.queue)) for name in "ab"]
    eventually(lambda: all(site.ask("queue/describe", name=name).get("workers") for name in "ab"))
    site.kill_sessions()
    client.txn(put={"a/t": "", "b/t": ""})
    assert {seen.get(timeout=LIMIT), seen.get(timeout=LIMIT)} == {"a", "b"}
    client.drain()
    assert [worker.result(LIMIT) for worker in workers] == [None, None]


def test_mistakes_are_named(site, client):
    async def asynchronous(_):
        pass

    with raises(conclave.Rejected, "NO_POOL", match="conclave pool create"):
        client.serve("p", print)
    site.create_pool("p")
    with raises(conclave.Rejected, "IS_A_POOL"):
        client.work("p", print)
    with raises(conclave.Rejected, "INVALID_OPTIONS"):
        client.work("q", print, at_once=0)
    with pytest.raises(TypeError, match="conclave.aio"):
        client.work("q", asynchronous)
    assert site.sessions() == []


def test_shards_keep_their_names_when_a_pool_grows(client):
    client.create_pool("p", shards=8)
    client.create_pool("p", shards=10)
    client.create_pool("p", shards=16)
    assert client.get("p/9") and not client.get("p/00") and client.get("p/15")
    # An earlier release may have left both.
    client.put("p/00", "")
    assert not client.create_pool("p", shards=16) and client.get("p/07")


def test_pools_are_administered(client):
    assert client.create_pool("p", shards=101, rejoin=5) and not client.create_pool("p", shards=101, rejoin=5)
    client.update_pool("p", delay=0.5)
    with raises(conclave.Rejected, "INVALID_OPTIONS", match="delay"):
        client.update_pool("p", delay=61, rejoin=1)
    eventually(lambda: client.describe_pool("p").unserved == {"NO_WORKERS": 101})
    assert [(pool.name, pool.delay, pool.rejoin) for pool in client.list_pools()] == [("p", 0.5, 5)]
    assert [item.name for item in client.pool_items("p")][::100] == ["000", "100"] and client.retry_items("p") == 0
    client.delete_pool("p")


def test_weights_and_the_pace_are_set(client: conclave.Client) -> None:
    client.create_pool("p", shards=3)
    client.set_item_weights("p", {"0": 1_000_000, "1": 5})
    client.set_item_weights("p", {"1": 1, "2": 7})
    client.set_pool_pace("p", 30)
    with raises(conclave.Rejected, "NO_ITEM"):
        client.set_item_weights("p", {"1": 2, "missing": 2})
    for weight in 0, 1_000_001:
        with raises(conclave.Rejected, "INVALID_OPTIONS", match="the weight of '1'"):
            client.set_item_weights("p", {"1": weight})
    with raises(conclave.Rejected, "INVALID_OPTIONS", match="moves_per_minute"):
        client.set_pool_pace("p", -1)
    assert not client.create_pool("p", shards=3)
    serving = background(client.serve, "p", lambda item: item.wait())
    eventually(lambda: [worker.load for worker in client.describe_pool("p").workers] == [1_000_008])
    assert client.item_weights("p") == {"0": 1_000_000, "2": 7}
    assert [item.weight for item in client.pool_items("p")] == [1_000_000, 1, 7]
    assert [(pool.moves_per_minute, pool.weighted_items) for pool in client.list_pools()] == [(30, 2)]
    client.set_pool_pace("p", 0)
    assert client.describe_pool("p").moves_per_minute == 0
    client.drain()
    serving.result(LIMIT)


def test_a_worker_that_fails_its_items_gives_each_back_and_is_named(client: conclave.Client, other: conclave.Client) -> None:
    failed: list[tuple[str, int]] = []

    def fail(item: conclave.Item) -> None:
        failed.append((item.name, item.token))
        raise ValueError("on purpose")

    client.create_pool("p", shards=10)
    workers = [background(client.serve, "p", lambda item: item.wait(), name="good")]
    eventually(lambda: client.describe_pool("p").workers)
    workers.append(background(other.serve, "p", fail, name="bad"))
    (trouble,) = eventually(lambda: client.describe_pool("p").set_aside)
    assert "ValueError: on purpose" in [item.error for item in client.pool_items("p")]
    assert (trouble.worker, trouble.session) == ("bad", client.describe_pool("p").workers[0].session)
    assert trouble.count >= 3 and trouble.last in dict(failed)
    eventually(lambda: [item.worker for item in client.pool_items("p")] == ["good"] * 10)
    other.drain()
    client.drain()
    assert [worker.result(LIMIT) for worker in workers] == [None, None] and len(set(failed)) == len(failed)


def test_a_worker_that_fails_its_tasks_is_named(client: conclave.Client, other: conclave.Client) -> None:
    workers = [background(client.work, "q", lambda task: task.wait(), name="busy", at_once=1),
               background(other.work, "q", lambda _: 1 / 0, name="bad")]
    names = client.enqueue_many("q", [conclave.NewTask("")] * 8)
    (trouble,) = eventually(lambda: client.describe_queue("q").set_aside)
    assert trouble.worker == "bad" and trouble.count >= 3 and trouble.last in names
    other.close()
    client.close()
    assert [worker.result(LIMIT) for worker in workers] == [None, None]


def test_a_late_worker_is_read_from_a_description() -> None:
    # A real worker would take a minute to be late.
    pool = _pool_of({"name": "p", "late": [{"worker": "w", "session": "7", "count": "2", "last": "b"}]})
    assert (pool.late, pool.set_aside) == ((conclave.WorkerTrouble("w", 7, 2, "b"),), ())


def test_descriptions_are_still_made_from_their_released_fields() -> None:
    assert conclave.WorkerDescription("w", 1, 0, 0, 100, 1, False, False).load == 0
    assert conclave.PoolDescription("p", 0, 0, False, 0, 0, {}, ()).set_aside == ()
    assert conclave.ItemDescription("a", None, 0, None, None, 0).weight == 1
    assert conclave.QueueDescription("q", 0, 0, 0, 0, 0, 0, None, {}).set_aside == ()


def test_a_drain_tells_all_items_to_stop_before_any_has_ended(site: Site, client: conclave.Client) -> None:
    count = 500  # Starting 4,000 threads can exceed the limit on a busy machine.
    started: list[str] = []
    told: list[str] = []
    may_end = threading.Event()

    def function(item: conclave.Item) -> None:
        started.append(item.name)
        item.wait()
        with raises(conclave.Lost, "WANTED"):
            item.check()
        told.append(item.name)
        may_end.wait(2 * LIMIT)

    client.create_pool("p", shards=count)
    serving = background(client.serve, "p", function, capacity=count)
    eventually(lambda: len(started) == count)
    client.drain()
    eventually(lambda: len(told) == count)
    may_end.set()
    serving.result(LIMIT)
    assert site.sessions() == []


def test_an_owner_is_told_of_new_values(site, client, proxy):
    def function(item):
        values.put(item.value)
        while item.wait_for_change():
            values.put(item.value)

    values = queue.Queue()
    client.create_pool("p", shards=1)
    with conclave.connect(proxy.endpoint) as worker:
        serving = background(worker.serve, "p", function)
        assert values.get(timeout=LIMIT) == b""
        for value, meanwhile in (b"small", None), (b"large" * 1000, None), (b"missed", proxy.cut):
            if meanwhile:
                meanwhile()
            client.put("p/0", value)
            assert values.get(timeout=LIMIT) == value
    serving.result(LIMIT)
    assert values.empty()


def test_a_signal_that_another_thread_receives_still_drains(client):
    client.enqueue("q", "", name="t")
    program = """if True:
        import conclave, signal, threading
        client = conclave.connect()
        signal.signal(signal.SIGTERM, lambda *_: client.drain())
        client.work("q", lambda _: signal.pthread_kill(threading.get_ident(), signal.SIGTERM))
        print("drained")"""
    assert run_python(program, {}) == "drained\n"


def test_a_thread_is_reused_with_a_fresh_context_unless_its_function_failed_or_is_late(client):
    variable, threads, leaks, may_end = contextvars.ContextVar("variable", default=None), [], [], threading.Event()

    def function(task):
        threads.append(threading.current_thread())
        leaks.append(variable.get())
        variable.set("set")
        if task.value == b"fail":
            raise OSError
        if task.value == b"hang":
            may_end.wait(LIMIT)
        if task.value == b"last":
            client.drain()

    client.create_queue("q", attempts=1)
    for value in ("", "", "fail", "", "hang", "last"):
        client.enqueue("q", value)
    client.work("q", function, run_max=1)
    assert [threads.index(thread) for thread in threads] == [0, 0, 0, 3, 3, 5] and not any(leaks)
    may_end.set()
    eventually(lambda: not any(thread.is_alive() for thread in threads))


def test_a_thread_is_replaced_if_it_postpones_because_of_an_error(client):
    threads = []

    def function(_):
        threads.append(threading.current_thread())
        if len(threads) == 1:
            raise conclave.Postpone(0.01)
        if len(threads) == 2:
            try:
                raise ConnectionError
            except ConnectionError:
                raise conclave.Postpone(0.01) from None
        client.drain()

    client.enqueue("q", "")
    client.work("q", function)
    assert [threads.index(thread) for thread in threads] == [0, 0, 2]
