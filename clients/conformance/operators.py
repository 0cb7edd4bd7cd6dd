"""What operators do to a whole cluster while its clients run."""
import shutil

from scenario import PASSWORD, IsolatedScenario, wait_until


class Operators(IsolatedScenario):
    def setUp(self):
        super().setUp()
        self.own_cluster()
        self.ask("pool/create", name="pool")
        self.put("pool/1")

    def start_everything(self, driver):
        driver.lock()
        driver.do("elect", name="election")
        driver.do("join", name="group", member="m")
        driver.do("serve", name="pool", worker="w")
        driver.do("work", name="queue")
        driver.expect("joined")
        wait_until("it holds everything", lambda: driver.holding() == {self.name, "election", "pool/1"})
        wait_until("it works on the queue", lambda: self.ask("queue/describe", name="queue").get("workers"))

    def test_the_same_client_works_on_after_a_restore(self):
        (server,) = self.cluster.servers
        snapshot = self.cluster.directory / "snapshot"
        self.conclave("snapshot", "save", snapshot, "--endpoints", server.endpoint)
        driver = self.driver()
        self.start_everything(driver)
        server.kill()
        shutil.rmtree(server.data)
        self.conclave("snapshot", "restore", snapshot, "--name", server.name, "--data", server.data)
        server.start()
        self.cluster.wait_healthy()

        for name in self.name, "election", "pool/1":
            self.assertIn(driver.expect("ended", name=name)["reason"], ("SESSION_EXPIRED", "PLACE_UNKNOWN", "IN_JEOPARDY"))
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
