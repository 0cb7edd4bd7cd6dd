"""The kind and the reason of each error."""
import socket
import threading

from scenario import MARK, MARKED, PASSWORD, SHORT_TTL, IsolatedScenario, wait_until

from harness import HOST, cluster, suite
from harness.proxy import Proxy, as_it_comes


class Causes(IsolatedScenario):
    def check(self, driver, kind, reason, command, **fields):
        answer = driver.answer_to(command, **fields)
        self.assertEqual((answer.get("kind", answer["event"]), answer.get("reason")), (kind, reason), driver.lines[-10:])

    def test_requests_that_cannot_succeed(self):
        self.own_cluster()
        self.ask("pool/create", name="pool")
        driver = self.driver()
        self.check(driver, "rejected", "INVALID_NAME", "lock", name="")
        self.check(driver, "rejected", "INVALID_NAME", "elect", name="x" * 513)
        self.check(driver, "rejected", "NO_POOL", "serve", name="nowhere")
        self.check(driver, "rejected", "IS_A_POOL", "work", name="pool")
        self.check(driver, "rejected", "IS_A_POOL", "enqueue", name="pool", task="t")

        holder = self.driver()
        holder.lock(then_put="guarded")
        token = holder.expect("granted")["token"]
        self.check(driver, "not_acquired", "WOULD_BLOCK", "lock", wait_ms=0)
        self.check(driver, "not_acquired", "TIMED_OUT", "lock", wait_ms=100)
        self.ask("lock/force_release", name=self.name, token=token, reason="a test", now=True)
        refused = holder.expect("failed")
        self.assertEqual((refused["kind"], refused["reason"]), ("lost", "FORCED"))
        self.assertFalse(self.exists("guarded"))

    def test_no_server_and_a_lost_answer(self):
        self.own_cluster()
        deaf = self.enterContext(socket.socket())
        deaf.bind((HOST, 0))
        driver = self.driver(endpoints=f"{HOST}:{deaf.getsockname()[1]}", timeout=1)
        self.check(driver, "not_applied", "NO_SERVER", "put")
        self.check(driver, "not_acquired", "NO_SERVER", "lock", wait_ms=500)

        proxy = self.enterContext(Proxy(self.cluster.servers))
        driver = self.driver(endpoints=proxy.endpoint)
        # In JSON, the value "????..." reads "Pz8/Pz8/...", which is also the key here. So the request has this text in any encoding.
        proxy.loses_response_to = b"Pz8/Pz8/"
        self.check(driver, "unknown", "UNKNOWN_OUTCOME", "put", name="Pz8/Pz8/", value="??????")
        self.assertTrue(self.exists("Pz8/Pz8/"))

    def test_a_write_that_may_be_repeated_is_in_doubt_until_it_is_answered(self):
        def check(command, **fields):
            was_sent = threading.Event()

            def until_the_write(source, is_request):
                for data in as_it_comes(source, is_request):
                    if was_sent.is_set():
                        return
                    if MARK in data:
                        was_sent.set()
                    yield data

            driver = self.driver(endpoints=self.enterContext(Proxy(self.cluster.servers, pieces=until_the_write)).endpoint, timeout=2,
                                 ttl=SHORT_TTL)
            # On a busy machine, the time can be up before the write is sent.
            wait_until("the write is sent", lambda: driver.answer_to(command, **fields) and was_sent.is_set())
            self.assertEqual(driver.events("failed")[-1]["kind"], "unknown", f"{command}: {driver.lines[-10:]}")

        self.own_cluster()
        check("enqueue", task="t", value=MARKED, if_absent=True)
        check("delete_prefix", name=MARKED)

    def test_no_quorum(self):
        self.own_cluster(3)
        survivor, *others = self.cluster.servers
        for server in others:
            server.kill()
        wait_until("it has no leader", lambda: not self.ask("endpoint/identify").get("has_leader"))
        try:
            self.check(self.driver(endpoints=survivor.endpoint, timeout=3), "not_applied", "NO_QUORUM", "put")
        finally:
            others[0].start()
            self.cluster.wait_healthy()
        self.assertFalse(self.exists(self.name))

    def test_no_space(self):
        self.own_cluster()
        driver = self.driver(timeout=3)
        self.put("ballast", "x" * 1_100_000)
        self.conclave("setting", "quota", "1MiB", "--endpoints", self.cluster.endpoints)
        # A library may report this at once or try until its time is up. Either kind says that nothing was changed.
        answer = driver.answer_to("put")
        self.assertIn((answer.get("kind"), answer.get("reason")), [("rejected", "NO_SPACE"), ("not_applied", "NO_SPACE")])

    def test_two_clusters(self):
        self.own_cluster()
        other = self.enterContext(cluster.make(suite.OPTIONS, 1))
        # A client overlooks a cluster that is slow to answer, so on a busy machine it may take several clients.
        wait_until("a client refuses to choose", lambda: self.driver(endpoints=f"{self.cluster.endpoints},{other.endpoints}")
                   .answer_to("put").get("reason") == "CLUSTERS_DIFFER")
        self.assertEqual(self.drivers[-1].expect("failed")["kind"], "rejected")

    def test_a_refused_user(self):
        self.own_cluster()
        self.enable_access_control()
        user = self.driver(password=PASSWORD)
        self.check(user, "rejected", "PERMISSION_DENIED", "put", name="zoo")
        self.check(user, "rejected", "PERMISSION_DENIED", "lock", name="zoo")
        self.check(user, "rejected", "PERMISSION_DENIED", "work", name="zoo")
        self.check(user, "ended", "", "lock", times=1)
        self.check(self.driver(), "rejected", "UNAUTHENTICATED", "lock")
        self.check(self.driver(password="wrong"), "rejected", "UNAUTHENTICATED", "put")

    def test_a_watch_ends_at_a_refusal_that_no_login_can_cure(self):
        self.own_cluster()
        self.insist("namespace/create", name="team", closed=True)
        self.check(self.driver(password=PASSWORD), "rejected", "NAMESPACE_CLOSED", "watch", name="team/group")
