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
VALUE = b"v" * 64
WAITING_MAX = 4096

Enqueue = Callable[[], Awaitable[object]]


@contextlib.asynccontextmanager
async def on_conclave(endpoints: str, queue: str, on_task: Callable[[], None]) -> AsyncIterator[Enqueue]:
    async def handle(_: conclave.aio.Task) -> None:
        on_task()

    async with conclave.aio.connect(endpoints) as client:
        await client.create_queue(queue)
        working = asyncio.create_task(client.work(queue, handle, at_once=HANDLERS))
        yield lambda: client.enqueue(queue, VALUE)
        client.drain()
        await working
        await client.purge_queue(queue)
        await client.delete_queue(queue)


@contextlib.asynccontextmanager
async def on_rabbitmq(url: str, name: str, on_task: Callable[[], None]) -> AsyncIterator[Enqueue]:
    # Only this half of the benchmark needs the package.
    aio_pika = importlib.import_module("aio_pika")

    async def handle(message: Any) -> None:
        async with message.process():
            on_task()

    # RabbitMQ slows down a connection that publishes, so consumers get one of their own.
    async with await aio_pika.connect_robust(url) as publishing, await aio_pika.connect_robust(url) as consuming:
        channel = await consuming.channel()
        await channel.set_qos(prefetch_count=HANDLERS)
        queue = await channel.declare_queue(name, durable=True, arguments={"x-queue-type": "quorum"})
        consumer = await queue.consume(handle)
        exchange = (await publishing.channel(publisher_confirms=True)).default_exchange
        yield lambda: exchange.publish(aio_pika.Message(VALUE, delivery_mode=aio_pika.DeliveryMode.PERSISTENT), routing_key=name)
        await queue.cancel(consumer)
        await queue.delete(if_unused=False, if_empty=False)


async def measure(options: argparse.Namespace) -> dict[str, float]:
    room = asyncio.Semaphore(WAITING_MAX)
    handled, is_over = 0, False

    def on_task() -> None:
        nonlocal handled
        handled += 1
        room.release()

    async def produce() -> None:
        while not is_over:
            await room.acquire()
            await enqueue()

    queue = f"bench-{secrets.token_hex(4)}"
    system = on_rabbitmq(options.amqp, queue, on_task) if options.amqp else on_conclave(options.endpoints, queue, on_task)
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
    print(json.dumps(asyncio.run(measure(parser.parse_args()))))


if __name__ == "__main__":
    main()
