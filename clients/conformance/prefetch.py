"""Workers that fetch short tasks ahead."""
import itertools

from scenario import wait_until
from streams import ForSomeLanguages

from harness.calls import encoded, metrics


class Prefetch(ForSomeLanguages):
    LANGUAGES = ("Go", "Java", "Python threads", "Python asyncio", "Node")

    def setUp(self):
        super().setUp()
        self.numbers = itertools.count()

    def operations(self, kind):
        return sum(count for name, count in metrics(self.cluster.servers[0]).items()
                   if name.startswith("conclave_session_operations_total") and f'"{kind}"' in name)

    def add(self, value, count):
        keys = {f"{self.name}/{next(self.numbers):06}" for _ in range(count)}
        self.ask("/v3/kv/txn", success=[{"request_put": {"key": encoded(key), "value": encoded(value)}} for key in keys])
        return keys

    def count(self, state):
        return sum(task.get("state", "WAITING") == state for task in self.tasks(self.name).values())

    def keep_busy_until(self, what, condition):
        def is_reached():
            if self.count("WAITING") < 100:
                self.add("done", 100)
            return condition()

        wait_until(what, is_reached, pause=0.05)

    def worker(self, **settings):
        self.ask("queue/create", name=self.name, settings=settings | {"open": True})
        driver = self.driver()
        driver.do("work", at_once=2)
        return driver

    def test_tasks_that_wait_behind_long_ones_go_back_without_an_attempt(self):
        driver = self.worker(attempts=1)

        def has_given_back():
            self.keep_busy_until("it has more tasks than handlers", lambda: self.count("RUNNING") > 2)
            long_ones = self.add("hold", 12)
            # Tasks that arrive together begin in any order, so a short one may be left waiting too.
            wait_until(lambda: f"only two long ones are running: {self.tasks(self.name)}",
                       lambda: len(driver.holding() & long_ones) == 2 and self.count("RUNNING") == 2)
            wait_until("all are done", lambda: driver.unlock() or not self.tasks(self.name))
            return self.operations("give_back")

        # On a busy machine, the worker may have slowed down and stopped fetching ahead before the long tasks came.
        wait_until("a task was given back", has_given_back)
        begun = sorted((task["name"], task["attempt"]) for task in driver.events("granted"))
        self.assertEqual(begun, [(f"{self.name}/{number:06}", 1) for number in range(next(self.numbers))])

    def test_no_task_of_a_queue_with_a_limit_is_fetched_ahead(self):
        for limit in "running_max", "running_per_key_max", "starts_per_second":
            self.name, looks, consumes = limit, self.started("Queues", "Describe"), self.operations("consume")
            driver = self.worker(**{limit: 1000})
            self.keep_busy_until("it has wanted to fetch ahead twice", lambda looks=looks: self.started("Queues", "Describe") >= looks + 2)
            self.assertEqual(self.operations("consume"), consumes + 1)
            self.finish(driver)
