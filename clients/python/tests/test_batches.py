"""How calls share requests, against a server that each test scripts."""
import asyncio
import contextlib
import json
import math
import threading
from unittest import mock

import pytest
from support import LIMIT
from test_aio import asynchronous
from test_sickness import hung_io_thread

import conclave
from conclave import _closed_loops, _limits, _runtime
from conclave._batches import Batching, Call, ErrorClassifier, Server
from conclave._cluster import _error_of
from conclave._connections import ConnectionPool, Dialer
from conclave._http import NoAnswer, NotSent, body_of
from conclave._options import read_options
from harness import HOST
from harness.proxy import Proxy, Recorder, as_it_comes

CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
NOT_ATTACHED = b'{"code":9,"message":"elsewhere","details":[{"reason":"NOT_ATTACHED"}]}'
UNKNOWN_OUTCOME = b'{"code":14,"message":"timed out","details":[{"reason":"UNKNOWN_OUTCOME"}]}'


class Request:
    def __init__(self, head, body, writer, is_closed):
        self.path, self.head, self.writer, self.is_closed = head.split()[1].decode(), head, writer, is_closed
        lines = [line.partition(b" ")[2] for line in body.splitlines()] if self.path == "/v1/batch" else [body]
        self.numbers = [json.loads(line)["n"] for line in lines]

    def answer(self, status=200, body=b"{}"):
        self.writer.write(b"HTTP/1.1 %d Words\r\nContent-Length: %d\r\n\r\n%b" % (status, len(body), body))

    def answer_all(self):
        self.answer(body=b"".join(b"%d 200 {}\n" % index for index in range(len(self.numbers))) if self.path == "/v1/batch" else b"{}")

    def send_chunks(self, *chunks, head=b""):
        self.writer.write(head + b"".join(b"%x\r\n%b\r\n" % (len(chunk), chunk) for chunk in chunks))


class Script:
    def __init__(self):
        self.requests, self.writers, self.server = asyncio.Queue(), [], None

    async def serve(self, reader, writer):
        self.writers.append(writer)
        is_closed = asyncio.Event()
        with contextlib.suppress(EOFError, OSError):
            while True:
                head = await reader.readuntil(b"\r\n\r\n")
                self.requests.put_nowait(Request(head, await reader.readexactly(int(head.split()[-1])), writer, is_closed))
        is_closed.set()

    def post(self, number, size=0, timeout=math.inf, headers="", is_alone=False, send_by=math.inf, gives_back=False):
        call = Call("/route", body_of({"n": number, "value": "\n" * size}), headers, timeout, send_by, gives_back=gives_back)
        return asyncio.create_task(self.server.post(call, is_alone))

    async def next(self):
        return await self.requests.get()

    async def occupy_all_connections(self):
        return [(self.post(-1), await self.next()) for _ in range(_limits.LANE_CONNECTIONS)]


@contextlib.asynccontextmanager
async def scripted():
    script, earlier_tasks = Script(), asyncio.all_tasks()
    async with asyncio.timeout(LIMIT), await asyncio.start_server(script.serve, HOST, 0) as listener:
        options = read_options(f"{HOST}:{listener.sockets[0].getsockname()[1]}", {"ttl": 30})
        classifier = ErrorClassifier(_error_of, lambda _: False, lambda _: None)
        script.server = Server(ConnectionPool(options.endpoints[0], Dialer(options)), classifier, Batching())
        try:
            yield script
        finally:
            script.server.pool.close()
            for writer in script.writers:
                writer.close()
            await asyncio.gather(*asyncio.all_tasks() - earlier_tasks, return_exceptions=True)


async def outcomes(calls):
    return [type(result) for result in await asyncio.gather(*calls, return_exceptions=True)]


@asynchronous
async def test_each_line_reaches_its_caller_as_it_comes():
    async with scripted() as script:
        first, second, third = map(script.post, range(3))
        batch = await script.next()
        assert (batch.path, batch.numbers) == ("/v1/batch", [0, 1, 2])
        batch.send_chunks(b'2 200 {"a"', b':1}\n1 4', head=CHUNKED)
        assert await third == {"a": 1} and not second.done()
        batch.send_chunks(b'00 {"code":3,"message":"bad"}\n')
        batch.writer.close()
        assert await outcomes([first, second]) == [NoAnswer, conclave.Rejected]


@pytest.mark.parametrize("lines", [b"", b"7 200 {}\n", b"-1 200 {}\n", b"1 200\n", b"x 200 {}\n", b"1 200 []\n", b"1 200 {}",
                                   b"0 500 {}\n"])
@asynchronous
async def test_a_damaged_line_is_no_answer(lines):
    async with scripted() as script:
        calls = [script.post(0), script.post(1)]
        (await script.next()).answer(body=b"0 200 {}\n" + lines)
        assert await outcomes(calls) == [dict, NoAnswer]


@pytest.mark.parametrize("status", [403, 404, 405, 413, 501])
@asynchronous
async def test_without_batches_each_call_goes_to_its_route(status):
    async with scripted() as script:
        calls = [script.post(0), script.post(1)]
        (await script.next()).answer(status, b"<html>")
        requests = [await script.next() for _ in calls]
        calls += [script.post(2), script.post(3)]
        requests += [await script.next(), await script.next()]
        assert sorted((request.path, *request.numbers) for request in requests) == [("/route", number) for number in range(4)]
        for request in requests:
            request.answer()
        assert await outcomes(calls) == [dict] * 4


@pytest.mark.parametrize(("status", "body", "outcome"), [(403, b'{"code":7}', conclave.Rejected), (502, b"<html>", NoAnswer)])
@asynchronous
async def test_any_other_status_is_the_answer_of_every_call(status, body, outcome):
    async with scripted() as script:
        calls = [script.post(0), script.post(1)]
        (await script.next()).answer(status, body)
        assert await outcomes(calls) == [outcome] * 2 and script.server.takes_batches == (b"code" in body)


@asynchronous
async def test_waiting_calls_go_together_unless_they_are_given_up_late_or_different():
    async with scripted() as script:
        (_, first), *_ = await script.occupy_all_connections()
        calls = [script.post(0), script.post(1), script.post(2, send_by=0), script.post(3, size=_limits.MERGED_BYTES_MAX * 2 // 3),
                 script.post(4, headers="Authorization: t\r\n")]
        for call in script.post(5, is_alone=True), script.post(6, size=_limits.MERGED_BYTES_MAX), script.post(7, gives_back=True):
            (await script.next()).answer()
            calls.append(call)
        await asyncio.wait(calls[5:])
        calls[1].cancel()
        await asyncio.wait([calls[1]])
        first.answer()
        for numbers in [0, 3], [4]:
            request = await script.next()
            assert request.numbers == numbers and (b"Authorization" in request.head) == (numbers == [4])
            request.answer_all()
        assert await outcomes(calls) == [dict, asyncio.CancelledError, NotSent, *[dict] * 5]


@asynchronous
async def test_waiting_calls_are_not_sent_to_a_server_that_has_failed():
    async with scripted() as script:
        (sent, request), *_ = await script.occupy_all_connections()
        waiting = script.post(0)
        await asyncio.sleep(0)
        request.writer.close()
        assert await outcomes([sent, waiting]) == [NoAnswer, NotSent]


@pytest.mark.parametrize(("count", "size", "most"), [(600, 0, _limits.BATCH_CALLS_MAX), (40, 10_000, 13)])
@asynchronous
async def test_a_batch_has_limits(count, size, most):
    async with scripted() as script:
        calls, sizes = [script.post(number, size) for number in range(count)], []
        while sum(sizes) < count:
            request = await script.next()
            sizes.append(len(request.numbers))
            request.answer_all()
        assert max(sizes) == most and await outcomes(calls) == [dict] * count


@asynchronous
async def test_a_connection_is_closed_only_when_all_its_callers_have_given_up():
    async with scripted() as script:
        calls = [script.post(0), script.post(1, timeout=0.01), script.post(2), script.post(3)]
        batch = await script.next()
        calls[0].cancel()
        assert await outcomes(calls[:2]) == [asyncio.CancelledError, NoAnswer]
        batch.send_chunks(b"0 200 {}\n2 200 {}\n", head=CHUNKED)
        assert await calls[2] == {}
        calls[3].cancel()
        await batch.is_closed.wait()


@asynchronous
async def test_a_connection_to_the_wrong_server_of_a_load_balancer_is_closed_after_its_batch():
    async with scripted() as script:
        calls = [script.post(0), script.post(1)]
        batch = await script.next()
        batch.send_chunks(b"0 400 %b\n" % NOT_ATTACHED, b"1 200 {}\n", b"", head=CHUNKED)
        assert await outcomes(calls) == [conclave.Rejected, dict]
        await batch.is_closed.wait()


@pytest.mark.parametrize("takes_batches", [True, False])
@asynchronous
async def test_a_burst_works_with_and_without_batches(site, takes_batches):
    def hiding_the_route(source, is_request):
        for data in as_it_comes(source, is_request):
            yield data if takes_batches else data.replace(b"POST /v1/batch", b"POST /v1/other")

    with Recorder(site.cluster.servers) as recorder, Proxy([recorder], pieces=hiding_the_route) as proxy:
        async with conclave.aio.connect(proxy.endpoint, ttl=60, timeout=LIMIT) as client:
            await asyncio.gather(*(client.enqueue("q", "", name=str(number)) for number in range(100)))
    assert len(site.tasks("q")) == 100
    assert (recorder.requests.count(b"POST /v1/queue/enqueue") < 50) == takes_batches


def test_timers_and_sockets_do_not_wait_for_a_whole_burst():
    async def call():
        if not begun:
            asyncio.get_running_loop().call_later(0, lambda: (seen.append(len(begun)), has_rung.set()))
        begun.append(None)

    begun, seen, has_rung = [], [], threading.Event()
    with hung_io_thread():
        replies = [_runtime.submit(call()) for _ in range(4000)]
        replies[-2].cancel()
    assert has_rung.wait(LIMIT) and replies[-1].wait(LIMIT)
    assert seen[0] <= 3 * _runtime.CALLS_PER_TURN and len(begun) == 3999


def test_a_burst_does_not_make_the_library_look_at_each_event_loop_once_per_call():
    closed_loops, loop = _closed_loops.ClosedLoops(), mock.Mock(**{"is_closed.return_value": False})
    with mock.patch.object(_closed_loops, "LOOK_INTERVAL", 3600):
        with hung_io_thread():
            for key in range(100):
                closed_loops.add(key, loop, print)
        assert _runtime.submit(asyncio.sleep(0)).wait(LIMIT)
    closed_loops.reset()
    assert not loop.is_closed.called


@asynchronous
async def test_a_write_whose_outcome_the_server_does_not_know_is_not_rejected():
    async def serve(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(EOFError, OSError):
            while True:
                head = await reader.readuntil(b"\r\n\r\n")
                await reader.readexactly(int(head.split()[-1]))
                status, body = (503, UNKNOWN_OUTCOME) if b" /v1/schedule/run " in head else (200, b"{}")
                writer.write(b"HTTP/1.1 %d Words\r\nContent-Length: %d\r\n\r\n%b" % (status, len(body), body))

    async with asyncio.timeout(LIMIT), await asyncio.start_server(serve, HOST, 0) as listener:
        endpoint = f"{HOST}:{listener.sockets[0].getsockname()[1]}"
        async with conclave.aio.Client(endpoint, timeout=LIMIT) as client:
            with pytest.raises(conclave.Unknown, match="may have been applied"):
                await client.run_schedule("nightly")
