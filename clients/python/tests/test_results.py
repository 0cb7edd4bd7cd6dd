"""Results, headers and stack traces of plain tasks. The conformance suite has what all libraries share."""
import asyncio
import contextlib
import pickle

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from support import LIMIT, background, eventually, python_blocks, raises

import conclave
from conclave._failures import report_of
from conclave._log import log
from harness.calls import calls_started
from harness.proxy import Proxy


@contextlib.contextmanager
def working(client, queue, function):
    running = background(client.work, queue, function)
    yield
    client.drain()
    running.result(LIMIT)


def outcome_calls(site):
    return calls_started(site.cluster.servers[0], "Queues", "Outcome")


def test_only_the_attempt_that_succeeds_leaves_a_result(client, other):
    def handle(task):
        if task.attempt == 1:
            task.set_result("of the failed attempt")
            raise conclave.RetryAfter(0)
        if task.value:
            task.set_result({"attempt": task.attempt})
        return "a return value is no result"

    client.create_queue("q", keep_result=60)
    names = client.enqueue_many("q", ["set", ""])
    with working(other, "q", handle):
        assert [client.task_result("q", name) for name in names] == [b'{"attempt": 2}', b""]
    done = client.describe_task("q", names[0])
    assert (done.state, done.result_state, done.result) == ("DONE", "RESULT_KEPT", b'{"attempt": 2}')


def test_a_dropped_result_is_told_apart():
    task = conclave._administration._task_of({"task": "t", "state": "DONE", "result_state": "RESULT_DROPPED"})
    with raises(conclave.Rejected, "RESULT_DROPPED"):
        conclave._results.ResultWait("q", "t", 0).result_of(task)


def test_a_dead_task_has_its_stack_trace(client, other):
    def charge(task):
        card = task.value.decode()
        raise LookupError(len(card))

    client.create_queue("q", keep_result=60, attempts=1)
    with working(other, "q", charge), pytest.raises(conclave.TaskDead) as raised:
        client.task_result("q", client.enqueue("q", "4111", name="t"))
    dead = pickle.loads(pickle.dumps(raised.value))
    assert (dead.reason, dead.error, dead.stack_trace) == ("TASK_DEAD", "LookupError: 4", client.describe_task("q", "t").stack_trace)
    assert "in charge\n    raise LookupError(len(card))" in dead.stack_trace
    assert dead.stack_trace.count("File ") == 1 and "4111" not in dead.stack_trace


def test_a_long_stack_trace_keeps_both_ends():
    def ping(depth):
        return pong(depth - 1) if depth else fail()

    def pong(depth):
        return ping(depth)

    def fail():
        raise ValueError("\ud800" + "ä" * 10_000)

    try:
        ping(100)
    except ValueError as error:
        text = report_of(error)["stack_trace"]
    assert 3500 < len(text.encode()) <= 4096
    assert text.index("ping(100)") < text.index("\n  ...\n") < text.index("in fail") < text.index("ValueError: ?ää")


def test_a_wait_outlasts_an_outage_and_ends_with_its_client(site, other):
    with conclave.connect(timeout=1) as client:
        eventually(lambda: not other.create_queue("q", keep_result=60))
        other.enqueue_many("q", [conclave.NewTask("", name="t"), conclave.NewTask("", name="never", delay=3600)])
        before = outcome_calls(site)
        waiting, endless = background(client.task_result, "q", "t"), background(client.task_result, "q", "never")
        eventually(lambda: outcome_calls(site) >= before + 4)
        site.cluster.servers[0].kill()
        with raises(conclave.NotApplied, "NO_SERVER"):
            client.task_result("q", "t", 2)
        site.cluster.servers[0].start()
        with working(other, "q", lambda task: task.set_result("late")):
            assert waiting.result(LIMIT) == b"late"
    with raises(conclave.Rejected, "CLIENT_CLOSED"):
        endless.result(LIMIT)


def test_a_thousand_callers_share_a_few_connections(site, client, proxy):
    client.create_queue("q", keep_result=60)
    names = [name for _ in range(10) for name in client.enqueue_many("q", [""] * 100)]

    async def main():
        async with conclave.aio.connect(proxy.endpoint, timeout=LIMIT) as caller:
            waits = asyncio.gather(*(caller.task_result("q", name) for name in names))
            await asyncio.to_thread(eventually, lambda: outcome_calls(site) >= 3 * len(names))
            await caller.put("key", "value")
            with working(client, "q", lambda task: task.set_result(task.name)):
                assert await waits == [name.encode() for name in names]

    asyncio.run(main())
    assert proxy.most_connections <= 14


def test_a_wait_is_not_taken_for_silence(site, client, monkeypatch):
    client.create_queue("q", keep_result=60)
    name, suspicions = client.enqueue("q", ""), []
    monkeypatch.setattr("conclave._results.ROUND", 10**9)
    with conclave.connect() as caller:
        with raises(conclave.NotApplied, "TASK_NOT_FINISHED"):
            caller.task_result("q", name, 0)
        check = conclave._batches._Exchange._check
        monkeypatch.setattr("conclave._batches._Exchange._check", lambda self: suspicions.append(self._held_for) or check(self))
        with raises(conclave.NotApplied, "TASK_NOT_FINISHED"):
            caller.task_result("q", name, 1)
    assert not any(suspicions)


def test_a_wait_leaves_a_server_that_is_silent(site, client):
    client.create_queue("q", keep_result=60)
    name = client.enqueue("q", "")
    with Proxy(site.cluster.servers) as first, Proxy(site.cluster.servers) as second, \
            conclave.connect([first.endpoint, second.endpoint], timeout=3) as caller:
        before = outcome_calls(site)
        waiting = background(caller.task_result, "q", name)
        eventually(lambda: outcome_calls(site) >= before + 2)
        (first if caller._engine.get().cluster._failover.server.endpoint.port == first.port else second).silence()
        with working(client, "q", lambda task: task.set_result("found")):
            assert waiting.result(LIMIT) == b"found"


def test_the_hook_supplies_headers_and_never_fails_an_enqueue(client, caplog):
    injected = {"trace": "1", "tenant": "of the hook"}
    with conclave.connect(inject_headers=lambda headers: headers.update(injected)) as producer:
        def headers_of(**options):
            return client.describe_task("q", producer.enqueue("q", "", **options)).headers

        assert headers_of() == injected
        assert headers_of(headers={"tenant": "acme"}) == {"trace": "1", "tenant": "acme"}
        assert headers_of(headers={"large": "x" * 2040}) == {"large": "x" * 2040}
        for injected in ({"large": "x" * 3000}, {"number": 1}, None):  # noqa: B007
            assert headers_of() == {}
    log.flush(LIMIT)
    assert caplog.text.count("without the headers of inject_headers") == 1


def test_bad_headers_and_hooks_are_refused(client):
    for headers in ({"a": 1}, [("a", "b")]):
        with pytest.raises(TypeError, match="header"):
            client.enqueue("q", "", headers=headers)
    for headers in ({"": "a"}, {"a": "ä" * 1024}, {"a": "\ud800"}):
        with raises(conclave.Rejected, "INVALID_REQUEST", match="header"):
            client.enqueue("q", "", headers=headers)
    for hook in (lambda: {}, {"a": "b"}):
        with pytest.raises(TypeError, match="takes a dict"):
            conclave.connect(inject_headers=hook)


@pytest.mark.parametrize("callers", [1, 20])
def test_a_call_that_the_server_does_not_know_is_not_yet(site, monkeypatch, callers):
    call_of = conclave._cluster._call_of
    monkeypatch.setattr("conclave._cluster._call_of", lambda path, *more: call_of(path.replace("enqueue", "lacking"), *more))

    async def enqueue_together():
        async with conclave.aio.connect() as client:
            return await asyncio.gather(*(client.enqueue("q", "") for _ in range(callers)), return_exceptions=True)

    for error in asyncio.run(enqueue_together()):
        assert isinstance(error, conclave.Rejected) and error.reason == "NOT_YET"
        assert "/v1/queue/lacking; upgrade all servers" in error.message


def test_the_manuals_trace_is_followed_through_a_retry(site):
    (setup,) = [block for block in python_blocks("docs/clients/python.md") if "opentelemetry" in block]
    names, exporter = {}, InMemorySpanExporter()
    exec(setup, names)
    trace.get_tracer_provider().add_span_processor(SimpleSpanProcessor(exporter))
    service = names["service"]

    @service.job("q", keep_result=60, backoff=0.01)
    def send() -> None:
        if conclave.current_task().attempt == 1:
            raise ConnectionError

    service.lead("a term has no headers")(lambda term: term.wait())
    with service.client, service:
        with names["tracer"].start_as_current_span("request") as request:
            handle = send.enqueue()
        handle.result(LIMIT)
        service.wait_until_ready(LIMIT)
    attempts = [span for span in exporter.get_finished_spans() if span.name == "q"]
    assert [span.status.is_ok for span in attempts] == [False, True]
    for span in attempts:
        assert [link.context.span_id for link in span.links] == [request.get_span_context().span_id]
        assert span.parent is None and span.kind is trace.SpanKind.CONSUMER
