"""What operators do to a whole cluster while its clients run."""
from scenario import PASSWORD, IsolatedScenario, wait_until

from harness import cluster, suite
from harness.proxy import Proxy


class Operators(IsolatedScenario):
    def setUp(self):
        super().setUp()
        self.own_cluster()

    def test_the_same_client_works_on_after_a_restore(self):
        (server,) = self.cluster.servers
        snapshot = self.cluster.directory / "snapshot"
        driver = self.driver(ttl=10)
        self.start_everything(driver)
        # The snapshot has the client's session, which must not survive although the client comes back in time.
        self.conclave("snapshot", "save", snapshot, "--endpoints", server.endpoint)
        self.restore(server, snapshot)
        self.cluster.wait_healthy()

        for name in self.name, "election", "pool/1":
            self.assertIn(driver.expect("ended", name=name)["reason"], ("SESSION_EXPIRED", "IN_JEOPARDY"))
        driver.lock()
        for name in self.name, "election", "pool/1":
            driver.expect("granted", 2, name)
        wait_until("the member is back", lambda: self.members("group"))
        driver.do("enqueue", name="queue", task="t", value="done")
        driver.expect("ended", name="queue/t")
        driver.unlock()

    def test_nothing_is_lost_when_access_control_is_enabled(self):
        # A client may notice access control only at its next renewal.
        driver = self.driver(ttl=15, password=PASSWORD)
        self.start_everything(driver)
        self.enable_access_control()
        self.put("pool/2")
        self.put("queue/t", "hold")
        wait_until("it gets new work", lambda: {"pool/2", "queue/t"} <= driver.holding())
        self.ask("auth/sign_out", name="app")
        self.assertEqual(driver.answer_to("put", name="key")["event"], "stored")
        self.assertEqual(driver.events("ended"), [])
        self.assertIn("m", self.members("group"))
        driver.unlock()
        wait_until("the task is done", lambda: not self.tasks("queue"))

    def test_streams_log_in_again_after_a_sign_out(self):
        self.enable_access_control()
        proxy = self.enterContext(Proxy(self.cluster.servers))
        # With this TTL no renewal comes first, so it is a stream that presents the revoked token.
        driver = self.driver(ttl=600, endpoints=proxy.endpoint, password=PASSWORD)
        self.start_everything(driver)
        driver.do("watch", name="watched")
        driver.expect("view")
        self.ask("auth/sign_out", name="app")
        proxy.cut()
        self.put("queue/t", "hold")
        wait_until("it gets the task, or gives up", lambda: "queue/t" in driver.holding() or driver.events("ended"))
        self.assertEqual(driver.events("ended") + driver.events("failed"), [])
        self.assertEqual(driver.answer_to("join", name="watched", member="m")["event"], "joined")
        wait_until("the watch goes on", lambda: driver.events("view")[-1]["members"])
        driver.unlock()


class Upgrade(IsolatedScenario):
    def test_holders_and_workers_lose_nothing_in_a_rolling_upgrade(self):
        self.cluster = self.enterContext(cluster.Cluster("conclave", 3, suite.OPTIONS.old_conclave or suite.OPTIONS.conclave))
        self.wait_for_features()
        holder, busy = self.driver(), self.driver()
        self.start_everything(holder)
        self.put("queue/t", "hold")
        holder.expect("granted", name="queue/t")
        member = self.members("group")["m"]
        busy.do("work", name="flow", at_once=4)

        self.cluster.binary = suite.OPTIONS.conclave
        for turn, server in enumerate(self.cluster.servers, 1):
            busy.lock(name="turns", times=30)
            busy.do("enqueue", name="flow", task=f"{server.name}-", value="done", many=30)
            self.assertEqual(server.stop(), 0)
            server.start()
            self.cluster.wait_healthy()
            busy.expect("ended", 30 * turn, "turns")
            self.assertEqual(busy.expect("many", turn)["granted"], 30)

        wait_until("all tasks are done", lambda: not self.tasks("flow"))
        runs = [run["name"] for run in busy.events("granted") if run["name"].startswith("flow/")]
        self.assertEqual((len(runs), len(set(runs))), (90, 90))
        self.assertEqual({hold["reason"] for hold in busy.events("ended")}, {""})
        self.assertEqual(holder.events("ended") + holder.events("failed") + busy.events("failed"), [])
        self.assertEqual(self.members("group")["m"], member)
        holder.unlock()
        wait_until("the held task is done", lambda: not self.tasks("queue"))
