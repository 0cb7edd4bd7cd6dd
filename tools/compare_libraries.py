#!/usr/bin/python3
"""What a program gets from Conclave's libraries, and from their peers': one process beside three servers with real disks.

Each round runs both sides of a row, and begins with the other side than the round before. A ratio is the median of those within
the rounds. For locks, each library talks to its cluster's leader. For tasks, Conclave's libraries get all three endpoints, and
RabbitMQ's get the node that leads their queue. Ends with 1 if a row could not be measured.
"""
import argparse
import contextlib
import dataclasses
import json
import os
import pathlib
import shutil
import statistics
import sys

from measure import rabbitmq
from measure.system import FAILURES, Failed, run

from harness import HOST, ROOT, cluster, current_go

BUILD = ROOT / "build/compare-libraries"
AIO_PIKA = "aio-pika==10.2.1"
ROWS = {
    "go-tasks": "Go, tasks, beside amqp091-go on RabbitMQ",
    "go-locks": "Go, 64 holders with a lock each, beside clientv3 on Conclave",
    "go-locks-etcd": "Go, 64 holders with a lock each, beside clientv3 on a current etcd",
    "go-lock": "Go, one holder, beside clientv3 on Conclave",
    "go-one-lock": "Go, 64 holders of one lock, beside clientv3 on Conclave",
    "python-tasks": "Python with asyncio, tasks, beside aio-pika on RabbitMQ",
    "java-tasks": "Java, tasks, beside amqp-client on RabbitMQ",
    "java-locks": "Java, 64 holders with a lock each, beside jetcd on Conclave",
}
HOLDERS_AND_LOCKS = {"go-locks": ("64", "64"), "go-locks-etcd": ("64", "64"), "go-lock": ("1", "1"), "go-one-lock": ("64", "1")}


@dataclasses.dataclass(frozen=True)
class Figures:
    ours: float
    theirs: float
    ratio: float


def go_program() -> str:
    program = str(BUILD / "bench-go")
    run([current_go.find(ROOT / "bench/go"), "build", "-C", str(ROOT / "bench/go"), "-o", program, "."], 1200)
    return program


def python_with_aio_pika() -> str:
    run([sys.executable, "-m", "venv", str(BUILD / "venv")], 300)
    run([str(BUILD / "venv/bin/pip"), "install", "--quiet", AIO_PIKA], 600)
    return str(BUILD / "venv/bin/python")


def last_json(command: list[str], limit: int) -> dict[str, float]:
    figures: dict[str, float] = json.loads(run(command, limit).splitlines()[-1])
    return figures


def alternate(ours: list[str], theirs: list[str], field: str, options: argparse.Namespace) -> Figures:
    def rate(command: list[str]) -> float:
        os.sync()  # or this side would wait for what the other has written
        return last_json(command, options.seconds * 10 + 120)[field]

    rounds = []
    for number in range(options.rounds):
        if number % 2:
            their_rate, our_rate = rate(theirs), rate(ours)
        else:
            our_rate, their_rate = rate(ours), rate(theirs)
        print(f"  {our_rate:.0f} and {their_rate:.0f}", file=sys.stderr, flush=True)
        rounds.append((our_rate, their_rate, our_rate / their_rate))
    return Figures(*map(statistics.median, zip(*rounds, strict=True)))


def start_rabbitmq(stack: contextlib.ExitStack) -> str:
    if rabbitmq.prefix() is None:
        raise Failed(rabbitmq.missing())
    directory = BUILD / "rabbitmq"
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir()
    stack.callback(shutil.rmtree, directory, ignore_errors=True)
    ports, _ = stack.enter_context(rabbitmq.nodes(directory))
    return f"{HOST}:{ports[0]}"


def start_etcd(stack: contextlib.ExitStack) -> str:
    binary = cluster.find_etcd("current")
    if binary is None:
        raise Failed("a current etcd cannot be built")
    stack.callback(shutil.rmtree, BUILD / "etcd", ignore_errors=True)
    return str(stack.enter_context(cluster.Cluster("etcd", 3, binary, directory=BUILD / "etcd")).leader().endpoint)


def measure_java(peer: str, flags: list[str], options: argparse.Namespace) -> Figures:
    """The JVM must stay warm, so this script has its own rounds."""
    figures = last_json([str(ROOT / "bench/java_client.py"), "--conclave", str(options.conclave), "--rounds", str(options.rounds),
                         "--seconds", str(options.seconds), "--idle-seconds", "0", *flags], 1200 + options.rounds * options.seconds * 10)
    return Figures(figures["conclave_64"], figures[f"{peer}_64"], figures["ratio_64"])


def measure(row: str, options: argparse.Namespace) -> Figures:
    if row == "java-locks":
        return measure_java("jetcd", [], options)
    with contextlib.ExitStack() as stack:
        if row == "java-tasks":
            return measure_java("amqp", ["--amqp", start_rabbitmq(stack)], options)
        servers = stack.enter_context(cluster.Cluster("conclave", 3, str(options.conclave), directory=BUILD / "conclave"))
        stack.callback(shutil.rmtree, BUILD / "conclave", ignore_errors=True)
        if row == "python-tasks":
            program = [python_with_aio_pika(), str(ROOT / "bench/python_tasks.py"), "--seconds", str(options.seconds)]
            return alternate([*program, "--endpoints", servers.endpoints], [*program, "--amqp", f"amqp://{start_rabbitmq(stack)}/"],
                             "tasks_per_second", options)
        program = [go_program(), "-for", f"{options.seconds}s"]
        if row == "go-tasks":
            return alternate([*program, "-load", "tasks", "-endpoints", servers.endpoints],
                             [*program, "-load", "tasks", "-library", "amqp", "-endpoints", start_rabbitmq(stack)], "per_second", options)
        holders, locks = HOLDERS_AND_LOCKS[row]
        program += ["-holders", holders, "-locks", locks, "-endpoints"]
        leader = servers.leader().endpoint
        peer = start_etcd(stack) if row == "go-locks-etcd" else leader
        return alternate([*program, leader], [*program, peer, "-library", "etcd"], "per_second", options)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--conclave", default=ROOT / "build/release/conclave", type=lambda path: pathlib.Path(path).absolute())
    parser.add_argument("--rows", nargs="+", choices=list(ROWS), default=list(ROWS))
    parser.add_argument("--rounds", type=int, choices=range(1, 100), default=5, metavar="N")
    parser.add_argument("--seconds", type=int, choices=range(1, 600), default=3, metavar="N", help="of each measurement")
    options = parser.parse_args()
    BUILD.mkdir(parents=True, exist_ok=True)
    lines, code = [f"{'a second':<66}{'conclave':>10}{'peer':>10}{'ratio':>8}"], 0
    for row in options.rows:
        print(ROWS[row], file=sys.stderr, flush=True)
        try:
            figures = measure(row, options)
            lines.append(f"{ROWS[row]:<66}{figures.ours:>10.0f}{figures.theirs:>10.0f}{figures.ratio:>8.2f}")
        except (*FAILURES, current_go.Missing) as error:
            lines.append(f"{ROWS[row]}: not measured: {error}")
            code = 1
    print("\n".join(lines))
    return code


if __name__ == "__main__":
    sys.exit(main())
