#!/usr/bin/env python3
"""Measures tasks a second from one Python process with asyncio, on Conclave or, with aio-pika, on a quorum queue of RabbitMQ.

Each producer waits for the acknowledgement of its task before it adds the next, and pauses while too many tasks wait. A task counts
when its handler has run. The last line is a JSON object, whose `tasks_per_second` is the result.
"""
import argparse
import asyncio
import contextlib
import importlib
import json
import secrets
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import conclave

PRODUCERS = 64
HANDLERS = 64

Enqueue = Callable[[], Awaitable[object]]
OnTask = Callable[[], Awaitable[None]]


@contextlib.asynccontextmanager
async def on_conclave(endpoints: str, queue: str, value: bytes, on_task: OnTask) -> AsyncIterator[Enqueue]:
    async def handle(_: conclave.aio.Task) -> None:
        await on_task()

    async with conclave.aio.connect(endpoints) as client:
        await client.create_queue(queue)
        working = asyncio.create_task(client.work(queue, handle, at_once=HANDLERS))
        yield lambda: client.enqueue(queue, value)
        client.drain()
        await working
        await client.purge_queue(queue)
        await client.delete_queue(queue)


@contextlib.asynccontextmanager
async def as_typed_jobs(endpoints: str, queue: str, value: bytes, on_task: OnTask) -> AsyncIterator[Enqueue]:
    service, text = conclave.aio.Service(endpoints, at_once=HANDLERS), value.decode()

    @service.job(queue, keep_result=5)
    async def order(number: int, note: str) -> int:
        await on_task()
        return number + len(note)

    async with service:
        await service.wait_until_ready()
        yield lambda: order.enqueue(7, text)
        await service.client.purge_queue(queue)


@contextlib.asynccontextmanager
async def on_rabbitmq(url: str, name: str, value: bytes, on_task: OnTask) -> AsyncIterator[Enqueue]:
    # Only this half of the benchmark needs the package.
    aio_pika = importlib.import_module("aio_pika")

    async def handle(message: Any) -> None:
        async with message.process():
            await on_task()

    # RabbitMQ slows down a connection that publishes, so consumers get one of their own.
    async with await aio_pika.connect_robust(url) as publishing, await aio_pika.connect_robust(url) as consuming:
        channel = await consuming.channel()
        await channel.set_qos(prefetch_count=HANDLERS)
        queue = await channel.declare_queue(name, durable=True, arguments={"x-queue-type": "quorum"})
        consumer = await queue.consume(handle)
        exchange = (await publishing.channel(publisher_confirms=True)).default_exchange
        yield lambda: exchange.publish(aio_pika.Message(value, delivery_mode=aio_pika.DeliveryMode.PERSISTENT), routing_key=name)
        await queue.cancel(consumer)
        await queue.delete(if_unused=False, if_empty=False)


async def measure(options: argparse.Namespace) -> dict[str, float]:
    room = asyncio.Semaphore(options.waiting_max)
    handled, is_over = 0, False

    async def on_task() -> None:
        nonlocal handled
        if options.handler_ms:
            await asyncio.sleep(options.handler_ms / 1000)
        handled += 1
        room.release()

    async def produce() -> None:
        while not is_over:
            await room.acquire()
            await enqueue()

    queue = f"bench-{secrets.token_hex(4)}"
    start = on_rabbitmq if options.amqp else as_typed_jobs if options.typed else on_conclave
    system = start(options.amqp or options.endpoints, queue, b"v" * options.value_bytes, on_task)
    async with system as enqueue, asyncio.TaskGroup() as producers:
        for _ in range(PRODUCERS):
            producers.create_task(produce())
        await asyncio.sleep(options.warm_up)
        handled_before, began_at, cpu_before = handled, time.monotonic(), time.process_time()
        await asyncio.sleep(options.seconds)
        tasks, seconds, cpu_seconds = handled - handled_before, time.monotonic() - began_at, time.process_time() - cpu_before
        is_over = True
    return {"tasks_per_second": round(tasks / seconds, 1), "cpu_microseconds_per_task": round(cpu_seconds * 1e6 / max(tasks, 1), 1)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    system = parser.add_mutually_exclusive_group(required=True)
    system.add_argument("--endpoints", help="Conclave's servers, as HOST:PORT,...")
    system.add_argument("--amqp", metavar="URL", help="a node of RabbitMQ, as amqp://USER:PASSWORD@HOST:PORT/")
    parser.add_argument("--seconds", type=float, default=5, help="the length of the measurement")
    parser.add_argument("--warm-up", type=float, default=1, help="the seconds of load before it")
    parser.add_argument("--typed", action="store_true", help="on Conclave, runs a typed job whose results are kept, but not read")
    parser.add_argument("--handler-ms", type=int, default=0, help="for how long each handler sleeps")
    parser.add_argument("--value-bytes", type=int, default=64)
    parser.add_argument("--waiting-max", type=int, default=4096, help="with 1, the rate is the inverse of a lone task's trip")
    print(json.dumps(asyncio.run(measure(parser.parse_args()))))


if __name__ == "__main__":
    main()
