"""The jobs of clients/conformance/families.py, for threads and for asyncio."""
import asyncio
import time
from collections.abc import Callable, Iterable
from typing import Any

import conclave


def total_of(children: Iterable[conclave.AwaitedTask[int]]) -> dict[str, Any]:
    results, errors = [], []
    for child in children:
        try:
            results.append(child.result())
        except conclave.Error as error:
            errors.append(error.reason)
    return {"count": len(results), "sum": sum(place * result for place, result in enumerate(results, 1)), "errors": errors}


def declare(service: Any, prefix: str, *functions: Callable[..., Any]) -> dict[str, Any]:
    jobs: dict[str, Any] = {}
    for function in functions:
        name = function.__name__
        options = {"total": {"on_dead": jobs.get("report")}, "slow": {"at_once": 1}, "waiter": {"attempts": 1}}.get(name, {})
        jobs[name] = service.job(f"{prefix}/{name}", keep_result=3600, **options)(function)
    return jobs


def add_jobs(service: conclave.Service, prefix: str) -> dict[str, Any]:
    client = service.client

    def square(n: int) -> int:
        if n < 0 and not client.get(f"{prefix}.repaired"):
            raise conclave.DoNotRetry("a negative number")
        return n * n

    def report(label: str) -> None:
        client.put(f"{prefix}.reports/{label}", conclave.current_task().headers["conclave-error"])

    def total(label: str) -> dict[str, Any]:
        return total_of(jobs["square"].awaited())

    def ping() -> str:
        return "pong"

    def slow() -> None:
        while not client.get(f"{prefix}.go"):
            conclave.current_task().check()
            time.sleep(0.05)

    def waiter() -> str:
        return jobs["ping"].enqueue().result()

    jobs = declare(service, prefix, square, report, total, ping, slow, waiter)
    return jobs


def add_async_jobs(service: conclave.aio.Service, prefix: str) -> dict[str, Any]:
    client = service.client

    async def square(n: int) -> int:
        if n < 0 and not await client.get(f"{prefix}.repaired"):
            raise conclave.DoNotRetry("a negative number")
        return n * n

    async def report(label: str) -> None:
        await client.put(f"{prefix}.reports/{label}", conclave.aio.current_task().headers["conclave-error"])

    async def total(label: str) -> dict[str, Any]:
        return total_of([child async for child in jobs["square"].awaited()])

    async def ping() -> str:
        return "pong"

    async def slow() -> None:
        while not await client.get(f"{prefix}.go"):
            await asyncio.sleep(0.05)

    async def waiter() -> str:
        return await (await jobs["ping"].enqueue()).result()

    jobs = declare(service, prefix, square, report, total, ping, slow, waiter)
    return jobs
