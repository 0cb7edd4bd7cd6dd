#!/usr/bin/env python3
"""Measures typed jobs a second from one Python process with threads. Their small results are kept, but not read.

The load and the output are those of python_tasks.py, with as many producers as a service has slots by default.
"""
import argparse
import json
import secrets
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import conclave

PRODUCERS = 8
WAITING_MAX = 4096


def measure(options: argparse.Namespace) -> dict[str, float]:
    service, room, is_over = conclave.Service(options.endpoints), threading.Semaphore(WAITING_MAX), threading.Event()
    handled: list[int] = []

    @service.job(f"bench-{secrets.token_hex(4)}", keep_result=5)
    def order(number: int, note: str) -> int:
        handled.append(number)
        room.release()
        return len(note)

    def produce(number: int) -> None:
        while not is_over.is_set():
            room.acquire()
            order.enqueue(number, "n" * 40)

    with service, ThreadPoolExecutor(PRODUCERS) as threads:
        service.wait_until_ready()
        producers = threads.map(produce, range(PRODUCERS))
        time.sleep(options.warm_up)
        handled_before, began_at, cpu_before = len(handled), time.monotonic(), time.process_time()
        time.sleep(options.seconds)
        tasks, seconds, cpu_seconds = len(handled) - handled_before, time.monotonic() - began_at, time.process_time() - cpu_before
        is_over.set()
        list(producers)
        service.client.purge_queue(order.queue)
    return {"tasks_per_second": round(tasks / seconds, 1), "cpu_microseconds_per_task": round(cpu_seconds * 1e6 / max(tasks, 1), 1)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--endpoints", required=True, help="Conclave's servers, as HOST:PORT,...")
    parser.add_argument("--seconds", type=float, default=5, help="the length of the measurement")
    parser.add_argument("--warm-up", type=float, default=1, help="the seconds of load before it")
    print(json.dumps(measure(parser.parse_args())))


if __name__ == "__main__":
    main()
