"""A library keeps its promise although the application around it is unwell."""
import contextlib
import time

from scenario import SHORT_TTL, Scenario, language, wait_until

from harness.proxy import Proxy

# The languages that can have each sickness. README.md has the same table.
CAN_HAVE = {
    "log": {"Python threads", "Python asyncio", "Go", "Java"},
    "callback": {"C++", "Python threads", "Python asyncio", "Go", "Java"},
    "throwing": {"C++", "Python threads", "Python asyncio", "Go", "Java", "Node"},
    "heap": {"Java"},
    "executor": {"Python asyncio", "Go", "Java", "Node"},
    "loop": {"Node"},
}


def needs(how):
    def mark(test):
        test.sickness = how
        return test
    return mark


class Sickness(Scenario):
    @classmethod
    def leave_out_what_the_language_cannot_have(cls):
        """They are not skipped, because CI takes a skip for something that is missing on its machine."""
        for name, test in list(vars(cls).items()):
            if hasattr(test, "sickness") and language() not in CAN_HAVE[test.sickness]:
                delattr(cls, name)

    def setUp(self):
        super().setUp()
        self.wait_for_features()

    def sicken(self, driver, how, **fields):
        driver.do("sicken", name=f"{self.name}.sick{self.drivers.index(driver)}", how=how, **fields)
        wait_until(f"the sickness {how!r} begins", lambda: driver.events("sick") or driver.events("not_applicable"))
        self.assertEqual(driver.events("not_applicable"), [], f"{language()} can have the sickness {how!r}")

    def heal_and_lock_again(self, driver):
        driver.do("heal")
        driver.expect("healed")
        wait_until("it takes a lock again", lambda: driver.answer_to("lock", name=f"{self.name}.again", times=1).get("reason") == "")

    # ---- Holders ----

    def check_that_a_holder_is_told_in_time(self, how):
        proxy = self.enterContext(Proxy(self.cluster.servers))
        holder, waiter = self.line_up(self.driver(ttl=SHORT_TTL, endpoints=proxy.endpoint), self.driver())
        self.sicken(holder, how)
        # Unlike silence, this gives the library something to log long before the deadline.
        proxy.refuse()
        lost = holder.expect("ended", name=self.name)
        reported_at = time.monotonic()
        self.assertEqual((lost["reason"], lost["told"]), ("IN_JEOPARDY", True))
        granted_at = waiter.expect("ended")["granted_at"]
        # A stop token of C++ fires at the deadline itself, and the others signal a fifth of the TTL earlier.
        self.assertLess(reported_at, granted_at + (1 if language() == "C++" else 0))
        proxy.heal()
        self.heal_and_lock_again(holder)

    def start_a_sick_holder(self, how):
        """Its worker has a task that fails, and the library logs that."""
        name = f"{self.name}.kept"
        holder = self.driver(ttl=SHORT_TTL)
        holder.lock(name=name)
        holder.expect("granted", name=name)
        self.sicken(holder, how)
        self.open_queue(f"{self.name}.queue")
        self.put(f"{self.name}.queue/t", "never")
        holder.do("work", name=f"{self.name}.queue")
        holder.expect("ended", name=f"{self.name}.queue/t")
        return holder, time.monotonic()

    def check_that_it_keeps_its_lock(self, holder, sick_since):
        name = f"{self.name}.kept"
        wait_until("more than a TTL has passed", lambda: time.monotonic() > sick_since + SHORT_TTL + 1)
        self.assertEqual(holder.events("ended", name), [])
        self.assertIn("owner", self.ask("lock/describe", name=name))
        wait_until("the task's failure is reported", lambda: self.tasks(f"{self.name}.queue.dead"))
        holder.unlock()
        self.assertEqual(holder.expect("ended", name=name)["reason"], "")
        wait_until("the lock is released", lambda: "owner" not in self.ask("lock/describe", name=name))
        self.heal_and_lock_again(holder)

    def check_both_holders(self, how):
        """One holder is cut off and one is not. They wait out the same TTL."""
        in_reach = self.start_a_sick_holder(how)
        self.check_that_a_holder_is_told_in_time(how)
        self.check_that_it_keeps_its_lock(*in_reach)

    @needs("log")
    def test_a_holder_whose_log_blocks_is_told_in_time(self):
        self.check_that_a_holder_is_told_in_time("log")

    @needs("log")
    def test_the_blocked_log_line_of_a_worker_costs_no_lock(self):
        self.check_that_it_keeps_its_lock(*self.start_a_sick_holder("log"))

    @needs("callback")
    def test_callbacks_that_block_do_not_stop_the_clock(self):
        self.check_both_holders("callback")

    @needs("throwing")
    def test_errors_on_the_librarys_threads_do_not_stop_the_clock(self):
        self.check_both_holders("throwing")

    @needs("heap")
    def test_a_holder_is_told_after_the_heap_was_full(self):
        proxy = self.enterContext(Proxy(self.cluster.servers))
        holder, waiter = self.line_up(self.driver(ttl=SHORT_TTL, endpoints=proxy.endpoint), self.driver())
        self.sicken(holder, "heap", ms=(SHORT_TTL + 1) * 1000)
        # If the session was renewed all the same, this shows whether the clock still runs.
        proxy.refuse()
        self.assertTrue(holder.expect("ended", name=self.name)["told"])
        waiter.expect("ended")
        proxy.heal()
        self.heal_and_lock_again(holder)

    # ---- A blocked event loop ----

    @contextlib.contextmanager
    def blocked(self, *drivers):
        end = self.cluster.directory / f"{self.name}.unblocked"
        try:
            for driver in drivers:
                self.sicken(driver, "loop", until=str(end))
            yield
        finally:
            end.touch()

    @needs("loop")
    def test_a_blocked_loop_costs_no_lock_and_hides_no_loss(self):
        proxy = self.enterContext(Proxy(self.cluster.servers))
        cut_off, waiter = self.line_up(self.driver(ttl=SHORT_TTL, endpoints=proxy.endpoint), self.driver())
        holder, kept, forced = self.driver(ttl=2 * SHORT_TTL), f"{self.name}.kept", f"{self.name}.forced"
        for name in kept, forced:
            holder.lock(name=name)
            holder.expect("granted", name=name)
        with self.blocked(holder, cut_off):
            blocked_at = time.monotonic()
            proxy.silence()
            self.ask("lock/force_release", name=forced, token=holder.expect("granted", name=forced)["token"], now=True)
            waiter.expect("ended")
            wait_until("more than a TTL has passed", lambda: time.monotonic() > blocked_at + 2 * SHORT_TTL + 1)
            holder.wait_for("the event loop has been blocked")
        # The first check after the block must fail, although the loop has not yet read any message.
        for lost, reason in (holder.expect("ended", name=forced), "FORCED"), (cut_off.expect("ended"), "IN_JEOPARDY"):
            self.assertEqual(lost["reason"], reason)
            self.assertLess(lost["believed_until"], blocked_at)
        holder.unlock()
        self.assertEqual(holder.expect("ended", name=kept)["reason"], "")
        proxy.heal()

    @needs("loop")
    def test_a_blocked_worker_keeps_what_it_has_begun_and_strands_no_task(self):
        pool = f"{self.name}.pool"
        self.ask("pool/create", name=pool)
        self.put(f"{pool}/begun")
        self.open_queue(self.name)
        self.put(f"{self.name}/begun", "hold")
        worker, other = self.driver(), self.driver()
        worker.do("work", at_once=8)
        worker.do("serve", name=pool, worker="w")
        worker.expect("granted", 2)
        with self.blocked(worker):
            for number in range(4):
                self.put(f"{self.name}/{number}", "done")
            wait_until("it takes no new item", lambda: self.ask("pool/describe", name=pool)["workers"][0].get("capacity") == 1)
            self.put(f"{pool}/new")
            self.put(f"{self.name}/late", "done")
            wait_until("only one task runs", lambda: sum(task.get("state") == "RUNNING" for task in self.tasks(self.name).values()) == 1)
            other.do("work")
            other.expect("ended", 5)
            self.assertFalse(self.exists(f"/.conclave/owned/{pool}/new"))
        other.drain()
        other.expect("returned")
        self.assertEqual({task["attempt"] for task in other.events("granted")}, {1})
        worker.wait_for("the event loop was blocked")
        self.put(f"{self.name}/afterwards", "hold")
        expected = {f"{self.name}/begun", f"{self.name}/afterwards", f"{pool}/begun", f"{pool}/new"}
        wait_until("it takes new work again", lambda: worker.holding() == expected)
        self.assertEqual(worker.events("ended"), [])
        worker.unlock()

    # ---- Handlers ----

    def start_task(self, value, **options):
        self.open_queue(self.name)
        self.put(f"{self.name}/t", value)
        worker = self.driver(**options)
        worker.do("work")
        return worker, worker.expect("granted")["token"]

    def check_that_another_worker_gets_the_task(self, token):
        self.assertIn("t", self.tasks(self.name), "the unfinished task was deleted")
        successor = self.driver(ttl=SHORT_TTL)
        successor.do("work")
        self.assertGreater(successor.expect("granted")["token"], token)
        return successor

    @needs("executor")
    def test_a_handler_swallows_the_end_of_its_executor(self):
        worker, token = self.start_task("swallow")
        self.sicken(worker, "executor")
        worker.expect("ended")
        wait_until("the worker lets go of the task", lambda: int(self.tasks(self.name).get("t", {}).get("token", 0)) != token)
        self.finish(worker)
        self.check_that_another_worker_gets_the_task(token)

    def test_a_handler_swallows_the_close_of_its_client(self):
        worker, token = self.start_task("swallow")
        self.finish(worker)
        self.check_that_another_worker_gets_the_task(token)

    def test_a_handler_exits_the_process(self):
        worker, token = self.start_task("exit", ttl=SHORT_TTL)
        self.assertEqual(worker.wait(), 0, worker.lines[-10:])
        successor = self.check_that_another_worker_gets_the_task(token)
        self.assertEqual(successor.wait(), 0, successor.lines[-10:])
