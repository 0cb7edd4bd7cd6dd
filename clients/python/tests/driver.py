"""The driver for clients/conformance/runner.py: driver.py threads|asyncio ENDPOINTS TTL_MS"""
import asyncio
import contextlib
import json
import os
import sys
import threading
import time

import conclave


def tell(event, **fields):
    os.write(1, json.dumps({"event": event, **fields}).encode() + b"\n")


@contextlib.contextmanager
def reporting():
    """Yields a function that checks the hold, and reports how the attempt ended."""
    hold = {}

    def check(held):
        asked_at = time.monotonic()
        if not hold:
            hold.update(token=held.token, granted_at=asked_at, believed_until=asked_at)
            tell("granted", token=held.token)
        held.check()
        hold["believed_until"] = asked_at
        return True

    try:
        yield check
        tell("ended", reason="", **hold)
    except conclave.Lost as error:
        tell("ended", reason=error.reason, **hold)
    except conclave.NotAcquired as error:
        tell("not_acquired", reason=error.reason)


def in_thread(client, name, wait, times, unlocked):
    for _ in range(times or 1):
        with reporting() as check, client.lock(name, wait) as held:
            while check(held) and not times and not unlocked.is_set():
                time.sleep(0.001)


async def in_task(client, name, wait, times, unlocked):
    for _ in range(times or 1):
        with reporting() as check:
            async with client.lock(name, wait) as held:
                while check(held) and not times and not unlocked.is_set():
                    await asyncio.sleep(0.001)


async def main(interface, endpoints, ttl_ms):
    client = {"threads": conclave, "asyncio": conclave.aio}[interface].connect(endpoints, ttl=int(ttl_ms) / 1000)
    unlocked = threading.Event()
    async with asyncio.TaskGroup() as tasks:
        while line := await asyncio.to_thread(sys.stdin.readline):
            command = json.loads(line)
            if command["do"] == "unlock":
                unlocked.set()
                unlocked = threading.Event()
                continue
            wait = command["wait_ms"] / 1000 if "wait_ms" in command else None
            arguments = (client, command["name"], wait, command.get("times"), unlocked)
            if interface == "threads":
                threading.Thread(target=in_thread, args=arguments).start()
            else:
                tasks.create_task(in_task(*arguments))


asyncio.run(main(*sys.argv[1:]))
