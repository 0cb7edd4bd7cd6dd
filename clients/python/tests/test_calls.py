"""Calls as values, and what a family checks, all without a server. test_families.py has the rest."""
import asyncio
from collections.abc import Callable
from datetime import timedelta

import pytest
from support import raises

import conclave
from conclave.testing import make_async_task, make_task, running

service = conclave.Service()


@service.job("square", keep_result=timedelta(hours=1))
def square(n: int) -> int:
    return n * n


@service.job("total")
def total() -> int:
    return sum(child.result() for child in square.awaited())


def test_a_call_is_a_comparable_value() -> None:
    call = square.options(name="a").task(3)
    assert (call.queue, call.value, call.key) == ("square", b'{"n":3}', "square/a") and total.task().value == b"{}"
    assert call == square.options(name="a").task(n=3) and call not in (square.task(3), square.options(name="a").task(4))
    assert square.options(delay=timedelta(minutes=1), after=["q/t"]).task(1) == square.options(delay=60, after=("q/t",)).task(1)
    with pytest.raises(TypeError, match="'n' must be an int"):
        square.task("3")


@pytest.mark.parametrize(("use", "cause"), [
    (lambda: square.task(1).key, "a name"),
    (lambda: square.options(name="a", delay=1).task(1).key, "option delay"),
    (lambda: square.options(guard=make_task()).task(1), "guard"),
    (lambda: square.options(delay=timedelta(days=401)).task(1), "delay"),
    (lambda: square.options(name="a", unique_for=timedelta(days=31)).task(1), "unique_for"),
    (lambda: conclave.RetryAfter(timedelta(days=31)), "RetryAfter"),
    (lambda: service.schedule("s", "* * * * *", total.options(headers={"a": "b"}).task()), "option headers"),
    (lambda: service.client.create_schedule("s", "* * * * *", total.options(delay=1).task()), "option delay"),
    (lambda: service.client.enqueue_many("total", [square.task(1)]), "cannot go to"),
    (lambda: service.client.enqueue_many("square", [square.options(name="a", if_absent=True).task(1), b""]), "share if_absent"),
    (lambda: service.client.enqueue("q", "", after_failures=True), "needs `after`"),
    (lambda: service.client.enqueue("q", "", after=["t"]), "QUEUE/TASK"),
    (lambda: service.client.enqueue("q", "", prefix="a:", after=["q/a:"]), "itself"),
    (lambda: service.client.enqueue_all([], after_failures=True), "needs `then`"),
    (lambda: service.client.enqueue_all([conclave.NewTask("")]), "needs its queue"),
    (lambda: service.client.enqueue_all([square.options(name="a").task(1)], then=total.task()), "names the children"),
    (lambda: service.client.enqueue_all([square.options(prefix=f"{n}").task(n) for n in range(17)], then=total.task()), "at most 16"),
    (lambda: service.client.enqueue_all([square.options(prefix="a:").task(1)], then=total.options(after=["square/a:"]).task()), "both"),
])
def test_an_option_that_cannot_be_honoured_is_refused(use: Callable[[], object], cause: str) -> None:
    with raises(conclave.Rejected, "INVALID_OPTIONS", match=cause):
        use()


def test_a_job_is_not_taken_for_its_call() -> None:
    for use in (lambda: service.client.enqueue_all([total]), lambda: service.client.enqueue_all([], then=total),
                lambda: service.schedule("s", "* * * * *", total), lambda: service.client.create_schedule("s", "* * * * *", total)):
        with pytest.raises(TypeError, match=r"job\.task\("):
            use()


def test_a_service_refuses_a_wrong_choice_and_a_job_for_failures_that_does_not_fit() -> None:
    other = conclave.Service()
    other.work(["high", "low"])(print)
    for only, cause in (["hihg"], "has high, low"), (["high"], "all of them or none"), ([], "empty"):
        with pytest.raises(ValueError, match=cause):
            other.start(only=only)
    other.job("parent", on_dead=other.job("report")(lambda file: None))(lambda path: None)
    with pytest.raises(TypeError, match="has no 'file'"):
        other.start()


def test_a_unit_test_supplies_results_and_failures() -> None:
    with running(make_task(awaited={square: [1, 4], "plain": ["x"]})):
        assert total() == 5
        assert [child.result() for child in service.client.awaited(conclave.current_task())] == [b"1", b"4", b"x"]
    with running(make_task(awaited={square: [conclave.TaskDead("TASK_DEAD", "bad")]})), pytest.raises(conclave.TaskDead):
        total()
    with running(make_task()):
        assert total() == 0

    @conclave.aio.Service().job("text")
    async def text() -> str:
        return "".join([child.result() async for child in text.awaited()])

    with running(make_async_task(awaited={text: ["a", "b"]})):
        assert asyncio.run(text()) == "ab"
