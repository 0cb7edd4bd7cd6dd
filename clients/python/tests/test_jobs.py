"""Typed jobs with a server, and in unit tests. test_job_values.py has their JSON."""
import asyncio
import dataclasses
import datetime
import threading

import pytest
from support import LIMIT, eventually, raises

import conclave
from conclave.testing import make_async_task, make_task, running, tell_to_stop
from harness.calls import calls_started


@pytest.fixture
def service(site):
    made = conclave.Service(ttl=30)
    with made.client:
        yield made


def total_of(lines: list[Line], extra: int = 0) -> Line:
    """The class comes further down."""
    return Line(sum(line.count for line in lines) + extra)


@dataclasses.dataclass
class Line:
    count: int


def test_a_job_is_enqueued_before_its_first_worker_and_found_by_name(service, client):
    total = service.job("total", keep_result=60, attempts=3)(total_of)
    assert total([Line(1)], 1) == Line(2) and total.__name__ == "total_of"
    handle = total.enqueue([Line(1), Line(2)])
    assert client.describe_task("total", handle.name).json() == {"lines": [{"count": 1}, {"count": 2}]}
    with raises(conclave.NotApplied, "TASK_NOT_FINISHED"):
        handle.result(0)
    with service:
        assert handle.result(LIMIT) == Line(3)
    assert conclave.Service().job("total", keep_result=60)(total_of).handle(handle.name).result() == Line(3)
    assert client.describe_queue("total").settings == {"keep_result": 60, "attempts": 3}


def test_a_transaction_enqueues_only_into_a_queue_that_is_declared_open(service: conclave.Service, client: conclave.Client) -> None:
    client.create_queue("created", open=True)
    # A queue that begins paused is created before it is declared, and must take this task then.
    client.put("paused/early", "")
    service.work("paused", open=True, paused=True)(print)
    service.work("plain", open=True)(print)
    service.work("closed")(print)
    total = service.job("typed", open=True, keep_result=60)(total_of)
    with service:
        service.wait_until_ready(LIMIT)
        assert [client.describe_queue(name).settings["open"] for name in ("created", "paused", "plain", "typed")] == [True] * 4
        client.txn(put={"orders/1": "paid", "typed/t": {"lines": [{"count": 2}]}, "paused/t": ""})
        assert total.handle("t").result(LIMIT) == Line(2)
        assert [task.name for task in client.queue_tasks("paused")] == ["early", "t"]
        with raises(conclave.Rejected, "NAME_TAKEN"):
            client.txn(put={"orders/2": "paid", "closed/t": ""})
    assert client.get("orders/2") is None


def test_the_options_of_an_enqueue(service, client):
    job = service.job("q")(total_of)
    tomorrow = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)
    unique = job.options(name="n", if_absent=True).options(at=tomorrow, headers={"tenant": "acme"})
    assert [unique.enqueue([]).is_new for _ in range(2)] == [True, False]
    task = client.describe_task("q", "n")
    assert (task.state, task.headers) == ("LATER", {"tenant": "acme"}) and 86000 < task.due_in < 86500
    assert client.describe_task("q", job.options(at=tomorrow.replace(year=2000, day=1)).enqueue([]).name).state == "WAITING"
    for options in ({"at": datetime.datetime.now()}, {"at": tomorrow, "delay": 1}, {"at": tomorrow + datetime.timedelta(days=400)}):
        with raises(conclave.Rejected, "INVALID_OPTIONS"):
            job.options(**options).enqueue([])
    for arguments, message in (((), "missing a required argument: 'lines'"), (([Line("1")],), r"'lines\[0\].count' must be an int")):
        with pytest.raises(TypeError, match=message):
            job.enqueue(*arguments)
    assert len(client.queue_tasks("q")) == 2


def test_a_value_that_does_not_decode_fails_like_any_attempt(service, client):
    total = service.job("q", keep_result=60, attempts=2, backoff=0.01)(total_of)
    with service, pytest.raises(conclave.TaskDead) as dead:
        total.handle(client.enqueue("q", {"lines": [{"count": "many"}]})).result(LIMIT)
    assert dead.value.error == "ValueError: the field 'lines[0].count' must be an int, not str"


def test_a_result_that_cannot_be_kept_repeats_nothing(service, caplog):
    calls = []

    @service.job("q", keep_result=60)
    def text(size: int) -> str:
        calls.append(size)
        return "x" * size if size else object()

    with service:
        with pytest.raises(ValueError, match="is done, but has no result: what its job has returned must be a str"):
            text.enqueue(0).result(LIMIT)
        with raises(conclave.Rejected, "RESULT_TOO_LARGE"):
            text.enqueue(20_000).result(LIMIT)
    assert calls == [0, 20_000]
    eventually(lambda: "what its job has returned must be a str, not object" in caplog.text)


def test_a_job_reaches_its_task_and_has_its_own_time_limit(service, client):
    @service.job("q", keep_result=60, backoff=0.01)
    def flaky() -> int:
        task = conclave.current_task()
        if task.attempt == 1:
            raise conclave.RetryAfter(0)
        service.client.put("written", task.name, guard=task)
        return task.attempt

    slow = service.job("slow", keep_result=60, attempts=1, run_max=0.5)(lambda: conclave.current_task().wait())
    with service:
        # A schedule's runs have such a value.
        assert flaky.handle(client.enqueue("q", "", name="t")).result(LIMIT) == 2
        with pytest.raises(conclave.TaskDead, match="run_max"):
            slow.enqueue().result(LIMIT)
    assert client.get("written").value == b"t"


def test_async_jobs(site):
    service = conclave.aio.Service()

    @service.job("q", keep_result=60)
    async def greet(name: str, /, *, greeting: str = "hello") -> str:
        await asyncio.sleep(0)
        return f"{greeting} {name} of {conclave.aio.current_task().name}"

    async def main():
        async with service, service.client:
            handles = [await greet.options(name=f"t{number}").enqueue(str(number)) for number in range(3)]
            assert [await handle.result(LIMIT) for handle in handles] == [f"hello {number} of t{number}" for number in range(3)]
        with running(make_async_task(name="test")):
            assert await greet("ann", greeting="hi") == "hi ann of test"

    asyncio.run(main())


def test_many_jobs_share_a_session_and_a_limit_and_take_turns(site, client, monkeypatch):
    monkeypatch.setattr("conclave._declarations.REPEAT_INTERVAL", 0.05)
    service, order, threads = conclave.Service(at_once=1, ttl=30), [], threading.active_count()
    for number in range(200):
        service.job(f"q{number}", attempts=3)(lambda: order.append(conclave.current_task().queue))
    for queue in "q0", "q199":
        client.enqueue_many(queue, [""] * 10)
    sessions = len(site.sessions())
    with service:
        eventually(lambda: len(order) == 20)
        assert len(site.sessions()) == sessions + 1 and threading.active_count() < threads + 10
        assert order[:10].count("q0") == 5
        # The declarations are repeated in parts, and reach each queue.
        late = conclave.Service()
        late.job("q150", attempts=9)(lambda: None)
        with late:
            eventually(lambda: late.is_ready)
        eventually(lambda: client.describe_queue("q150").settings == {"attempts": 3})


def test_a_busy_job_among_idle_ones_is_fetched_ahead(site, client):
    # A worker fetches ahead only above 25 tasks a second for each handler, which a busy machine reaches only with few handlers.
    service = conclave.Service(ttl=30, at_once=2)
    for number in range(50):
        service.job(f"q{number}")(lambda: None)

    def has_raised_its_capacity():
        client.enqueue_many("q7", [""] * 128)
        return calls_started(site.cluster.servers[0], "Queues", "Consume") > 1

    with service.client, service:
        eventually(has_raised_its_capacity)


def test_a_deploy_whose_old_release_lacks_a_job_and_an_argument(client):
    old, new, calls = conclave.Service(), conclave.Service(), []

    @old.job("mail", keep_result=60, attempts=1)
    def old_mail(to: str) -> None:
        calls.append(("old", to, conclave.current_task().attempt))

    @new.job("mail", keep_result=60, attempts=1)
    def mail(to: str, language: str = "en") -> None:
        calls.append((language, to, conclave.current_task().attempt))

    @new.job("text", keep_result=60, attempts=1)
    def text(to: str) -> None:
        calls.append(("text", to, conclave.current_task().attempt))

    with old:
        waiting = text.enqueue("ann")
        assert mail.enqueue("bob", language="de").result(LIMIT) is None
        assert (client.describe_task("text", waiting.name).state, calls) == ("WAITING", [("old", "bob", 1)])
    from_old = old_mail.enqueue("eve")
    with new:
        assert [waiting.result(LIMIT), from_old.result(LIMIT)] == [None, None]
    assert sorted(calls) == [("en", "eve", 1), ("old", "bob", 1), ("text", "ann", 1)]


@pytest.mark.parametrize("site", ["secured"], indirect=True)
def test_a_job_that_is_not_allowed_ends_the_service(service):
    for queue in "allowed", "zone":
        service.job(queue, attempts=2)(lambda: None)
    with raises(conclave.Rejected, "PERMISSION_DENIED"):
        service.run()


def test_a_made_task_needs_no_cluster():
    task = make_task({"to": "ann"}, name="n", queue="q", attempt=2, headers={"a": "b"})
    assert (task.json(), task.key, task.attempt, task.headers, task.result) == ({"to": "ann"}, "q/n", 2, {"a": "b"}, None)
    task.check()
    task.set_result("sent")
    assert task and task.wait(0.01) and task.remaining > 0 and task.result == b"sent"
    with running(task):
        assert conclave.current_task() is task
    with pytest.raises(RuntimeError, match="testing.running"):
        conclave.current_task()
    threading.Timer(0.01, tell_to_stop, [task]).start()
    assert not task.wait() and not task
    with raises(conclave.Lost, "CANCELLED"):
        task.check()
    assert asyncio.run(make_async_task().wait(0.01))


def test_a_made_task_guards_the_writes_to_a_test_server(client):
    client.put("key", "value", guard=make_task())
    client.enqueue("q", "", guard=make_task())
    assert client.get("key") and client.queue_tasks("q")
