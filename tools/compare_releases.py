#!/usr/bin/env python3
"""What a program gets from this checkout's servers and libraries, beside those of another checkout, such as the last release.

Both sides run today's programs, with the method of compare_libraries.py. The other checkout needs its ordinary build in
build/release. Ends with 1 if a row could not be measured.
"""
import argparse
import contextlib
import functools
import os
import pathlib
import subprocess
import sys

from compare_libraries import (
    BUILD,
    Figures,
    Servers,
    Side,
    add_options,
    alternate_sides,
    go_program,
    last_json,
    node_packages,
    print_table,
    start_conclave,
)
from measure.system import run

from harness import ROOT, cluster

# Each has its title, the servers that the program is given, and its flags.
GO_ROWS = {
    "go-tasks": ("Go, tasks", "all", "-load tasks"),
    "go-tasks-16": ("Go, tasks, on 16 clients", "all", "-load tasks -clients 16"),
    "go-jobs": ("Go, typed jobs with results", "all", "-load jobs"),
    "go-locks": ("Go, 64 holders with a lock each", "all", "-holders 64 -locks 64"),
    "go-lock": ("Go, one holder, at the leader", "leader", "-holders 1 -locks 1"),
    "go-hand-over": ("Go, 16 clients with one lock, at the leader", "leader", "-holders 16 -clients 16 -locks 1"),
    "go-put": ("Go, puts of one caller, at the leader", "leader", "-load puts -holders 1"),
    "go-start": ("Go, inverse of the time from enqueue to start, at the leader", "leader", "-load starts"),
    "go-start-follower": ("Go, the same at a follower", "follower", "-load starts"),
}
# Each has its title, and the options that all three programs take.
TASK_LOADS: dict[str, tuple[str, dict[str, object]]] = {
    "tasks": ("tasks", {}),
    "1ms": ("handlers of 1 ms", {"handler-ms": 1}),
    "100ms": ("handlers of 100 ms", {"handler-ms": 100, "waiting-max": 256}),
    "16k": ("values of 16 KiB", {"value-bytes": 16384, "waiting-max": 1024}),
    "lone": ("one task at a time", {"waiting-max": 1}),
}
LANGUAGES = {"java": "Java", "node": "Node.js", "python": "Python with asyncio"}
OTHER_ROWS: dict[str, tuple[str, dict[str, object]]] = {
    **{f"{language}-{load}": (f"{name}, {title}", options)
       for language, name in LANGUAGES.items() for load, (title, options) in TASK_LOADS.items()},
    "java-executor": ("Java, tasks on the program's executor", {"own-executor": "true"}),
    "python-jobs": ("Python with asyncio, typed jobs with results", {}),
    "python-thread-jobs": ("Python with threads, typed jobs with results", {}),
}
ROWS = {row: title for row, (title, *_) in (GO_ROWS | OTHER_ROWS).items()}
JAVA_WARM_UP_SECONDS = 12


@functools.cache
def java_class_path(checkout: pathlib.Path) -> str:
    jars, classes = BUILD / "jars", BUILD / f"java-{checkout.name}"
    run(["mvn", "--quiet", "--batch-mode", "--file", str(ROOT / "bench/java/pom.xml"), "dependency:copy-dependencies",
         f"-DoutputDirectory={jars}"], 1200)
    sources = [path for path in (checkout / "clients/java/client/src/main").rglob("*.java") if path.name != "module-info.java"]
    run(["javac", "-proc:none", "-cp", f"{jars}/*", "-d", str(classes), *map(str, [*ROOT.glob("bench/java/*.java"), *sources])], 600)
    return f"{classes}:{jars}/*"


def start_java(stack: contextlib.ExitStack, checkout: pathlib.Path, endpoints: str, seconds: int, load: dict[str, object]) -> Side:
    """The JVM must stay warm, so one process serves all rounds."""
    properties = [f"-D{name}={value}" for name, value in load.items()]
    command = ["java", *properties, "-cp", java_class_path(checkout), "Bench", endpoints, "tasks"]
    program = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))

    def measure_for(length: int) -> dict[str, float]:
        assert program.stdin and program.stdout
        print("conclave", 64, length, file=program.stdin, flush=True)
        tasks, elapsed = map(float, program.stdout.readline().split())
        return {"per_second": tasks / elapsed}

    measure_for(JAVA_WARM_UP_SECONDS)
    return functools.partial(measure_for, seconds)


def side_of(stack: contextlib.ExitStack, row: str, checkout: pathlib.Path, servers: cluster.Cluster, seconds: int) -> Side:
    pids, limit = [each.pid for each in servers.servers], seconds * 10 + 120
    load = OTHER_ROWS[row][1] if row in OTHER_ROWS else {}
    load_flags = [f"--{name}={value}" for name, value in load.items()]
    if row.startswith("java-"):
        return start_java(stack, checkout, servers.endpoints, seconds, load)
    if row.startswith("python-"):
        program = "python_thread_jobs.py" if row == "python-thread-jobs" else "python_tasks.py"
        # Without -P, the link to today's library beside the program would come before PYTHONPATH.
        command = [sys.executable, "-P", str(ROOT / "bench" / program), "--seconds", str(seconds), "--endpoints", servers.endpoints,
                   *load_flags, *(["--typed"] if row == "python-jobs" else [])]
        environment = os.environ | {"PYTHONPATH": str(checkout / "clients/python/src")}

        def measure() -> dict[str, float]:
            figures = last_json(command, limit, environment)
            return {"per_second": figures["tasks_per_second"], "program_us": figures["cpu_microseconds_per_task"]}

        return measure
    if row.startswith("node-"):
        command = ["node", str(ROOT / "bench/node/bench.mjs"), "--packages", node_packages(checkout), "--seconds", str(seconds),
                   "--load", "tasks", *load_flags, *Servers(servers.endpoints, pids).node_flags()]
    else:
        _, given, flags = GO_ROWS[row]
        leader = servers.leader().endpoint
        follower = next(each.endpoint for each in servers.servers if each.endpoint != leader)
        endpoints = {"all": servers.endpoints, "leader": leader, "follower": follower}[given]
        command = [go_program(checkout), "-for", f"{seconds}s", *flags.split(), *Servers(endpoints, pids).go_flags()]
    return functools.partial(last_json, command, limit)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("other", type=lambda path: pathlib.Path(path).absolute(), help="the other checkout")
    add_options(parser, ROWS)
    options = parser.parse_args()
    if options.other.name == ROOT.name:
        parser.error("the folders of the two checkouts need different names")
    BUILD.mkdir(parents=True, exist_ok=True)
    with contextlib.ExitStack() as stack:
        ours = start_conclave(stack, options.conclave, "conclave")
        theirs = start_conclave(stack, options.other / "build/release/conclave", "other", options.other)

        def measure(row: str) -> Figures:
            with contextlib.ExitStack() as programs:
                return alternate_sides(side_of(programs, row, ROOT, ours, options.seconds),
                                       side_of(programs, row, options.other, theirs, options.seconds), "per_second", options)

        return print_table("other", {ROWS[row]: functools.partial(measure, row) for row in options.rows})


if __name__ == "__main__":
    sys.exit(main())
