"""Bulk enqueues, families and deadlocks with a server, beyond what the conformance class Families covers."""
import time
from collections.abc import Iterator
from datetime import timedelta

import pytest
from support import LIMIT, eventually, raises

import conclave
from conclave import NewTask


@pytest.fixture
def service(site: object) -> Iterator[conclave.Service]:
    made = conclave.Service(ttl=timedelta(seconds=30), grace=timedelta(seconds=20), at_once=2)
    with made.client:
        yield made


def echo(text: str = "nothing") -> str:
    return text


def test_a_bulk_enqueue_honours_the_options_of_each_task(service: conclave.Service, client: conclave.Client) -> None:
    job = service.job("echo", keep_result=60)(echo)
    unique = job.options(name="u", if_absent=True)
    large = [NewTask(b"x" * 65_536, queue="large") for _ in range(40)]
    first, *names, second, late = client.enqueue_all(
        [unique.task("first"), *large, unique.task("second"), job.options(delay=timedelta(days=400), headers={"a": "b"}).task()])
    assert (first.is_new, second.is_new) == (True, False) and sorted(names) == [task.name for task in client.queue_tasks("large")]
    described = client.describe_task("echo", late.name)
    assert described.due_in > 399 * 86400 and described.headers == {"a": "b"}
    with service:
        assert second.result(timedelta(seconds=LIMIT)) == "first"


def test_an_error_says_how_many_tasks_were_enqueued(client: conclave.Client) -> None:
    for bad, cause in (NewTask(b"x" * 65_537, queue="other"), "64 KiB"), (NewTask("", queue="other", prefix="a/"), "slash"):
        with raises(conclave.Rejected, "INVALID_REQUEST", match=cause):
            client.enqueue_all([NewTask("", queue="q"), bad])
    assert client.list_queues() == []
    with raises(conclave.Rejected, "INVALID_REQUEST", match="at least 1 of the 2 tasks"):
        client.enqueue_all([NewTask("", queue="q"), NewTask("", queue="/.conclave/q")])


def test_plain_handlers_form_a_family_once_the_queue_keeps_results(service: conclave.Service, client: conclave.Client) -> None:
    children, parent = [NewTask(text, queue="upper") for text in ("a", "b", "large")], NewTask("", queue="join")
    with raises(conclave.Rejected, "RESULTS_NOT_KEPT", match="keep_result"):
        client.enqueue_all(children, then=parent)
    assert client.list_queues() == []
    client.create_queue("upper", keep_result=60)
    name = client.enqueue_all(children, then=parent)
    described = client.describe_task("join", name)
    assert described.blocked and [each.unfinished for each in described.awaited] == [3] and client.describe_queue("join").blocked == 1
    service.work("upper")(lambda task: task.set_result(b"x" * 20_000 if task.value == b"large" else task.value.upper()))

    @service.work("join", keep_result=60)
    def join(task: conclave.Task) -> None:
        *small, large = client.awaited(task)
        with raises(conclave.Rejected, "RESULT_TOO_LARGE"):
            large.result()
        task.set_result(b"".join(child.result() for child in small))

    with service:
        service.wait_until_ready(LIMIT)
        assert client.task_result("join", name, LIMIT) == b"AB"


def test_a_child_adds_children_and_a_task_waits_for_a_handle(service: conclave.Service) -> None:
    @service.job("walk", keep_result=60)
    def walk(depth: int) -> int:
        if depth:
            walk.options(prefix=conclave.current_task().name + ":").enqueue(depth - 1)
        return depth

    @service.job("collect", keep_result=60)
    def collect() -> list[int]:
        return [child.result() for child in walk.awaited()]

    with service:
        assert service.client.enqueue_all([walk.task(2), walk.task(0)], then=collect.task()).result(LIMIT) == [2, 1, 0, 0]
        assert collect.options(after=[walk.enqueue(3).key]).enqueue().result(LIMIT) == [3]


def test_a_call_goes_into_a_schedule_and_a_transaction(service: conclave.Service, client: conclave.Client) -> None:
    job = service.job("echo", keep_result=60, open=True)(echo)
    service.schedule("declared", "0 0 1 1 *", job.task("declared"), late_max=timedelta(hours=1))
    client.create_schedule("created", "0 0 1 1 *", job.task("created"))
    client.create_schedule("empty", "0 0 1 1 *", job.queue)
    with service:
        service.wait_until_ready(LIMIT)
        runs = [job.handle(client.run_schedule(name)).result(LIMIT) for name in ("declared", "created", "empty")]
        assert runs == ["declared", "created", "nothing"] and client.describe_schedule("declared").late_max == 3600
        call = job.options(name="t").task("put")
        client.txn(put={call.key: call.value})
        assert job.handle("t").result(LIMIT) == "put"


def test_only_what_is_chosen_is_declared(service: conclave.Service, client: conclave.Client) -> None:
    _, second, _ = (service.job(name, at_once=at_once)(echo) for name, at_once in (("first", None), ("second", None), ("own", 1)))
    service.work("plain")(print)
    service.serve("pool")(print)
    service.cron("cron", "* * * * *")(print)
    service.lead("election")(lambda term: term.wait())
    with service.started(only=[second, "plain"]):
        service.wait_until_ready(LIMIT)
        assert [queue.name for queue in client.list_queues()] == ["plain", "second"]
        assert (client.list_pools(), client.list_schedules(), client.leader("election")) == ([], [], None)


def test_a_deadlock_fails_the_innermost_wait_and_a_delay_is_none(service: conclave.Service, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("conclave._deadlocks.PATIENCE", 1.5)

    @service.job("nest", keep_result=60)
    def nest(depth: int) -> str:
        try:
            return nest.options(delay=3 if depth == 1 else 0).enqueue(depth + 1).result() if depth < 2 else "bottom"
        except conclave.Rejected as error:
            return f"{error.reason} at {depth}"

    with service:
        began_at = time.monotonic()
        assert nest.enqueue(0).result(LIMIT) == "RESULT_WAIT_DEADLOCK at 1"
        assert time.monotonic() - began_at > 4


def test_a_timedelta_is_a_time_everywhere(service: conclave.Service, client: conclave.Client) -> None:
    second = timedelta(seconds=1)
    with client.lock("l", wait=second, lock_delay=second) as held:
        assert held.wait(second / 100)
    assert client.once_per("o", 60 * second, print)
    client.create_pool("p", delay=second)
    assert client.describe_pool("p").delay == 1

    @service.work("q", run_max=30 * second, backoff=2 * second)
    def postpone(_: conclave.Task) -> None:
        raise conclave.Postpone(timedelta(days=400))

    with service:
        name = client.enqueue("q", "")
        eventually(lambda: client.describe_task("q", name).due_in > 399 * 86400)
    assert client.describe_queue("q").settings == {"backoff": 2}


def test_a_server_without_families_gets_no_child(service: conclave.Service, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(conclave._session._PATHS, "enqueue_after", "/v1/queue/of_the_future")
    client, job = service.client, service.job("echo", keep_result=60)(echo)
    with client.lock("l") as held:
        with raises(conclave.Rejected, "NOT_YET", match="upgrade"):
            client.enqueue_all([job.task()], then=job.task())
        for _ in range(100):
            client.enqueue_all([job.task()], guard=held)
    assert client.describe_queue("echo").waiting == 100


def test_a_postponement_that_the_server_refuses_fails_the_attempt(service: conclave.Service, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("conclave._limits.TASK_DELAY_MAX", 500 * 86400)

    @service.job("q", keep_result=60, attempts=1)
    def later() -> None:
        raise conclave.Postpone(timedelta(days=401))

    with service, raises(conclave.TaskDead, "TASK_DEAD", match="Postpone: the delay must not exceed"):
        later.enqueue().result(LIMIT)
