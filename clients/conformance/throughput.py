"""What makes tasks fast must not harm them: merged completions, assignment with the enqueue, and the move to the leader."""
import collections
import itertools
import time

from scenario import wait_until
from streams import ForSomeLanguages

from harness import suite
from harness.calls import call, encoded, metrics
from harness.proxy import Proxy, as_it_comes

# Each task's name begins with this, by which a proxy knows the requests about tasks.
TASK = "task-"
MERGING_LEVEL = 13
# A session tries to move at most once in this many seconds: move_interval_min in tools/reasons.toml.
MOVE_INTERVAL = 10


class DistantProxy(Proxy):
    """Delays the responses, so that completions gather however slow the driver is."""

    def __init__(self, server):
        self.losses_left = 0
        self._tasks_at_least = 0
        super().__init__([server], pieces=self._delay)

    def lose_answers(self, count, tasks_at_least):
        """Cuts the connection instead of answering, for the next requests that name so many tasks."""
        self.losses_left, self._tasks_at_least = count, tasks_at_least

    def _delay(self, source, is_request):
        for data in as_it_comes(source, is_request):
            if not is_request:
                time.sleep(0.015)
            elif self.losses_left and data.count(TASK.encode()) >= self._tasks_at_least:
                self.losses_left -= 1
                self.loses_response_to = TASK.encode()
            yield data


class Throughput(ForSomeLanguages):
    LANGUAGES = ("Go", "Java", "Python threads", "Python asyncio", "Node")

    def setUp(self):
        super().setUp()
        self.name = "queue"
        self.numbers = itertools.count()
        self.runs_due = collections.Counter()

    def wait_for_features(self):
        for server in self.cluster.servers:
            wait_until("all features are on", lambda server=server: metrics(server)["conclave_feature_level"] >= MERGING_LEVEL)
        self.open_queue("queue")

    def entries(self, server):
        return metrics(server)["conclave_entries_applied_total"]

    def next_task(self):
        task = f"{TASK}{next(self.numbers):05}"
        self.runs_due[task] += 1
        return task

    def add(self, value, count):
        tasks = [self.next_task() for _ in range(count)]
        for start in range(0, count, 100):
            puts = [{"key": encoded(f"queue/{task}"), "value": encoded(value)} for task in tasks[start:start + 100]]
            self.ask("/v3/kv/txn", success=[{"request_put": put} for put in puts])
        return tasks

    def worker(self, endpoints, at_once=50):
        driver = self.driver(endpoints=endpoints)
        driver.do("work", at_once=at_once)
        return driver

    def check_runs(self, worker):
        wait_until("all tasks are done", lambda: not self.tasks("queue"), pause=0.05)
        worker.drain()
        worker.expect("returned")
        runs = [run for run in worker.events("granted") if run["name"].startswith("queue/")]
        self.assertEqual(collections.Counter(run["name"].removeprefix("queue/") for run in runs), self.runs_due)
        self.assertEqual(({run["attempt"] for run in runs}, worker.events("failed")), ({1}, []))

    def replace_leader(self, leader, proxy):
        leader.kill()
        successor = self.cluster.leader()
        proxy.lead_to([successor])
        return successor

    def test_completions_share_entries_through_lost_answers_and_a_killed_leader(self):
        self.own_cluster(3)
        leader = self.cluster.leader()
        proxy = self.enterContext(DistantProxy(leader))
        proxy.lose_answers(3, tasks_at_least=3)
        self.add("done", 600)
        entries = self.entries(leader)
        worker = self.worker(proxy.endpoint)
        worker.expect("granted", 300)
        successor = self.replace_leader(leader, proxy)
        self.check_runs(worker)
        self.assertEqual(proxy.losses_left, 0)
        self.assertLess(self.entries(successor) - entries, 600 / 2)

    def test_completions_share_entries_under_a_full_quota(self):
        server = self.cluster.servers[0]
        self.add("done", 300)
        self.put("ballast", "x" * 1_100_000)
        self.conclave("setting", "quota", "1MiB", "--endpoints", self.cluster.endpoints)
        entries = self.entries(server)
        self.check_runs(self.worker(self.enterContext(DistantProxy(server)).endpoint))
        self.assertLess(self.entries(server) - entries, 300 / 2)

    def test_tasks_that_were_cancelled_or_overwritten_do_not_harm_their_neighbours(self):
        server = self.cluster.servers[0]
        proxy = self.enterContext(DistantProxy(server))
        tasks = self.add("hold", 30)
        worker = self.worker(proxy.endpoint)
        worker.expect("granted", 30)
        # The worker completes all of them before it hears of the changes.
        proxy.is_flowing.clear()
        worker.unlock()
        worker.expect("ended", 30)
        for cancelled, overwritten in zip(tasks[0::5], tasks[1::5], strict=True):
            self.ask("queue/cancel", queue="queue", task=cancelled)
            self.put(f"queue/{overwritten}", "done")
            self.runs_due[overwritten] += 1
        entries = self.entries(server)
        proxy.lose_answers(1, tasks_at_least=3)
        proxy.is_flowing.set()
        self.check_runs(worker)
        self.assertEqual(proxy.losses_left, 0)
        self.assertLess(self.entries(server) - entries, len(tasks))

    def test_tasks_that_are_assigned_as_they_are_enqueued_run_once(self):
        self.own_cluster(3)
        leader = self.cluster.leader()
        proxy = self.enterContext(DistantProxy(leader))
        worker, producer = self.worker(self.cluster.endpoints), self.driver(endpoints=proxy.endpoint)

        def takes_one_entry():
            task, entries = self.next_task(), self.entries(leader)
            producer.answer_to("enqueue", task=task, value="hold")
            worker.expect("granted", name=f"queue/{task}")
            taken = self.entries(leader) - entries
            wait_until("the task is done", lambda: worker.unlock() or not self.tasks("queue"))
            return taken == 1

        def enqueue_some():
            # "commit" needs the task's guard, which holds only if the task's revision is below its token.
            for value in ("done", "commit") * 5:
                producer.do("enqueue", task=self.next_task(), value=value)

        wait_until("a task is assigned in the entry that enqueues it", takes_one_entry, limit=20)
        proxy.lose_answers(2, tasks_at_least=1)
        enqueue_some()
        producer.expect("enqueued", len(self.runs_due))
        wait_until("the worker is idle", lambda: not self.tasks("queue"))
        self.assertEqual(proxy.losses_left, 0)
        for _ in range(10):
            producer.do("enqueue", task=self.next_task(), value="done")
        wait_until("the first of them has begun", lambda: len(worker.events("granted")) > len(self.runs_due) - 10)
        self.replace_leader(leader, proxy)
        producer.expect("enqueued", len(self.runs_due))
        self.check_runs(worker)

    def sessions_at(self, server):
        return {each["session"] for each in call(server, "/v1/session/list").get("sessions", ())
                if call(server, "/v1/session/describe", session=each["session"]).get("address")}

    def log_lines(self):
        return [line for driver in self.drivers for line in driver.lines if not line.startswith("{") and "DEBUG" not in line]

    def keep_busy_until(self, what, condition, drivers):
        def locks_taken(driver):
            return sum(hold["name"].startswith("busy-") for hold in driver.events("ended"))

        locks_due = {driver: locks_taken(driver) for driver in drivers}

        def is_reached():
            self.add("done", 10)
            for number, driver in enumerate(drivers):
                for name in range(10):
                    driver.lock(name=f"busy-{number}-{name}", times=20)
                locks_due[driver] += 200
            for driver in drivers:
                wait_until("the locks were taken", lambda driver=driver: locks_taken(driver) >= locks_due[driver])
            return condition()

        wait_until(what, is_reached)

    def test_only_a_busy_session_that_was_given_the_leader_moves_there(self):
        self.own_cluster(3)
        leader = self.cluster.leader()
        home, other = (server for server in self.cluster.servers if server is not leader)
        # All sessions begin at a follower, because the way to the leader is closed at first.
        way = self.enterContext(Proxy([leader]))
        way.refuse()
        held = self.add("hold", 1)[0]
        mover = self.driver(endpoints=f"{home.endpoint},{way.endpoint}")
        mover.lock(name="mover")
        mover.expect("granted")
        moving = self.sessions_at(home)
        # The worker has a session of its own, with too few operations to be sure that it counts as busy.
        mover.do("work", at_once=10)
        mover.expect("granted", 2)
        may_move = self.sessions_at(home)
        quiet, stranger = (self.driver(endpoints=f"{home.endpoint},{second.endpoint}") for second in (way, other))
        for name, driver in ("quiet", quiet), ("stranger", stranger):
            driver.lock(name=name)
            driver.expect("granted")
        places = [self.sessions_at(server) - may_move for server in (home, other)]
        if suite.OPTIONS.only_http1:
            wait_until("the fall-backs are logged", lambda: all(driver.fallbacks() for driver in self.drivers))
        logged = self.log_lines()
        way.heal()

        wait_until("the leader takes sessions", lambda: call(leader, "/v1/endpoint/identify").get("takes_busy_sessions"))
        self.keep_busy_until("the busy session is at the leader", lambda: self.sessions_at(leader) >= moving, [stranger, mover])
        moved_at = time.monotonic()
        self.assertEqual([self.sessions_at(server) - may_move for server in (home, other)], places)

        successor_id = call(home, "/v3/maintenance/status")["header"]["member_id"]
        call(leader, "/v3/maintenance/transfer-leadership", targetID=successor_id)
        time.sleep(moved_at + MOVE_INTERVAL - time.monotonic())
        self.assertLessEqual(moving, self.sessions_at(leader))
        self.keep_busy_until("it has followed the leadership", lambda: self.sessions_at(home) >= moving, [mover])

        self.assertLessEqual({"mover", f"queue/{held}"}, mover.holding())
        self.assertEqual(self.log_lines(), logged)
        for driver in self.drivers:
            driver.unlock()
        self.check_runs(mover)
        self.assertEqual({hold["reason"] for driver in self.drivers for hold in driver.events("ended")}, {""})
