#!/usr/bin/python3
"""Workers in C++, Python, Go and Java share a lock, a pool and a queue on three servers. A fenced resource judges them.

Each worker is killed, paused and cut off from the servers once, for longer than its TTL, and the leader is killed twice.

A worker takes the arguments ENDPOINTS RESOURCE ID, has a TTL of 5 s, and does three things at once until it is killed:
- It takes "fleet-lock" again and again, and visits the subject "lock" for four steps.
- It serves "fleet-pool", and visits "item/NAME" for as long as it has the item.
- It works on two tasks of "fleet-queue" at once. If a visit of four steps to "task/NAME" goes through, one guarded transaction deletes
  the task and puts the key "fleet-results/NAME/TOKEN".

A visit is a connection to the resource with lines of "WHAT TOKEN ID SUBJECT", each answered by "ok" or "stale". The first is "enter" and
the last is "leave". For each step the worker waits 50 ms, asks its library whether it may go on, and sends "write".
"""
import argparse
import collections
import contextlib
import os
import pathlib
import signal
import socketserver
import subprocess
import sys
import threading
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / each) for each in ("tests/interop", "tools", "clients/conformance", "clients/python/src")]
import cluster  # noqa: E402
import current_go  # noqa: E402
from proxy import Proxy  # noqa: E402

import conclave  # noqa: E402

FAULTS = ("kill", "pause", "partition", None)
FAULT_SECONDS = 7
KINDS = ("lock", "item", "task")
LIMIT = 120
SKIPPED = 77


class Resource:
    """Refuses a token that is below the highest of its subject.

    One late line is no fault of a library, because any process can be delayed between its check and its write. That line is refused
    silently. If the same visit writes again, its library has said "go on" after the successor had entered. No timing excuses that.
    """

    def __init__(self):
        self._mutex = threading.Lock()
        self._highest = collections.Counter()
        self._late_visits = set()
        self.visitors = {}  # by subject and token
        self.writes = collections.Counter()  # by language and kind
        self.refused = 0
        self.violations = []

    def ask(self, what, token, visitor, subject):
        with self._mutex:
            visit = (subject, int(token))
            if what == "leave":
                return "ok"
            if what == "enter" and visit in self.visitors:
                self.violations.append(f"{visitor} enters {subject} with {token}, which {self.visitors[visit]} has used")
            self.visitors[visit] = visitor
            if visit in self._late_visits:
                self.violations.append(f"{visitor} goes on at {subject} with {token} after {self._highest[subject]} has entered")
                return "stale"
            if int(token) < self._highest[subject]:
                self._late_visits.add(visit)
                self.refused += 1
            else:
                self._highest[subject] = int(token)
                self.writes[visitor.partition(".")[0], subject.partition("/")[0]] += 1
            return "ok"


def check_the_judge():
    resource = Resource()
    for line in ("enter 1 a lock", "enter 2 b lock", "write 1 a lock"):
        resource.ask(*line.split())
    assert (resource.refused, resource.violations) == (1, [])
    for line in ("write 1 a lock", "enter 2 c lock"):
        resource.ask(*line.split())
    assert len(resource.violations) == 2


@contextlib.contextmanager
def serving(resource):
    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            with contextlib.suppress(OSError):
                for line in self.rfile:
                    self.wfile.write(resource.ask(*line.decode().split()).encode() + b"\n")

    class Listener(socketserver.ThreadingTCPServer):
        daemon_threads = True
        request_queue_size = 128

    with Listener((cluster.HOST, 0), Handler) as listener:
        threading.Thread(target=listener.serve_forever, daemon=True).start()
        try:
            yield f"{cluster.HOST}:{listener.server_address[1]}"
        finally:
            listener.shutdown()


class Worker:
    def __init__(self, language, command, proxies, resource):
        self.language = language
        self.process = None
        self._command = [*command, ",".join(proxy.endpoint for proxy in proxies), resource]
        self._proxies = proxies
        self._lives = 0

    def start(self):
        self._lives += 1
        environment = {name: value for name, value in os.environ.items() if not name.startswith("CONCLAVE_")}
        self.process = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", "--", *self._command, f"{self.language}.{self._lives}"],
                                        stdin=subprocess.DEVNULL, env={**environment, "PYTHONPATH": str(ROOT / "clients/python/src")})

    def kill(self):
        self.process.kill()
        self.process.wait()

    @contextlib.contextmanager
    def suffering(self, fault):
        if fault == "kill":
            self.kill()
            yield
            self.start()
        elif fault == "pause":
            self.process.send_signal(signal.SIGSTOP)
            yield
            self.process.send_signal(signal.SIGCONT)
        elif fault == "partition":
            for proxy in self._proxies:
                proxy.silence()
            yield
            for proxy in self._proxies:
                proxy.heal()
        else:
            yield


class Fleet:
    def __init__(self, servers, client, resource, workers):
        self._servers = servers
        self._client = client
        self._resource = resource
        self._workers = workers
        self.tasks = []

    def keep_busy(self):
        """Keeps enough tasks waiting that every worker gets some."""
        if self._client.describe_queue("fleet-queue").waiting < 16:
            self.tasks += self._client.enqueue_many("fleet-queue", [b""] * 16)
        assert not self._resource.violations, self._resource.violations

    def wait_until_all_work(self):
        before = self._resource.writes.copy()

        def idle():
            self.keep_busy()
            for worker in self._workers:
                assert worker.process.poll() is None, f"the {worker.language} worker has ended"
            return [key for worker in self._workers for kind in KINDS
                    if self._resource.writes[key := (worker.language, kind)] == before[key]]

        with contextlib.suppress(cluster.Timeout):
            return cluster.wait_until("all work", lambda: not idle(), LIMIT, 0.1)
        raise AssertionError(f"these get no work: {idle()}")

    def disturb(self, round_number):
        with contextlib.ExitStack() as stack:
            for index, worker in enumerate(self._workers):
                stack.enter_context(worker.suffering(FAULTS[(index + round_number) % len(FAULTS)]))
            if round_number % 2:
                leader = self._servers.leader()
                leader.kill()
                stack.callback(self._servers.wait_healthy)
                stack.callback(leader.start)
            end = time.monotonic() + FAULT_SECONDS
            while time.monotonic() < end:
                self.keep_busy()
                time.sleep(0.2)

    def check_results(self):
        """Each task has exactly one result, from a visit that the resource has seen."""
        cluster.wait_until("the queue is empty", lambda: not self._client.queue_tasks("fleet-queue", limit=1), LIMIT, 0.2)
        keys = subprocess.run(["etcdctl", "--endpoints", self._servers.endpoints, "--command-timeout=60s", "get", "--prefix", "--keys-only",
                               "fleet-results/"], capture_output=True, text=True, check=True, timeout=LIMIT).stdout.split()
        results = [key.split("/")[1:] for key in keys]
        assert sorted(name for name, _ in results) == sorted(self.tasks), "some task has no result, or two"
        assert all((f"task/{name}", int(token)) in self._resource.visitors for name, token in results)
        assert not self._resource.violations, self._resource.violations


def commands(options):
    go = current_go.find(ROOT / "clients/go")
    go_worker = options.build.resolve() / "fleet_languages_go"
    subprocess.run([go, "build", "-p", "2", "-o", go_worker, "./internal/fleetworker"], cwd=ROOT / "clients/go", check=True, timeout=900)
    return {"c++": [options.native], "python": [sys.executable, ROOT / "tests/fleet/languages_worker.py"], "go": [go_worker],
            "java": [ROOT / "clients/java/tests/run.sh", "FleetWorker"]}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    cluster.add_arguments(parser)
    parser.add_argument("--native", required=True, help="the C++ worker")
    parser.add_argument("--build", type=pathlib.Path, required=True, help="a directory for the Go worker")
    options = parser.parse_args()
    check_the_judge()
    try:
        programs = commands(options)
    except current_go.Missing as missing:
        print(missing)
        return SKIPPED
    resource = Resource()
    with contextlib.ExitStack() as stack:
        servers = stack.enter_context(cluster.make(options, 3))
        client = stack.enter_context(conclave.connect(servers.endpoints, ttl=LIMIT, timeout=LIMIT))
        client.create_pool("fleet-pool", shards=12)
        client.create_queue("fleet-queue", attempts=1000, backoff=0.1, backoff_max=1)
        where = stack.enter_context(serving(resource))
        workers = [Worker(language, command, [stack.enter_context(Proxy([server])) for server in servers.servers], where)
                   for language, command in programs.items()]
        for worker in workers:
            worker.start()
            stack.callback(worker.kill)
        fleet = Fleet(servers, client, resource, workers)
        fleet.wait_until_all_work()
        for round_number in range(len(FAULTS)):
            fleet.disturb(round_number)
            fleet.wait_until_all_work()
        fleet.check_results()
    print(", ".join(f"{language} {kind} {count}" for (language, kind), count in sorted(resource.writes.items())))
    print(f"{len(resource.visitors)} visits, {resource.refused} late lines refused, {len(fleet.tasks)} tasks with one result each")
    return 0


if __name__ == "__main__":
    sys.exit(main())
