"""Shared and counted locks, elections, groups, pools and queues."""
from scenario import SHORT_TTL, Scenario, wait_until

from harness.calls import encoded
from harness.proxy import Proxy


class Primitives(Scenario):
    NODES = 3

    def setUp(self):
        super().setUp()
        self.wait_for_features()

    # ---- Shared and counted locks ----

    def test_readers_share_a_lock_and_do_not_overtake_a_writer(self):
        self.at_once = 3
        readers, writer = self.driver(), self.driver()
        for _ in range(3):
            readers.lock(shared=True)
        readers.expect("granted", 3)
        writer.lock(times=1)
        self.wait_for_claims(4)
        self.assertEqual(readers.answer_to("lock", shared=True, wait_ms=0)["reason"], "WOULD_BLOCK")
        self.restart_leader()
        readers.unlock()
        readers.expect("ended", 3)
        for read in readers.events("ended"):
            self.assertEqual(read["reason"], "")
            self.assertLess(read["believed_until"], writer.expect("ended")["granted_at"])

    def test_a_counted_lock_admits_its_number_and_no_more(self):
        self.at_once = 2
        first, second = self.driver(), self.driver()
        first.lock(at_once=2)
        first.lock(at_once=2)
        first.expect("granted", 2)
        self.assertEqual(second.answer_to("lock", at_once=2, wait_ms=0)["reason"], "WOULD_BLOCK")
        for driver in (first, second) * 3:
            driver.lock(at_once=2, times=5)
        first.unlock()
        first.expect("ended", 17)
        second.expect("ended", 15)

    # ---- Elections ----

    def wait_for_candidates(self, count):
        wait_until(f"{count} candidates wait", lambda: int(self.ask("election/describe", name=self.name).get("waiting", 0)) == count)

    def test_a_term_survives_the_servers_leader_and_passes_by_priority(self):
        first, low, high = self.driver(), self.driver(), self.driver()
        self.assertEqual(low.answer_to("leader")["token"], 0)
        first.do("elect", value="first")
        term = first.expect("granted")
        for waiting, (driver, priority) in enumerate(((low, -1), (high, 5)), 1):
            driver.do("elect", priority=priority)
            self.wait_for_candidates(waiting)
        self.restart_leader()
        leader = low.answer_to("leader")
        self.assertEqual((leader["token"], leader["value"]), (term["token"], "first"))
        for driver in first, high, low:
            driver.expect("granted")
            driver.unlock()
            self.assertEqual(driver.expect("ended")["reason"], "")

    def test_a_leader_whose_session_ends_campaigns_again(self):
        leader = self.driver()
        leader.do("elect")
        leader.expect("granted")
        self.ask("session/kill", session=self.ask("election/leader", name=self.name)["lease"])
        self.assertEqual(leader.expect("ended")["reason"], "SESSION_EXPIRED")
        leader.expect("granted", 2)
        leader.unlock()

    # ---- Groups ----

    @staticmethod
    def wait_for_view(watcher, members):
        wait_until(f"the view is {members}", lambda: [view["members"] for view in watcher.events("view")[-1:]] == [members])

    def test_a_member_comes_back_and_a_watcher_follows(self):
        watcher, member = self.driver(), self.driver()
        watcher.do("watch")
        self.wait_for_view(watcher, {})
        member.do("join", member="m", value="here")
        member.expect("joined")
        self.wait_for_view(watcher, {"m": "here"})
        self.restart_leader()
        session = self.members(self.name)["m"]["session"]
        self.ask("session/kill", session=session)
        wait_until("it is back", lambda: self.members(self.name).get("m", {}).get("session", session) != session)
        self.wait_for_view(watcher, {"m": "here"})
        member.unlock()
        member.expect("left")
        self.wait_for_view(watcher, {})

    def test_a_key_that_is_not_utf8_hides_no_member(self):
        early, late = self.driver(), self.driver()
        early.do("watch")
        self.wait_for_view(early, {})
        lease = self.ask("/v3/lease/grant", TTL=600)["ID"]
        for name in b"a", b"k\xf6ln", b"\xff", b"z":
            self.ask("/v3/kv/put", key=encoded(f"{self.name}/".encode() + name), value=encoded("here"), lease=lease)
        late.do("watch")
        for watcher in early, late:
            self.wait_for_view(watcher, {"a": "here", "z": "here"})
        self.assertEqual(list(self.members(self.name)), ["a", "z"])
        self.ask("/v3/lease/revoke", ID=lease)
        for watcher in early, late:
            self.wait_for_view(watcher, {})

    def test_a_member_does_not_evict_its_successor(self):
        old, new = self.driver(), self.driver()
        new.do("watch")
        old.do("join", member="m", value="old")
        old.expect("joined")
        new.do("join", member="m", value="new")
        new.expect("joined")
        successor = self.members(self.name)["m"]
        # The old member has had the time of several calls to strike back.
        for _ in range(5):
            old.answer_to("lock", name=f"{self.name}.other", times=1)
        self.assertEqual(self.members(self.name)["m"], successor)
        self.wait_for_view(new, {"m": "new"})
        new.unlock()
        self.wait_for_view(new, {"m": "old"})
        old.unlock()
        old.expect("left")

    # ---- Pools ----

    def create_pool(self, items):
        self.ask("pool/create", name=self.name)
        for item in range(items):
            self.put(f"{self.name}/{item}")

    @staticmethod
    def wait_for_items(*shares):
        wait_until("the items are spread", lambda: all(len(driver.holding()) == count for driver, count in shares))

    def test_items_are_handed_over_only_after_their_work_has_ended(self):
        self.create_pool(4)
        first, second = self.driver(), self.driver()
        first.do("serve", worker="first")
        self.wait_for_items((first, 4))
        second.do("serve", worker="second")
        self.wait_for_items((first, 2), (second, 2))
        self.restart_leader()
        first.drain()
        first.expect("returned")
        self.wait_for_items((first, 0), (second, 4))
        self.assertEqual([hold["reason"] for hold in first.events("ended")], ["WANTED"] * 4)
        self.assertEqual(second.events("ended"), [])

    def test_a_worker_that_is_cut_off_stops_in_time_and_comes_back(self):
        self.create_pool(2)
        proxy = self.enterContext(Proxy(self.cluster.servers[:1]))
        victim, other = self.driver(ttl=SHORT_TTL, endpoints=proxy.endpoint), self.driver()
        victim.do("serve", worker="victim")
        other.do("serve", worker="other")
        self.wait_for_items((victim, 1), (other, 1))
        proxy.silence()
        self.wait_for_items((victim, 0), (other, 2))
        self.assertEqual(victim.events("ended")[-1]["reason"], "IN_JEOPARDY")
        proxy.heal()
        self.wait_for_items((victim, 1), (other, 1))

    def test_a_drain_outlasts_a_lost_session_but_not_a_new_start(self) -> None:
        def workers() -> list[tuple[str, bool]]:
            return [(each["session"], "is_drained" in each) for each in self.ask("pool/describe", name=self.name).get("workers", ())]

        self.create_pool(2)
        old, new = self.driver(), self.driver()
        old.do("serve", worker="w")
        self.wait_for_items((old, 2))
        self.insist("pool/drain", pool=self.name, worker="w")
        wait_until("the items are back", lambda: not any(self.exists(f"/.conclave/owned/{self.name}/{item}") for item in range(2)))
        ((lost, _),) = workers()
        self.ask("session/kill", session=lost)
        back = wait_until("it is back", lambda: [is_drained for session, is_drained in workers() if session != lost])
        self.assertEqual(back, [True])
        new.do("serve", worker="w")
        self.wait_for_items((new, 2))
        self.assertEqual(len(old.events("granted")), 2)
        old.drain()
        old.expect("returned")

    # ---- Queues ----

    def enqueue(self, driver, task, value, **options):
        return driver.answer_to("enqueue", task=task, value=value, **options).get("result")

    def test_each_outcome_of_a_task_reaches_the_queue(self):
        self.ask("queue/create", name=self.name, settings={"attempts": 2, "backoff_ms": 10})
        producer, worker = self.driver(), self.driver()
        for value in "done", "fail", "later", "never", "commit":
            self.assertEqual(self.enqueue(producer, value, value), "ENQUEUED")
        self.assertEqual(self.enqueue(producer, "done", "never", if_absent=True), "ALREADY_THERE")
        worker.do("work", at_once=2)
        wait_until("one task is left", lambda: [(task["task"], task.get("state")) for task in self.tasks(self.name).values()]
                   == [("later", "LATER")])
        worker.drain()
        worker.expect("returned")
        self.assertGreater(int(self.tasks(self.name)["later"]["due_in_ms"]), 3_000_000)
        self.assertEqual(self.tasks(f"{self.name}.dead").keys(), {"fail", "never"})
        self.assertIn("as told", self.ask("queue/task", queue=self.name, task="fail")["error"])
        self.assertTrue(self.exists(f"{self.name}.results/commit"))
        self.assertEqual(sorted((run["name"].partition("/")[2], run["attempt"]) for run in worker.events("granted")),
                         [("commit", 1), ("done", 1), ("fail", 1), ("fail", 2), ("later", 1), ("never", 1)])

    def test_a_task_runs_once_through_lost_answers_and_a_killed_server(self):
        proxy = self.enterContext(Proxy(self.cluster.servers[:1]))
        driver = self.driver(endpoints=proxy.endpoint)
        proxy.loses_response_to = b"the-only-task"
        self.assertEqual(self.enqueue(driver, "the-only-task", "hold"), "ENQUEUED")
        driver.do("work")
        driver.expect("granted")
        self.restart_leader()
        driver.drain()
        self.assertEqual(driver.answer_to("lock", times=1)["reason"], "")
        self.assertEqual(driver.events("returned"), [])
        proxy.loses_response_to = b"the-only-task"
        driver.unlock()
        driver.expect("returned")
        self.assertEqual(self.tasks(self.name), {})
        self.assertEqual([run["reason"] for run in driver.events("ended", f"{self.name}/the-only-task")], [""])

    def test_a_task_whose_session_ends_runs_again_with_a_new_token(self):
        worker = self.driver()
        self.enqueue(worker, "t", "hold")
        worker.do("work")
        worker.expect("granted")
        self.ask("session/kill", session=self.tasks(self.name)["t"]["session"])
        self.assertEqual(worker.expect("ended")["reason"], "SESSION_EXPIRED")
        worker.expect("granted", 2)
        worker.unlock()
        wait_until("it is done", lambda: not self.tasks(self.name))
