"""Workers that prepare their items, their readiness, routers, and the certificates of workloads."""
import time

from scenario import IsolatedScenario, Scenario, language, make_cluster, wait_until

from harness.calls import encoded
from harness.proxy import Proxy
from harness.workloads import WorkloadAuthority


class Deploys(Scenario):
    CLIENTS_PER_DRIVER = 2  # a service may have its own

    @classmethod
    def leave_out_unless_it_applies(cls):
        if language() == "C++":  # It has no service, and `assigned` is all that an item without an offer gets.
            for name in [name for name in vars(cls) if name.startswith("test_a_service_")]:
                delattr(cls, name)

    def setUp(self):
        super().setUp()
        self.wait_for_features()

    def create(self, *items, **settings):
        self.ask("pool/create", name=self.name, settings=settings)
        for item in items:
            self.put(f"{self.name}/{item}")

    def replica(self, worker, **fields):
        driver = self.driver()
        driver.do("serve_prepared", worker=worker, address=f"{worker}:80", **fields)
        wait_until(f"{worker} has joined", lambda: worker in self.members(f"{self.name}.workers"))
        return driver

    def stop(self, *drivers):
        for driver in drivers:
            driver.drain()
            driver.expect("returned")

    def items(self):
        return {item["item"]: item for item in self.ask("pool/items", pool=self.name).get("items", ())}

    def route(self, driver, **fields):
        before = len(driver.events("owner"))
        driver.do("route", **fields)
        return driver.expect("owner", before + 1)

    def is_ready(self, driver):
        before = len(driver.events("ready"))
        driver.do("ready")
        return driver.expect("ready", before + 1)["is_ready"]

    def test_the_old_owner_serves_until_the_next_has_prepared(self):
        self.create("a", "b")
        old = self.replica("old")
        old.expect("granted", 2)
        new = self.replica("new", gate=f"{self.name}.go")
        moving = new.expect("preparing")["name"]
        time.sleep(0.5)
        self.assertEqual((len(old.holding()), old.events("ended"), new.events("granted")), (2, [], []))
        self.put(f"{self.name}.go")
        granted = new.expect("granted")
        self.assertEqual((granted["name"], granted["prepared"]), (moving, moving.rpartition("/")[2]))
        self.assertEqual((len(new.events("preparing")), new.events("freed")), (1, []))
        self.stop(old, new)

    def test_a_worker_that_ends_serves_until_the_next_has_prepared(self):
        self.create("a")
        old = self.replica("old")
        old.expect("granted")
        new = self.replica("new", gate=f"{self.name}.go")
        old.drain()
        new.expect("preparing")
        time.sleep(0.5)
        self.assertEqual(old.events("ended"), [])
        self.put(f"{self.name}.go")
        new.expect("granted")
        old.expect("returned")
        began = time.monotonic()
        self.stop(new)
        self.assertLess(time.monotonic() - began, 10, "the last worker has nobody to wait for")

    def test_a_worker_that_fails_to_prepare_takes_nothing(self):
        self.create("a", "b")
        old = self.replica("old")
        old.expect("granted", 2)
        new = self.replica("new", fails=True)
        wait_until("the error is shown", lambda: any("as told" in item.get("error", "") for item in self.items().values()))
        self.assertEqual((old.events("ended"), new.events("granted"), new.events("freed")), ([], [], []))
        self.stop(new, old)

    def test_a_worker_that_hangs_is_told_to_stop_and_takes_nothing(self):
        self.create("a", "b", prepare_ms=500)
        old = self.replica("old")
        old.expect("granted", 2)
        new = self.replica("new", gate=f"{self.name}.never")
        self.assertEqual(new.expect("cancelled")["name"], new.expect("preparing")["name"])
        self.assertEqual((old.events("ended"), new.events("granted")), ([], []))
        self.stop(new, old)

    def test_what_was_prepared_in_vain_is_freed_once(self):
        self.create("a")
        old = self.replica("old", stop_gate=f"{self.name}.stop")
        old.expect("granted")
        new = self.replica("new")
        self.ask("pool/move", pool=self.name, item="a", to="new")
        wait_until("the item is recalled", lambda: self.items()["a"].get("next") == "new")
        self.ask("/v3/kv/deleterange", key=encoded(f"{self.name}/a"))
        self.put(f"{self.name}.stop")
        self.assertEqual(new.expect("freed")["name"], f"{self.name}/a")
        self.stop(new, old)
        self.assertEqual((len(new.events("freed")), new.events("granted")), (1, []))

    def test_an_offer_outlasts_a_broken_connection(self):
        self.create("a", "b")
        old = self.replica("old")
        old.expect("granted", 2)
        proxy = self.enterContext(Proxy(self.cluster.servers))
        new = self.driver(endpoints=proxy.endpoint)
        new.do("serve_prepared", worker="new", gate=f"{self.name}.go")
        new.expect("preparing")
        proxy.cut()
        self.put(f"{self.name}.go")
        self.assertIn("prepared", new.expect("granted"))
        self.stop(new, old)
        self.assertEqual(len(new.events("prepared")), len(new.events("granted")) + len(new.events("freed")))

    def test_a_service_prepares_an_item_without_an_owner_too(self):
        self.create("a")
        only = self.replica("only")
        self.assertEqual(only.expect("granted")["prepared"], "a")
        self.assertTrue(self.is_ready(only))
        self.stop(only)

    def test_a_service_is_not_ready_before_it_has_prepared_one_of_its_own_items(self):
        self.create("a")
        only = self.replica("only", gate=f"{self.name}.go")
        only.expect("preparing")
        wait_until("it is not ready", lambda: not self.is_ready(only))
        self.put(f"{self.name}.go")
        only.expect("granted")
        self.assertTrue(self.is_ready(only))
        self.ask("/v3/kv/deleterange", key=encoded(f"{self.name}.go"))
        self.put(f"{self.name}/b")
        only.expect("preparing", 2)
        self.assertTrue(self.is_ready(only))
        self.stop(only)

    def test_a_service_that_fails_every_item_is_not_ready(self):
        self.create(*"abcdefgh")
        old = self.replica("old")
        old.expect("granted", 8)
        new = self.replica("new", fails=True)
        new.expect("preparing", 3)
        wait_until("it is not ready", lambda: not self.is_ready(new))
        self.assertTrue(self.is_ready(old))
        self.stop(new, old)

    def test_a_service_that_hangs_in_preparing_is_not_ready(self):
        self.create(*"abcdefgh", prepare_ms=500)
        old = self.replica("old")
        old.expect("granted", 8)
        new = self.replica("new", gate=f"{self.name}.never")
        new.expect("cancelled", 3)
        wait_until("it is not ready", lambda: not self.is_ready(new))
        self.stop(new, old)

    def test_a_service_that_is_drained_while_it_prepares_stays_ready(self):
        self.create(*"abcdefgh")
        old = self.replica("old")
        old.expect("granted", 8)
        new = self.replica("new", gate=f"{self.name}.never")
        new.expect("preparing", 4)
        self.insist("pool/drain", pool=self.name, worker="new")
        new.expect("cancelled", 4)
        self.assertTrue(self.is_ready(new))
        self.stop(new, old)

    def test_a_service_is_ready_again_once_it_keeps_an_item(self):
        self.create(*"abcd")
        only = self.replica("only", fails_until=f"{self.name}.repaired")
        only.expect("preparing", 4)
        wait_until("it is not ready", lambda: not self.is_ready(only))
        self.put(f"{self.name}.repaired")
        self.ask("pool/retry", pool=self.name)
        wait_until("it is ready", lambda: self.is_ready(only) or time.sleep(0.2))
        self.stop(only)

    def test_a_router_follows_the_owner_by_name_and_by_number(self):
        self.create("07")
        router = self.driver()
        self.assertEqual(self.route(router, item="07", wait_ms=100)["token"], 0)
        router.do("route", shard=7, wait_ms=30_000)
        old = self.replica("old")
        first = router.expect("owner", 2)
        self.assertEqual((first["worker"], first["address"], first["token"]), ("old", "old:80", old.expect("granted")["token"]))
        self.assertEqual(self.route(router, item="07")["token"], first["token"])
        self.assertEqual(self.route(router, item="7")["token"], 0)
        self.assertEqual(self.route(router, shard=7, after=first["token"], wait_ms=100)["token"], 0)
        new = self.replica("new")
        self.restart_leader()
        self.stop(old)
        second = self.route(router, shard=7, after=first["token"], wait_ms=30_000)
        self.assertEqual((second["address"], second["token"]), ("new:80", new.expect("granted")["token"]))
        self.stop(new)

    def test_a_router_does_not_mistake_a_successor_for_the_owner(self):
        self.create("a")
        old = self.replica("w", stop_gate=f"{self.name}.stop")
        token = old.expect("granted")["token"]
        new = self.driver()
        new.do("serve_prepared", worker="w", address="new:80")
        wait_until("the item is recalled", lambda: self.items()["a"].get("next"))
        router = self.driver()
        self.assertNotEqual(self.route(router, item="a", wait_ms=500).get("address"), "new:80")
        self.put(f"{self.name}.stop")
        self.assertEqual(self.route(router, item="a", after=token, wait_ms=30_000)["address"], "new:80")
        self.stop(old, new)


class Workloads(IsolatedScenario):
    def test_a_lock_outlasts_the_certificate_with_which_it_was_taken(self):
        self.cluster = make_cluster(1, tls=True)
        authority = WorkloadAuthority(self.cluster.directory / "workloads")
        usual = self.cluster.command
        self.cluster.command = lambda server: [*usual(server), "--workload-ca", str(authority.bundle)]
        self.enterContext(self.cluster)
        self.wait_for_features()
        user = "spiffe://corp.example/ns/payments/sa/checkout"
        self.enable_access_control()
        for name in user, f"{user}-at-start":
            self.ask("/v3/auth/user/add", name=name, options={"no_password": True})
            self.ask("/v3/auth/user/grant", user=name, role="app")

        # A driver can take longer to start than the short certificate lasts, so it starts with another.
        proxy = self.enterContext(Proxy(self.cluster.servers))
        files = authority.issue("pod", [f"{user}-at-start"])
        driver = self.driver(endpoints=proxy.endpoint, cacert=self.cluster.tls.path("ca.pem"), **files)
        driver.insist_on_put(name="key")
        self.ask("/v3/auth/user/delete", name=f"{user}-at-start")
        expires_at = time.time() + 12
        authority.issue("pod", [user], until=expires_at)
        proxy.cut()
        driver.insist_on_put(name="key")
        driver.lock()
        driver.expect("granted")
        authority.rotate_issuer()
        authority.issue("pod", [user])
        time.sleep(max(0, expires_at + 1 - time.time()))
        proxy.cut()
        driver.insist_on_put(name="key")
        driver.lock(name="second")
        driver.expect("granted", name="second")
        self.assertEqual(driver.answer_to("put", name="z")["reason"], "PERMISSION_DENIED")
        driver.unlock()
        self.assertEqual(driver.expect("ended", name=self.name)["reason"], "")
