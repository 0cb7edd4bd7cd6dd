#!/usr/bin/env python3
"""Workers in C++, Python, Go, Java and Node.js share a lock, a pool and a queue on three servers. A fenced resource judges them.

In each round, every worker has another fault for longer than its TTL, while the leader is killed or a follower is frozen in most rounds.
A cycle of rounds gives each worker every fault that its language can have, and ends with a full quota. After each round, the
workers in Go and Java must be on gRPC streams, and on new ones if their fault was to break the old ones.

With --bad-links, the servers stay well and only the workers' links suffer: they are slow, stall in one direction, or keep breaking, and
the tasks are large. No term of the lock may then last longer than three TTLs, although each worker releases it after a moment.

A worker takes the arguments ENDPOINTS RESOURCE ID TTL_SECONDS, and does three things at once until it is killed:
- It takes "fleet-lock" again and again, and visits the subject "lock" for four steps. However that ends, it then puts the key
  "fleet-terms/TOKEN" with the lock as its guard.
- It serves "fleet-pool", and visits "item/NAME" until it is told to stop, by an interrupt or a context where the library has one.
- It works on two tasks of "fleet-queue" at once. If a visit of four steps to "task/NAME" goes through, one guarded transaction deletes
  the task and puts the key "fleet-results/NAME/TOKEN". A function that is told to stop returns as if it had finished.

For each step of a visit (fenced_resource.py) the worker waits 50 ms, asks its library whether it may go on, and sends "write".

It also reads a word from each line of its input, does the following, and prints a line that begins with the word:
- log: its log handler blocks, and its next task fails, which the library logs.
- callback: callbacks that it has given to the library block.
- loop: its event loop is blocked for seven seconds.
- throwing: the log handler and those callbacks throw, and its next task fails.
- flood: 70 threads enqueue to "fleet-flood" again and again.
- heal: all of the above end.
- executor: what runs its tasks is stopped at once, and then replaced.
- heap: its heap is full for six seconds.
- burst: it takes 1,300 locks at once, releases them, and adds to its line how many it had.
- hold: it takes "fleet-held/ID" once, and visits "held/ID" until it is told to stop. year_test.py uses this.
- exit: its next task exits the process, with the shutdown hook that the manual recommends.
"""
import argparse
import collections
import concurrent.futures
import contextlib
import functools
import json
import math
import os
import pathlib
import random
import resource as system_limits
import signal
import subprocess
import sys
import threading
import time

from fenced_resource import Resource, check_the_judge, serving

import conclave
from harness import GIVEN_ADDRESSES_ONLY, HOST, ROOT, SKIPPED, balancers, cluster, current_go
from harness.calls import call, decoded
from harness.child import Child
from harness.link import Link
from harness.proxy import Proxy, StreamCounter
from harness.wait import wait_until

# The sicknesses that only some languages can have. Python's worker uses threads, so it has no executor or callback.
SICKNESSES = {"c++": {"callback"}, "python": {"log"}, "go": {"log", "callback", "executor"},
              "java": {"log", "callback", "executor", "heap"}, "node": {"loop"}}
# Workers get neighbours in this list, so there is always one that can take over from the others.
FAULTS = ("kill", "burst", "pause", "executor", "blocked", "heap", "partition", "exit", "throwing")
SERVER_FAULTS = (None, "kill", "freeze", "kill")
BREAKING_FAULTS = ("kill", "pause", "blocked", "partition", "exit", "throwing")
LINK_FAULTS = ("slow", "stalled up", "stalled down", "breaking")
TTL = 5
FAULT_SECONDS = 7
BURST = 1300
KINDS = ("lock", "item", "task")
LIMIT = 120


def surely(write):
    """On a busy machine the leader can be replaced during a write, whose outcome is then unknown. The write must be safe to repeat."""
    def has_succeeded():
        with contextlib.suppress(conclave.Unknown):
            write()
            return True
        return False

    wait_until("the write succeeds", has_succeeded, LIMIT, pause=0.2)


class Worker:
    def __init__(self, language, command, servers, resource, resource_endpoint, balancer=None):
        self.language = language
        self.process = self._child = None
        self.suffered = collections.Counter()
        self._command = command
        self._servers = servers
        self._resource = resource
        self._balancer = balancer
        self._resource_endpoint = resource_endpoint
        self._life = contextlib.ExitStack()
        self._link = Link()
        self._proxies = []
        self._answers = 0
        self._lives = 0

    @property
    def id(self):
        return f"{self.language}.{self._lives}"

    def start(self):
        self._lives += 1
        targets = [self._balancer] if self._balancer else self._servers.servers
        self._proxies = [self._life.enter_context(StreamCounter([target], self._link.pieces)) for target in targets]
        environment = {name: value for name, value in os.environ.items() if not name.startswith("CONCLAVE_")} | GIVEN_ADDRESSES_ONLY
        environment["PYTHONPATH"] = str(ROOT / "clients/python/src")
        if self._servers.tls:
            environment["CONCLAVE_CACERT"] = self._servers.tls.path("ca.pem")
        command = [*self._command, ",".join(proxy.endpoint for proxy in self._proxies), self._resource_endpoint, self.id, TTL]
        self._child = self._life.enter_context(Child(command, limit=LIMIT, stdin=subprocess.PIPE, stderr=None, env=environment))
        self.process = self._child.process
        self._answers = 0

    def kill(self):
        self._life.close()

    def tell(self, word):
        self._child.say(word)

    def answer_to(self, word):
        self._answers += 1
        answer = self._child.wait_until(f"{self.id} answers {word!r}", lambda: self._child.lines[self._answers - 1:])[0].split()
        assert answer[:1] == [word], f"{self.id} answers {word!r} with {answer}"
        return answer[1:]

    def ask(self, word):
        self.tell(word)
        return self.answer_to(word)

    def streams(self):
        return set().union(*(proxy.open_streams.copy() for proxy in self._proxies))

    def is_on_streams(self, other_than):
        """Each of its three sessions has one, but a process that stalls while it attaches may take that for a proxy."""
        return self.language not in ("go", "java") or len(self.streams() - other_than) >= 2

    def can_have(self, fault):
        return fault not in ("executor", "heap") or fault in SICKNESSES[self.language]

    @contextlib.contextmanager
    def suffering(self, fault, keep_busy_until):
        """A sickness that lasts outlives the block, so that the worker must also recover from its outage while it is sick."""
        self.suffered[fault] += 1
        match fault:
            case "kill":
                self.kill()
                yield
                self.start()
            case "pause":
                with self._resource.excusing(self.id):
                    self.process.send_signal(signal.SIGSTOP)
                    yield
                    self.process.send_signal(signal.SIGCONT)
            case "partition":
                with self._cut_off(Proxy.silence):
                    yield
            case "blocked" | "throwing":
                words = [fault] if fault == "throwing" else sorted(SICKNESSES[self.language] & {"log", "callback", "loop"})
                for word in words:
                    self.ask(word)
                # Unlike silence, this gives the library something to log long before its deadline.
                with self._cut_off(Proxy.refuse), self._resource.excusing(self.id) if "loop" in words else contextlib.nullcontext():
                    yield
            case "slow":
                self._link.up.rate = self._link.down.rate = 64_000
                yield
                self._link.up.rate = self._link.down.rate = math.inf
            case "stalled up" | "stalled down":
                with (self._link.up if fault == "stalled up" else self._link.down).stalled():
                    yield
            case "breaking":
                with self._link.up.breaking(5000), self._link.down.breaking(100_000):
                    yield
            case "heap":
                with self._resource.excusing(self.id):
                    self.tell(fault)
                    yield
                    self.answer_to(fault)
            case "executor":
                self.tell(fault)
                yield
                self.answer_to(fault)
            case "burst":
                self.tell(fault)
                yield
                # On a busy machine the loss of a server can cost a session, so the burst gets a second try with all servers.
                assert self.answer_to(fault) == [str(BURST)] or self.ask(fault) == [str(BURST)], f"{self.id} does not get all its locks"
            case "exit":
                self.ask(fault)
                yield
                keep_busy_until(f"{self.id} exits", lambda: self.process.poll() is not None)
                assert self.process.returncode == 0, f"{self.id} has ended with {self.process.returncode}"
                self.kill()
                self.start()

    @contextlib.contextmanager
    def _cut_off(self, how):
        for proxy in self._proxies:
            how(proxy)
        yield
        for proxy in self._proxies:
            proxy.heal()


class Fleet:
    def __init__(self, servers, client, resource, workers):
        self._servers = servers
        self._client = client
        self._resource = resource
        self._workers = workers
        self._is_quota_full = False
        self._task_value = b""
        self.left_out = []
        self.rounds = 0
        self.tasks = []

    def keep_busy(self):
        """Keeps enough tasks waiting that every worker gets some."""
        if not self._is_quota_full and self._client.describe_queue("fleet-queue").waiting < 16:
            self._enqueue(16)
        assert not self._resource.violations, self._resource.violations

    def _enqueue(self, count):
        self.tasks += self._client.enqueue_many("fleet-queue", [self._task_value] * count)

    def keep_busy_until(self, what, condition):
        wait_until(what, lambda: condition() or self.keep_busy(), LIMIT, pause=0.1)

    def wait_until_all_work(self, kinds=KINDS, writes=1):
        before = self._resource.writes.copy()

        def idle():
            for worker in self._workers:
                assert worker.process.poll() is None, f"{worker.id} has ended with {worker.process.returncode}"
            return [key for worker in self._workers for kind in kinds
                    if self._resource.writes[key := (worker.language, kind)] < before[key] + writes]

        self.keep_busy_until(lambda: f"work for {idle()}, with {self._client.describe_pool('fleet-pool')}", lambda: not idle())

    def run_cycle(self, end):
        """Stops after the round in which the time `end` has passed."""
        for number in range(len(FAULTS)):
            self._disturb({worker: FAULTS[(index + number) % len(FAULTS)] for index, worker in enumerate(self._workers)})
            if time.monotonic() > end:
                return
        self._fill_the_quota()

    def run_on_bad_links(self, end):
        self._task_value = b"v" * 30_000
        with self._timing_the_lock() as terms:
            while self.rounds < len(LINK_FAULTS) or time.monotonic() < end:
                self.rounds += 1
                until = time.monotonic() + random.choice((TTL / 2, FAULT_SECONDS, 4 * TTL))
                with contextlib.ExitStack() as faults:
                    for number, worker in enumerate(self._workers, self.rounds):
                        faults.enter_context(worker.suffering(LINK_FAULTS[number % len(LINK_FAULTS)], self.keep_busy_until))
                    self.keep_busy_until("the round ends", lambda until=until: time.monotonic() > until)
                self.wait_until_all_work(["lock", "task"])
                # The pool would keep items from workers that are lost this often, for up to ten minutes.
                surely(lambda: self._client.retry_items("fleet-pool"))
                self.wait_until_all_work()
        longest = max(last - first for first, last in terms.values())
        print(f"the longest of {len(terms)} observed terms of the lock lasted {longest:.1f} s")
        assert longest <= 3 * TTL

    @contextlib.contextmanager
    def _timing_the_lock(self):
        """Yields when each owner was first and last seen. A new leader gives all sessions a new TTL, so the count starts over then."""
        terms, is_over, server = {}, threading.Event(), self._servers.servers[0]

        def look():
            while not is_over.wait(0.2):
                with contextlib.suppress(OSError):
                    asked_at = time.monotonic()
                    if owner := call(server, "/v1/lock/describe", name="fleet-lock").get("owner"):
                        key = owner["token"], call(server, "/v3/maintenance/status")["raftTerm"]
                        terms.setdefault(key, [time.monotonic(), 0])[1] = asked_at

        with concurrent.futures.ThreadPoolExecutor(1) as thread:
            looking = thread.submit(look)
            try:
                yield terms
            finally:
                is_over.set()
            looking.result()

    def _disturb(self, faults):
        faults = {worker: fault for worker, fault in faults.items() if worker.can_have(fault) and fault not in self.left_out}
        server_fault = SERVER_FAULTS[self.rounds % len(SERVER_FAULTS)]
        self.rounds += 1
        print(f"round {self.rounds}: servers {server_fault or 'well'}", *(f"{worker.id} {fault}" for worker, fault in faults.items()),
              sep=", ", flush=True)
        if server_fault == "freeze":
            self._enqueue(128)
        broken = {worker: worker.streams() if faults.get(worker) in BREAKING_FAULTS else set() for worker in self._workers}
        # Workers that stand still are resumed first and servers next, because a burst or an exit needs them all to end.
        with contextlib.ExitStack() as late, contextlib.ExitStack() as early:
            early.enter_context(self._servers_suffering(server_fault))
            for worker, fault in faults.items():
                (late if fault in ("burst", "exit", "executor") else early).enter_context(worker.suffering(fault, self.keep_busy_until))
            end = time.monotonic() + FAULT_SECONDS
            if server_fault == "freeze":
                # This process's own client may be at the frozen server, which would draw the round out.
                time.sleep(FAULT_SECONDS)
            self.keep_busy_until("the round ends", lambda: time.monotonic() > end)
        # The pool would set a worker aside after its third lost session, and then give it no item for about as long as LIMIT.
        surely(lambda: self._client.retry_items("fleet-pool"))
        self.wait_until_all_work()
        for worker in self._workers:
            self.keep_busy_until(f"{worker.id} is on gRPC streams", functools.partial(worker.is_on_streams, broken[worker]))
            worker.ask("heal")

    @contextlib.contextmanager
    def _servers_suffering(self, fault):
        leader = self._servers.leader()
        if fault == "kill":
            leader.kill()
            yield
            leader.start()
        elif fault == "freeze":
            follower = random.choice([server for server in self._servers.servers if server is not leader])
            follower.process.send_signal(signal.SIGSTOP)
            try:
                yield
            finally:
                follower.process.send_signal(signal.SIGCONT)
        else:
            yield
        self._servers.wait_healthy()

    def _fill_the_quota(self):
        print("the quota is full", flush=True)
        surely(lambda: self._client.put("fleet-ballast", b"x" * 1_100_000))
        self._set_quota("1MiB")
        self._is_quota_full = True
        for worker in self._workers:
            worker.ask("flood")
        self.wait_until_all_work(["lock"], writes=15)
        for worker in self._workers:
            worker.ask("heal")
        self._set_quota("2GiB")
        self._is_quota_full = False
        surely(lambda: self._client.delete("fleet-ballast"))
        self.wait_until_all_work()

    def _set_quota(self, size):
        surely(lambda: subprocess.run([self._servers.binary, "setting", "quota", size, "--endpoints", self._servers.endpoints,
                                       *self._servers.client_arguments()], stdout=subprocess.DEVNULL, check=True, timeout=LIMIT))

    def _keys_in_order_of_writing(self, prefix):
        answer = subprocess.run(["etcdctl", "--endpoints", self._servers.endpoints, "--command-timeout=60s", "get", "--prefix",
                                 "--keys-only", "-w", "json", *self._servers.client_arguments(), prefix],
                                capture_output=True, text=True, check=True, timeout=LIMIT).stdout
        keys = sorted(json.loads(answer)["kvs"], key=lambda key: key["mod_revision"])
        return [decoded(key["key"]).removeprefix(prefix) for key in keys]

    def check_results(self):
        """Each task has exactly one result, and the cluster has accepted no write of a task or lock from before its latest owner."""
        wait_until("the queue is empty", lambda: not self._client.queue_tasks("fleet-queue", limit=1), LIMIT, 0.2)
        results = [key.split("/") for key in self._keys_in_order_of_writing("fleet-results/")]
        counts = collections.Counter(name for name, _ in results)
        wrong = {name: counts[name] for name in {*self.tasks, *counts} if counts[name] != 1}
        assert not wrong and len(results) == len(self.tasks), f"these tasks have no result, or several: {wrong}"
        stale = [(name, token) for name, token in results if int(token) != self._resource.highest[f"task/{name}"]]
        assert not stale, f"these results are not from the task's last visit: {stale}"
        terms = [int(token) for token in self._keys_in_order_of_writing("fleet-terms/")]
        assert terms == sorted(terms), "a holder of the lock has written after its successor"
        assert not self._resource.violations, self._resource.violations


def command_of(language, options):
    if language == "go":
        go_worker = options.build.resolve() / "fleet_languages_go"
        subprocess.run([current_go.find(ROOT / "clients/go"), "build", "-p", "2", "-o", go_worker, "./internal/fleetworker"],
                       cwd=ROOT / "clients/go", check=True, timeout=900)
        return [go_worker]
    if language == "node":
        package = options.build.resolve() / "fleet_languages_node"
        # It says why it has failed, and its exit code says whether that is a skip.
        built = subprocess.run([sys.executable, "-B", ROOT / "tests/libraries/node/build.py", package], check=False, timeout=900)
        if built.returncode != 0:
            sys.exit(built.returncode)
        return ["node", package / "test/fleet-worker.mjs"]
    return {"c++": [options.native], "python": [sys.executable, ROOT / "tests/libraries/under_faults/languages_worker.py"],
            "java": [ROOT / "clients/java/tests/run.sh", "FleetWorker"]}[language]


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    cluster.add_arguments(parser)
    parser.add_argument("--native", help="the C++ worker")
    parser.add_argument("--build", type=pathlib.Path, required=True, help="a directory for the workers in Go and Node.js")
    parser.add_argument("--without", action="append", choices=list(SICKNESSES), default=[], help="leaves a language out; may be repeated")
    parser.add_argument("--seconds", type=float, default=0, help="adds cycles until this time has passed; the first cycle is always whole")
    parser.add_argument("--without-fault", action="append", choices=FAULTS, default=[], help="may be repeated")
    parser.add_argument("--through", choices=list(balancers.ALL), help="the workers' only endpoint, configured as in the manual")
    parser.add_argument("--bad-links", action="store_true", help="has the links suffer instead of the workers and servers")
    options = parser.parse_args()
    if not options.native and "c++" not in options.without:
        parser.error("give --native, or --without c++")
    if len(SICKNESSES.keys() - options.without) < 2:
        parser.error("an overlap needs two workers, so leave out three languages at most")
    return options


def main():
    options = parse_options()
    check_the_judge()
    if options.through and not balancers.program(options.through):
        print(f"{options.through} is not installed; tools/setup.sh unpacks it")
        return SKIPPED
    try:
        programs = {language: command_of(language, options) for language in SICKNESSES if language not in options.without}
    except current_go.Missing as missing:
        print(missing)
        return SKIPPED
    # The proxies need two descriptors for each connection of a burst.
    _, descriptors_max = system_limits.getrlimit(system_limits.RLIMIT_NOFILE)
    system_limits.setrlimit(system_limits.RLIMIT_NOFILE, (descriptors_max, descriptors_max))
    resource = Resource()
    with contextlib.ExitStack() as stack:
        if options.through:
            servers, balancer = stack.enter_context(balancers.ALL[options.through](options))
        else:
            servers, balancer = stack.enter_context(cluster.make(options, 3)), None
        cacert = servers.tls.path("ca.pem") if servers.tls else None
        client = stack.enter_context(conclave.connect(servers.endpoints, cacert=cacert, ttl=LIMIT, timeout=LIMIT))
        client.create_pool("fleet-pool", shards=12)
        client.create_queue("fleet-queue", attempts=1000, backoff=0.1, backoff_max=1)
        where = stack.enter_context(serving(resource, HOST))
        workers = [Worker(language, command, servers, resource, where, balancer) for language, command in programs.items()]
        for worker in workers:
            stack.callback(worker.kill)
            worker.start()
        fleet = Fleet(servers, client, resource, workers)
        fleet.left_out = options.without_fault
        fleet.wait_until_all_work()
        end = time.monotonic() + options.seconds
        if options.bad_links:
            fleet.run_on_bad_links(end)
        else:
            fleet.run_cycle(float("inf"))
        while time.monotonic() < end:
            random.shuffle(workers)
            fleet.run_cycle(end)
        fleet.check_results()
    for worker in workers:
        print(f"{worker.language}:", ", ".join(f"{resource.writes[worker.language, kind]} {kind} writes" for kind in KINDS), "through",
              ", ".join(f"{fault} {count}" for fault, count in sorted(worker.suffered.items())))
    print(f"{fleet.rounds} rounds, {len(resource.visitors)} visits, {resource.refused} late lines refused, "
          f"{resource.stalls} stalls of the judge, {len(fleet.tasks)} tasks with one result each")
    return 0


if __name__ == "__main__":
    sys.exit(main())
