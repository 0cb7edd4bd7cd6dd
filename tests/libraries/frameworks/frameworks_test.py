"""The Python library in real Django, with PostgreSQL and its pool, and in FastAPI. `make nightly ONLY=frameworks` runs it."""
import datetime
import importlib
import os
import re
import sys
import unittest
from unittest import mock

import django
import psycopg
from django.tasks.exceptions import TaskResultDoesNotExist
from fastapi.testclient import TestClient

import conclave
from harness import HOST, ROOT, SKIPPED, suite
from harness.child import Child
from harness.postgresql import find_programs, postgresql
from harness.wait import wait_until

TASKS = 1000
PLAIN_WORKER = """
import conclave, django
django.setup()
import django_shop
conclave.connect().work("plain", lambda task: django_shop.insert(int(task.value), task.attempt), at_once=4)"""


class Site(suite.Clustered, unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        os.environ["CONCLAVE_ENDPOINTS"] = cls.cluster.endpoints

    def setUp(self):
        self.client = self.enterContext(conclave.connect())

    def wait_until_empty(self, queue):
        wait_until(f"{queue} is empty", lambda: not self.client.queue_tasks(queue, limit=1), 300)


class Django(Site):
    @classmethod
    def setUpClass(cls):
        port = cls.enterClassContext(postgresql())
        cls.sql = cls.enterClassContext(psycopg.connect(host=HOST, port=port, dbname="postgres", user="owner", autocommit=True))
        super().setUpClass()
        os.environ.update(DATABASE_PORT=str(port), DJANGO_SETTINGS_MODULE="django_settings")
        django.setup()
        cls.receipt = importlib.import_module("django_shop").receipt
        cls.answer = importlib.import_module("django_shop").answer
        cls.flaky = importlib.import_module("django_shop").flaky

    def setUp(self):
        super().setUp()
        self.sql.execute("DROP TABLE IF EXISTS receipts; CREATE TABLE receipts (number int, attempt int, at timestamptz DEFAULT now())")

    def worker(self, *arguments):
        child = Child([sys.executable, "-B", *(arguments or ("-m", "django_backend"))], cwd=ROOT / "tests/libraries/frameworks")
        self.addCleanup(child.stop)
        return child

    def rows(self):
        return self.sql.execute("SELECT number, attempt FROM receipts ORDER BY number").fetchall()

    def test_the_backend_does_each_task_once_through_a_deploy(self):
        for number in range(TASKS):
            self.receipt.enqueue(number)
        old = self.worker()
        old.wait_until("a task is done", self.rows)
        self.assertEqual(old.stop(), 0)
        self.worker()
        self.wait_until_empty("shop/default")
        self.assertEqual(self.rows(), [(number, 1) for number in range(TASKS)])

    def test_a_plain_worker_needs_no_hook(self):
        for number in range(TASKS):
            self.client.enqueue("plain", str(number))
        self.worker("-c", PLAIN_WORKER)
        self.wait_until_empty("plain")
        self.assertEqual(self.rows(), [(number, 1) for number in range(TASKS)])

    def test_broken_connections_do_not_empty_the_pool(self):
        for number in range(12):
            self.receipt.enqueue(number, breaks_connection=True)
        self.worker()
        self.wait_until_empty("shop/default")
        self.assertEqual(self.rows(), [(number, 2) for number in range(12)])

    def test_a_task_waits_beyond_the_longest_delay(self):
        due = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=5)
        with mock.patch("django_backend.delay_until", return_value=0):
            self.receipt.using(run_after=due).enqueue(0)
        self.worker()
        self.wait_until_empty("shop/default")
        self.assertEqual(self.sql.execute("SELECT attempt, at >= %s FROM receipts", [due]).fetchall(), [(1, True)])

    def test_any_queue_means_the_default_one_and_a_receiver_gets_the_return_value(self):
        self.receipt.enqueue(7)
        with mock.patch.dict(os.environ, ANY_QUEUE="1"):
            self.assertIn("serves only 'default'", self.worker().wait_for("returned 7"))

    def test_a_result_is_ready_and_then_successful(self):
        result = self.answer.enqueue("plain")
        padded = self.answer.enqueue("plain", padding="x" * 60_000)
        for each in result, padded:
            found = self.answer.get_result(each.id)
            self.assertEqual((found.status, found.args, found.kwargs, found.attempts), ("READY", ["plain"], each.kwargs, 0))
        self.worker()
        self.wait_until_empty("shop/default")
        result.refresh()
        self.assertEqual((result.status, result.return_value, result.attempts), ("SUCCESSFUL", {"total": 3}, 1))
        self.assertTrue(result.enqueued_at <= result.started_at <= result.finished_at)
        self.assertEqual(self.answer.get_result(result.id).args, ["plain"])
        self.assertEqual(self.answer.get_result(padded.id).return_value, {"total": 3})
        for unknown in "0" * 32, "", "no/name":
            self.assertRaises(TaskResultDoesNotExist, self.answer.get_result, unknown)

    def test_a_failed_result_has_its_error(self):
        results = [self.answer.enqueue("error", padding=padding) for padding in ("", "x" * 60_000)]
        self.worker()
        self.wait_until_empty("shop/default")
        for result in results:
            result.refresh()
            self.assertEqual((result.status, result.errors[0].exception_class), ("FAILED", LookupError))
            self.assertIn("in answer", result.errors[0].traceback)

    def test_a_return_value_that_cannot_be_kept_fails_no_task(self):
        large, no_json = self.answer.enqueue("large"), self.answer.enqueue("no JSON")
        self.worker()
        self.wait_until_empty("shop/default")
        large.refresh()
        self.assertEqual((large.status, large.attempts), ("SUCCESSFUL", 1))
        self.assertRaisesRegex(ValueError, "too large to keep", lambda: large.return_value)
        no_json.refresh()
        self.assertEqual((no_json.status, no_json.attempts, no_json.errors[-1].exception_class), ("FAILED", 1, TypeError))

    def test_a_retried_task_has_its_attempts_and_times_and_finishes_once(self):
        saved, lost = self.flaky.enqueue(1, waits_for="go on"), self.flaky.enqueue(2)
        worker = self.worker()
        wait_until("the second attempt runs", lambda: saved.refresh() or (saved.status, saved.attempts) == ("RUNNING", 2))
        self.assertTrue(saved.enqueued_at < saved.started_at < saved.last_attempted_at and saved.finished_at is None)
        first = saved.started_at
        self.client.put("go on", "")
        self.wait_until_empty("shop/default")
        self.assertEqual(worker.stop(), 0)
        for result, status in (saved, "SUCCESSFUL"), (lost, "FAILED"):
            result.refresh()
            for each in result, self.flaky.get_result(result.id):
                self.assertEqual((each.status, each.attempts, each.errors[-1].exception_class), (status, 2, LookupError))
                self.assertTrue(each.enqueued_at < each.started_at < each.last_attempted_at < each.finished_at)
                self.assertTrue(each.errors[-1].traceback.startswith("KeyError"), each.errors)
            self.assertEqual([line.strip() for line in worker.lines if line.startswith(f"finished {result.id}")],
                             [f"finished {result.id} {status} 2"])
        self.assertEqual(saved.started_at, first)

    def test_refresh_has_a_status_for_a_cancelled_task_and_in_an_outage(self):
        result = self.answer.enqueue("plain")
        outage = conclave.NotApplied("NO_SERVER", "as told")
        with mock.patch.object(conclave.Client, "describe_task", side_effect=outage), self.assertLogs():
            result.refresh()
        self.assertEqual(result.status, "READY")
        self.client.cancel_task("shop/default", result.id)
        result.refresh()
        self.assertEqual((result.status, result.errors[0].exception_class), ("FAILED", TaskResultDoesNotExist))

    def test_only_tasks_are_run(self):
        self.client.enqueue("shop/default", {"path": "django_shop.insert", "args": [0, 0], "kwargs": {}, "due": 0}, name="function")
        self.worker()
        self.wait_until_empty("shop/default")
        self.assertIn("is not a task", self.client.describe_task("shop/default", "function").error)
        self.assertEqual(self.rows(), [])


class FastApi(Site):
    def test_the_lifespan_of_the_recipe_runs_twice(self):
        names = {}
        exec(re.search(r"<!-- file: api.py -->\n```python\n(.*?)```", (ROOT / "docs/start/recipes.md").read_text(), re.S)[1], names)
        for month in ("march", "april"):
            with TestClient(names["app"]) as web:
                self.assertEqual(web.get("/health").status_code, 200)
                wait_until("it is ready", lambda: web.get("/ready").status_code == 200)
                self.assertEqual(web.post(f"/exports/{month}").status_code, 202)
                self.wait_until_empty("exports")
                self.assertTrue(self.client.get(f"exported/{month}"))
            self.assertEqual(web.get("/health").status_code, 503)
            self.assertEqual(self.client.describe_queue("exports").workers, 0)


if __name__ == "__main__":
    if not find_programs():
        print("PostgreSQL is missing")
        sys.exit(SKIPPED)
    suite.main()
