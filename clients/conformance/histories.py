"""Which cluster a client chooses, and what resumes when that cluster is restored or built anew."""
import shutil
import signal
import threading

from keys import changes, leaders, put_operations
from scenario import LIMIT, IsolatedScenario, language, make_cluster, wait_until

from harness import suite
from harness.calls import call, encoded
from harness.child import Child
from harness.link import Link
from harness.proxy import Proxy, as_it_comes


def name_of(server):
    identity = call(server, "/v1/endpoint/identify")
    return identity["cluster_id"], identity["generation"]


class Choice(IsolatedScenario):
    def test_the_named_cluster_is_chosen_beside_another_and_a_silent_endpoint(self):
        self.own_cluster()
        other = self.enterContext(make_cluster(1))
        silent = self.enterContext(Proxy(self.cluster.servers))
        silent.silence()
        driver = self.driver(endpoints=f"{silent.endpoint},{other.endpoints},{self.cluster.endpoints}",
                             cluster_id="-".join(name_of(self.cluster.servers[0])))
        driver.insist_on_put()
        self.assertTrue(self.exists(self.name))

    def test_a_watch_stays_with_its_cluster_when_one_endpoint_leads_to_another(self):
        self.own_cluster()
        other = self.enterContext(make_cluster(1))
        ways = [self.enterContext(Proxy(self.cluster.servers)) for _ in range(2)]
        ways[1].refuse()
        watcher = self.driver(endpoints=",".join(way.endpoint for way in ways))
        watcher.do("watch_keys")
        watcher.expect("watching")
        ways[1].heal()
        ways[0].lead_to(other.servers)
        ways[0].cut()
        call(other.servers[0], "/v3/kv/put", key=encoded(self.name), value=encoded("other"))
        self.put(self.name, "own")
        watcher.expect("change")
        self.assertEqual(changes(watcher), [(self.name, "own")])

    def test_a_silent_leader_is_left_once_it_is_replaced(self):
        self.own_cluster(3)
        leader = self.cluster.leader()
        ways = {server: self.enterContext(Proxy([server])) for server in self.cluster.servers}
        others = [way for server, way in ways.items() if server is not leader]
        for way in others:
            way.refuse()
        # With this timeout, no attempt ends by itself within the test.
        driver = self.driver(endpoints=",".join(way.endpoint for way in ways.values()), timeout=600)
        driver.answer_to("get_prefix")
        for way in others:
            way.heal()
        leader.process.send_signal(signal.SIGSTOP)
        try:
            self.assertEqual(driver.answer_to("get_prefix")["event"], "keys")
        finally:
            leader.process.send_signal(signal.SIGCONT)


class Histories(IsolatedScenario):
    """The new cluster has the id of the old one, and has passed its revision before any client reaches it."""

    @property
    def server(self):
        return self.cluster.servers[0]

    def rebuilder(self):
        """The id comes from --join, which a lone server lacks."""
        def rebuild():
            for server in self.cluster.servers:
                server.kill()
                shutil.rmtree(server.data)
            self.cluster.start()

        self.own_cluster(3)
        return rebuild

    def restorer(self):
        """Two restores of one snapshot differ only in their generations."""
        self.own_cluster()
        snapshot = self.cluster.directory / "snapshot"
        self.conclave("snapshot", "save", snapshot, "--endpoints", self.cluster.endpoints)
        self.restore(self.server, snapshot)
        self.cluster.wait_healthy()
        return lambda: self.restore(self.server, snapshot)

    def replace_cluster(self, how):
        old = name_of(self.server)
        how()
        self.cluster.wait_healthy()
        self.wait_for_features()
        self.assertEqual([before == now for before, now in zip(old, name_of(self.server), strict=True)], [True, False])

    def take_part(self, name):
        driver = self.driver()
        driver.answer_to("join", name="group", member=name)
        driver.do("elect", name="election", value=name)
        driver.expect("granted")
        return driver

    def check_watches(self, how, endpoints):
        link = Link()
        link.up.rate = link.down.rate = 100_000
        ways = [self.enterContext(Proxy([self.server], pieces=link.pieces)) for _ in range(endpoints)]
        addresses = ",".join(way.endpoint for way in ways)
        watcher = self.driver(endpoints=addresses)
        command = self.enterContext(Child([suite.OPTIONS.conclave, "kv", "watch", "key", "--endpoints", addresses], limit=LIMIT))
        wait_until("the command watches", lambda: self.put("key", "early") or command.lines, pause=0.1)
        watcher.do("watch_keys", name="key")
        watcher.do("watch", name="group")
        watcher.do("observe", name="election")
        watcher.expect("watching")
        old = self.take_part("old")
        self.put("key", "old")

        def sees(name):
            views = [list(view["members"]) for view in watcher.events("view")]
            return views[-1:] == [[name]] and [value for _, value in leaders(watcher)[-1:]] == [name]

        revision = watcher.expect("change")["revision"]
        wait_until("it sees the old cluster", lambda: sees("old"))
        for way in ways:
            way.refuse()
        old.unlock()
        self.finish(old)
        self.drivers.remove(old)  # The new cluster uses its tokens again.
        self.replace_cluster(how)
        new = self.take_part("new")
        wait_until("the revision is passed",
                   lambda: int(self.ask("/v3/kv/put", key=encoded("key"), value=encoded("new"))["header"]["revision"]) > revision + 2)
        link.down.break_after(150)
        for way in ways:
            way.heal()
        # Programs in C++ have always been told to expect COMPACTED after a restore.
        self.assertEqual(watcher.expect("failed")["reason"], "COMPACTED" if language() == "C++" else "PLACE_UNKNOWN")
        wait_until("it sees the new cluster", lambda: sees("new"))
        self.assertEqual((changes(watcher), len(watcher.events("failed"))), ([("key", "old")], 1))
        self.assertEqual(command.wait(), 1)
        self.assertIn("restored or built anew", "".join(command.lines))

        watcher.do("watch_keys", name="key")
        watcher.expect("watching", 2)
        self.put("key", "again")
        self.assertEqual(watcher.expect("change", 2)["value"], "again")
        new.unlock()

    def test_watches_with_one_endpoint_across_a_rebuild(self):
        self.check_watches(self.rebuilder(), endpoints=1)

    def test_watches_with_two_endpoints_across_a_restore(self):
        self.check_watches(self.restorer(), endpoints=2)

    def test_the_pages_of_a_prefix_come_from_one_cluster(self):
        def load(value):
            values = {f"keys/{number:03}": value for number in range(100)}
            self.wait_for_features()
            self.ask("/v3/kv/txn", success=put_operations(values))
            return values

        def holding_up_the_second_page(source, is_request):
            for data in as_it_comes(source, is_request):
                if is_request and has_first_page.is_set() and not is_replaced.is_set():
                    return
                if b"?" * 12 in data or b"Pz8/" in data:
                    has_first_page.set()
                yield data

        has_first_page, is_replaced = threading.Event(), threading.Event()
        restore = self.restorer()
        load("?" * 12)
        driver = self.driver(endpoints=self.enterContext(Proxy([self.server], pieces=holding_up_the_second_page)).endpoint, timeout=LIMIT)
        driver.do("get_prefix", name="keys/")
        wait_until("the first page is read", has_first_page.is_set)
        self.replace_cluster(restore)
        values = load("new")
        is_replaced.set()
        self.assertEqual(driver.expect("keys")["keys"], values)
