#!/usr/bin/env python3
"""Takes three copies of a service through a start in an outage, an operator's tuning, a rolling deploy, a failing database and a rollback.

    deploy_test.py --conclave BINARY -- COMMAND...

The command is the service, in any language, with no error handling and no signal handler of its own. SIGTERM must reach it, and it
must then exit with 0, or as a JVM does with 143. It logs to its standard output or error. Its environment has:

    CONCLAVE_ENDPOINTS
    COPY        a word that names this process
    CRON        the expression of its cron line
    EDITED      a number that differs between the releases: the running_max of shop/receipts, and the delay of shop/carts in ms
    DATABASE    a file. To *write* is to open it for appending, add the line "COPY WORDS\\n" in one call, and close it. That fails
                while the file's directory is gone, and the function then fails with that error.

The outage lasts until each copy has logged that it cannot declare its pool, so a timeout of 2 s shortens the test.
The service registers these, and names no other settings than EDITED's:

    the queue shop/receipts     4 at once, 50 attempts. Writes "begin NAME ATTEMPT", sleeps for 300 ms, and writes "end NAME ATTEMPT".
                                NAME is the task's, and the first attempt is 1.
    the queue shop/emails       The same function, with the default options.
    the pool shop/carts         6 shards, a rejoin of 1 s. Writes "item NAME TOKEN" every 100 ms until it is told to stop.
    the cron line shop/report   The expression is CRON. Writes "report".
    the election shop/sweeper   Writes "lead TOKEN" every 100 ms until it is told to stop.
"""
import collections
import contextlib
import functools
import itertools
import os
import signal
import time

import conclave
from harness import cluster, suite, wait
from harness.calls import call
from harness.child import Child

QUEUES = ("shop/receipts", "shop/emails")
OLD_LINE, NEW_LINE = "0 3 1 1 *", "@every 1s"
EDITED = {OLD_LINE: 125, NEW_LINE: 250}

wait_until = functools.partial(wait.wait_until, limit=90, pause=0.05)


class Shop:
    def __init__(self, servers, command, stack):
        self.server, self.command, self.stack = servers.servers[0], command, stack
        self.database = servers.directory / "database/rows"
        self.database.parent.mkdir()
        self.database.touch()
        self.client = stack.enter_context(conclave.connect(servers.endpoints))
        self.copies = {}
        self.tasks = []

    def start(self, name, line):
        variables = {"CONCLAVE_ENDPOINTS": self.server.endpoint, "COPY": name, "CRON": line, "DATABASE": str(self.database),
                     "EDITED": str(EDITED[line])}
        self.copies[name] = self.stack.enter_context(Child(self.command, env=os.environ | variables))

    def stop(self, name):
        code = self.copies[name].stop()
        assert code in (0, 143), f"{name} ended with {code}"

    def stop_through_a_wrapper(self, name):
        """The signal comes twice, as under `timeout`. The second one may find the service over, and its handlers gone."""
        self.copies[name].signal(signal.SIGTERM)
        time.sleep(0.02)
        code = self.copies[name].stop()
        assert code in (0, 143, -signal.SIGTERM), f"{name} ended with {code}"

    def rows(self, kind):
        """Returns the copy and the further words of each row."""
        lines = self.database.read_text().split("\n")[:-1]
        return [(copy, *words) for copy, found, *words in map(str.split, lines) if found == kind]

    def enqueue(self):
        for queue, count in zip(QUEUES, (12, 3), strict=True):
            self.tasks += self.client.enqueue_many(queue, [""] * count)

    def is_working(self, name):
        """Keeps the queues filled, and returns whether the copy is in the middle of a task."""
        if not self.client.describe_queue(QUEUES[0]).waiting:
            self.enqueue()
        return any(row[0] == name for row in set(self.rows("begin")) - set(self.rows("end")))

    def wait_for_workers(self, count):
        def have_come():
            queues = {queue.name: queue.workers for queue in self.client.list_queues()}
            return all(queues.get(queue) == count for queue in QUEUES)

        wait_until(f"{count} copies work on the queues", have_come)

    def wait_for_settings(self, line):
        """Waits for the edited settings of a release, beside which the operator's tuning must have stayed."""
        def read():
            queue, pool = self.client.describe_queue(QUEUES[0]).settings, self.client.describe_pool("shop/carts")
            assert (queue["attempts"], queue["backoff"], pool.rejoin) == (60, 0.1, 2), (queue, pool)
            return queue["running_max"], pool.delay * 1000

        wait_until(f"the edited settings are {EDITED[line]}", lambda: read() == (EDITED[line], EDITED[line]))

    def wait_until_all_is_well(self):
        leads, items = len(self.rows("lead")), len(self.rows("item"))
        self.wait_for_workers(3)
        wait_until("somebody leads", lambda: self.rows("lead")[leads:])
        wait_until("all shards are served", lambda: len({row[1] for row in self.rows("item")[items:]}) == 6)
        wait_until("the queues are empty", lambda: not any(map(self.client.queue_tasks, QUEUES)))
        assert {row[1] for row in self.rows("end")} == set(self.tasks), "a task was not done"


def start_in_an_outage(shop):
    shop.server.stop()
    for number in range(3):
        shop.start(f"old{number}", OLD_LINE)
    # The outage must outlast a call's timeout, or the call's own retries would be enough.
    for copy in shop.copies.values():
        output = copy.wait_for("shop/carts", 2)  # The line of its start names the pool too.
        assert "the service starts" in output and "the service is ready" not in output
    shop.server.start()
    shop.wait_until_all_is_well()
    assert shop.client.describe_queue(QUEUES[0]).settings["attempts"] == 50
    wait_until("the schedule is declared", lambda: [each.expression for each in shop.client.list_schedules()] == [OLD_LINE])


def tune(shop):
    """Changes settings that the service names, and others."""
    shop.client.update_queue(QUEUES[0], attempts=60, backoff=0.1, backoff_max=0.5)
    shop.client.update_queue(QUEUES[1], attempts=60, backoff=0.1, backoff_max=0.5)
    shop.client.update_pool("shop/carts", rejoin=2)
    call(shop.server, "/v1/schedule/update", name="shop/report", settings={"paused": True, "late_max_ms": 60000})


def deploy(shop):
    for number in range(3):
        shop.start(f"new{number}", NEW_LINE)
        shop.wait_for_workers(4)
        wait_until("the old copy is in a task", functools.partial(shop.is_working, f"old{number}"))
        shop.stop_through_a_wrapper(f"old{number}")
    shop.wait_until_all_is_well()
    for kind in ("begin", "end"):
        attempts = collections.Counter(row[1:] for row in shop.rows(kind))
        extra = attempts - collections.Counter((task, "1") for task in shop.tasks)
        assert not extra, f"tasks were charged or repeated: {extra}"

    wait_until("the edited line takes effect", lambda: shop.client.describe_schedule("shop/report").expression == NEW_LINE)
    schedule = shop.client.describe_schedule("shop/report")
    assert (schedule.paused, schedule.late_max) == (True, 60), schedule
    shop.wait_for_settings(NEW_LINE)
    shop.copies["new0"].wait_for("keeps settings that differ", 2)
    shop.client.resume_schedule("shop/report")
    wait_until("the report runs", lambda: shop.rows("report"))


def restart_an_old_copy_last(shop):
    shop.start("late", OLD_LINE)
    shop.copies["late"].wait_for("the service is ready")
    shop.wait_for_settings(OLD_LINE)
    shop.stop("late")
    shop.copies["late"].wait_for("the service drains")
    shop.wait_for_settings(NEW_LINE)


def fail_the_database(shop):
    copies = [shop.copies[f"new{number}"] for number in range(3)]
    mentions = [copy.output().count("shop/sweeper") for copy in copies]
    away = shop.database.parent.rename(shop.database.parent.with_name("away"))
    shop.enqueue()
    for copy, earlier in zip(copies, mentions, strict=True):
        copy.wait_for("shop/sweeper", earlier + 1)  # It has led, failed and logged that.
    away.rename(shop.database.parent)
    shop.wait_until_all_is_well()


def roll_back(shop):
    shop.start("back", OLD_LINE)
    shop.copies["back"].wait_for("the service is ready")
    for number in range(3):
        shop.stop(f"new{number}")
    shop.wait_for_settings(OLD_LINE)


def stop_all(shop):
    shop.stop("back")
    assert shop.client.leader("shop/sweeper") is None
    tokens = collections.defaultdict(list)
    for _, *name, token in shop.rows("lead") + shop.rows("item"):
        tokens[tuple(name)].append(int(token))
    for name, seen in tokens.items():
        assert all(a <= b for a, b in itertools.pairwise(seen)), f"two copies worked on {name or 'the election'} at once"


def main():
    parser = suite.parser()
    parser.add_argument("command", nargs="+")
    options = parser.parse_args()
    with cluster.make(options, 1) as servers, contextlib.ExitStack() as stack:
        shop = Shop(servers, options.command, stack)
        try:
            for step in (start_in_an_outage, tune, deploy, restart_an_old_copy_last, fail_the_database, roll_back, stop_all):
                print(step.__name__, flush=True)
                step(shop)
        except BaseException:
            for name, copy in shop.copies.items():
                print(f"---- {name}\n{copy.output()[-3000:]}")
            raise
        print(f"passed, with {len(shop.tasks)} tasks")


if __name__ == "__main__":
    main()
