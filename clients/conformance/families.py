"""Jobs that wait for other jobs, jobs for a final failure, and the limits of single jobs. README.md describes the driver's jobs."""
import base64
import json

from scenario import Scenario, language, wait_until

from harness.calls import encoded
from harness.proxy import Proxy

DAY_MS = 86_400_000


def total_of(numbers, errors=()):
    """Returns what the job `total` must answer if these children are done, in this order."""
    return {"count": len(numbers), "sum": sum(place * n * n for place, n in enumerate(numbers, 1)), "errors": list(errors)}


class FamilyScenario(Scenario):
    CLIENTS_PER_DRIVER = 2  # a service may have its own

    def work(self, driver, **fields):
        driver.do("work_family", **fields)
        return driver

    def stop(self, worker):
        worker.drain()
        worker.expect("returned")

    def call(self, driver, command, **fields):
        answer = driver.answer_to(command, **fields)
        self.assertEqual(answer.get("result"), "ENQUEUED", answer)

    def show(self, job, task):
        return self.ask("queue/task", queue=f"{self.name}/{job}", task=task)

    def ended(self, job, task):
        def end():
            outcome = self.ask("queue/outcome", queue=f"{self.name}/{job}", task=task, wait_ms=1000)
            return outcome if outcome.get("state") in ("DONE", "DEAD") else None

        # Only a worker declares that the queue keeps results.
        wait_until("the queue keeps results", lambda: self.settings(job).get("keep_result_ms"))
        return wait_until(f"{job}/{task} has ended", end)

    def settings(self, job):
        return self.queues().get(job, {}).get("settings", {})

    def queues(self):
        prefix = f"{self.name}/"
        queues = self.ask("queue/list").get("queues", ())
        return {each["name"].removeprefix(prefix): each for each in queues if each["name"].startswith(prefix)}

    def result(self, job, task):
        outcome = self.ended(job, task)
        self.assertEqual(outcome["state"], "DONE", outcome)
        return json.loads(base64.b64decode(outcome["result"]))

    def value(self, key):
        found = self.ask("/v3/kv/range", key=encoded(key)).get("kvs")
        return found and base64.b64decode(found[0].get("value", "")).decode()


class Families(FamilyScenario):
    @classmethod
    def leave_out_unless_it_applies(cls):
        if language() == "C++":
            for name in [name for name in vars(cls) if name.startswith("test_")]:
                delattr(cls, name)

    def setUp(self):
        super().setUp()
        self.wait_for_features()

    def test_a_parent_reads_each_result_once_and_in_order(self):
        """The family is enqueued in parts and read in pages, and no worker has declared its queues yet."""
        driver, numbers = self.driver(), list(range(1, 2_301))
        self.call(driver, "call_family", task="large", numbers=numbers)
        self.call(driver, "call_family", task="small", numbers=[7])
        self.call(driver, "call_family", task="empty", numbers=[])
        parent = self.show("total", "large")
        self.assertEqual((parent["blocked"], int(parent["awaited"][0]["unfinished"])), (True, len(numbers)))
        self.work(driver)
        for task, children in ("large", numbers), ("small", [7]), ("empty", []):
            self.assertEqual(self.result("total", task), total_of(children))
        self.stop(driver)

    def test_a_dead_child_kills_its_parent_which_is_reported_and_repaired(self):
        driver = self.work(self.driver())
        wait_until("the parent has a job for its failure", lambda: self.settings("total").get("on_dead"))
        self.call(driver, "call_family", task="import", numbers=[1, -2, 3])
        parent = self.ended("total", "import")
        (child,) = self.tasks(f"{self.name}/square.dead")
        self.assertEqual(parent["state"], "DEAD")
        self.assertIn(child, parent["error"])
        self.assertIn(child, wait_until("it is reported", lambda: self.value(f"{self.name}.reports/import")))
        self.put(f"{self.name}.repaired")
        for job in "square", "total":
            self.ask("queue/retry", queue=f"{self.name}/{job}")
        self.assertEqual(self.result("total", "import"), total_of([1, 2, 3]))
        self.stop(driver)

    def test_a_parent_that_runs_after_failures_learns_of_each(self):
        driver = self.driver()
        self.insist("queue/create", name=f"{self.name}/square", settings={"keep_result_ms": 3_600_000, "open": True})
        self.call(driver, "call_family", task="tolerant", numbers=[1, -2, 3, 4, 5], after_failures=True)
        children = sorted(self.tasks(f"{self.name}/square"))
        self.ask("queue/cancel", queue=f"{self.name}/square", task=children[2])
        self.ask("/v3/kv/deleterange", key=encoded(f"{self.name}/square/{children[3]}"))
        self.work(driver)
        self.assertEqual(self.result("total", "tolerant"), total_of([1, 5], ["TASK_DEAD", "NO_TASK", "NO_TASK"]))
        self.stop(driver)

    def test_a_family_is_enqueued_once_through_lost_answers(self):
        proxy = self.enterContext(Proxy(self.cluster.servers))
        driver, numbers = self.driver(endpoints=proxy.endpoint), list(range(1, 1_001))
        driver.do("call_family", task="cut", numbers=numbers)
        wait_until("it has begun", self.queues)
        proxy.cut()
        driver.expect("enqueued")
        worker = self.work(self.driver())
        self.assertEqual(self.result("total", "cut"), total_of(numbers))
        self.stop(worker)

    def test_a_bulk_enqueue_has_no_parent(self):
        driver = self.driver()
        self.call(driver, "call_family", numbers=list(range(300)))
        self.assertEqual({job: int(queue["waiting"]) for job, queue in self.queues().items()}, {"square": 300})

    def test_a_slow_job_with_its_own_limit_blocks_no_other(self):
        driver = self.work(self.driver())
        for task in "first", "second":
            self.call(driver, "call_job", job="slow", task=task)
        wait_until("one runs", lambda: self.show("slow", "first").get("state") == "RUNNING")
        self.call(driver, "call_job", job="ping", task="quick")
        self.assertEqual(self.result("ping", "quick"), "pong")
        self.assertEqual(self.show("slow", "second").get("state", "WAITING"), "WAITING")
        self.put(f"{self.name}.go")
        self.assertEqual(self.ended("slow", "second")["state"], "DONE")
        self.stop(driver)

    def test_a_worker_runs_only_the_jobs_that_it_has_chosen(self):
        driver = self.work(self.driver(), only=["square"])
        self.call(driver, "call_family", task="waits", numbers=[1, 2])
        wait_until("its children are done", lambda: not self.show("total", "waits").get("blocked"))
        self.assertNotIn("workers", self.ask("queue/describe", name=f"{self.name}/total"))
        self.stop(driver)

    def test_a_wait_that_its_own_service_can_never_end_fails(self):
        driver = self.work(self.driver())
        self.call(driver, "call_job", job="waiter", task="stuck")
        outcome = self.ended("waiter", "stuck")
        self.assertEqual(outcome["state"], "DEAD")
        self.assertIn("RESULT_WAIT_DEADLOCK", outcome["error"])
        self.stop(driver)

    def test_a_wait_that_another_worker_ends_succeeds(self):
        driver, other = self.work(self.driver()), self.work(self.driver(), only=["ping"])
        self.call(driver, "call_job", job="waiter", task="helped")
        self.assertEqual(self.result("waiter", "helped"), "pong")
        self.stop(driver)
        self.stop(other)

    def test_a_wait_outlasts_another_worker_that_is_only_busy(self):
        self.insist("queue/create", name=f"{self.name}/ping", settings={"keep_result_ms": 3_600_000})
        other = self.driver()
        other.do("work", name=f"{self.name}/ping", at_once=1)
        self.call(other, "enqueue", name=f"{self.name}/ping", task="long", value="hold")
        other.expect("granted")
        driver = self.work(self.driver())
        self.call(driver, "call_job", job="waiter", task="patient")
        wait_until("it has waited for 18 s", lambda: int(self.show("waiter", "patient").get("for_ms", 0)) > 18_000)
        other.drain()
        wait_until("it waits for a replacement", lambda: int(self.show("waiter", "patient").get("for_ms", 0)) > 21_000)
        self.ask("queue/cancel", queue=f"{self.name}/waiter", task="patient")
        other.unlock()
        other.expect("returned")
        self.stop(driver)

    def test_a_delay_has_up_to_400_days(self):
        driver = self.driver()
        self.call(driver, "call_job", job="ping", task="far", delay_ms=400 * DAY_MS)
        self.assertGreater(int(self.show("ping", "far")["due_in_ms"]), 399 * DAY_MS)
        self.assertEqual(driver.answer_to("call_job", job="ping", task="farther", delay_ms=401 * DAY_MS)["event"], "failed")
