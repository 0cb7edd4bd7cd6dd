"""Prefixes, watches of keys, and observers of elections."""
import itertools
import threading

from scenario import IsolatedScenario, Scenario, make_cluster, wait_until

from harness.calls import encoded
from harness.proxy import Proxy, as_it_comes, peer_proxy


def put_operations(values):
    return [{"request_put": {"key": encoded(key), "value": encoded(value)}} for key, value in values.items()]


def changes(watcher):
    return [(change["key"], None if change["deleted"] else change["value"]) for change in watcher.events("change")]


def leaders(observer):
    return [(leader["token"], leader["value"]) for leader in observer.events("leader")]


class Keys(Scenario):
    def put_all(self, values, at_once=128):
        """Returns the last revision."""
        operations = put_operations(values)
        answers = [self.ask("/v3/kv/txn", success=operations[at:at + at_once]) for at in range(0, len(operations), at_once)]
        return int(answers[-1]["header"]["revision"])

    def test_a_prefix_is_read_at_one_revision_and_deleted(self):
        prefix, versions, revisions = f"{self.name}/", itertools.count(), {}
        first, last = f"{prefix}!", f"{prefix}é"
        small = {f"{prefix}{number:04}": str(number) for number in range(2500)}
        # Together these exceed the limit for an answer in JSON.
        large = {f"{prefix}1200/{number}": "v" * 1_000_000 for number in range(9)}
        neighbours = {self.name: "", f"{self.name}.": "", f"{self.name}0": ""}
        self.put_all(small | neighbours)
        self.put_all(large, at_once=1)

        def writing_before_each_request(source, is_request):
            for data in as_it_comes(source, is_request):
                if is_request:
                    version = str(next(versions))
                    revisions[self.put_all({first: version, last: version})] = version
                yield data

        with Proxy(self.cluster.servers, pieces=writing_before_each_request) as proxy:
            found = self.driver(endpoints=proxy.endpoint).answer_to("get_prefix", name=prefix)
        self.assertEqual(found["event"], "keys", found)
        version = revisions[found["revision"]]
        self.assertTrue(found["keys"] == small | large | {first: version, last: version})

        driver = self.driver()
        self.assertEqual(driver.answer_to("delete_prefix", name="").get("kind"), "rejected")
        self.assertEqual(driver.answer_to("delete_prefix", name=prefix).get("count"), len(found["keys"]))
        self.assertEqual(driver.answer_to("delete_prefix", name=prefix).get("count"), 0)
        self.assertEqual(driver.answer_to("get_prefix", name=prefix)["keys"], {})
        self.assertEqual(driver.answer_to("get_prefix")["keys"], neighbours)

    def test_a_guard_does_not_delete_its_own_lock(self) -> None:
        self.wait_for_features()
        self.put("routes/old/1")
        driver = self.driver()
        for turn, (prefix, options) in enumerate([("routes/", {}), ("routes", {"shared": True}), ("r", {"at_once": 2})], 1):
            driver.lock(name="routes", times=1, then_delete_prefix=prefix, then_put="still-held", **options)
            failure = driver.expect("failed", turn)
            self.assertEqual((failure["name"], failure["kind"], failure["reason"]), (prefix, "rejected", "INVALID_REQUEST"))
            driver.expect("stored", turn)
            wait_until("the lock is free", lambda: "owner" not in self.ask("lock/describe", name="routes"))
        driver.lock(name="routes", times=1, then_delete_prefix="routes/old/")
        self.assertEqual(driver.expect("deleted")["count"], 1)

    def test_a_watch_begins_now_or_after_a_read(self):
        key, longer = self.name, f"{self.name}/longer"
        self.put(key, "read")
        following, late = self.driver(), self.driver()
        revision = following.answer_to("get_prefix")["revision"]
        self.put(key, "between")
        following.do("watch_keys", prefix=True, after=revision)
        late.do("watch_keys", prefix=False)
        late.expect("watching")
        self.put(longer, "1")
        self.put(key, "")
        self.ask("/v3/kv/deleterange", key=encoded(key))
        following.expect("change", 4)
        late.expect("change", 2)
        self.assertEqual(changes(following), [(key, "between"), (longer, "1"), (key, ""), (key, None)])
        self.assertEqual(changes(late), changes(following)[2:])
        self.assertEqual([change["revision"] - revision for change in following.events("change")], [1, 2, 3, 4])

    def test_a_watch_is_cut_within_a_large_revision(self):
        # The deletion of these keys exceeds the limit for a message in JSON. In JSON, "???" reads "Pz8/".
        keys = [f"{self.name}/{number:03}".ljust(90_000, "?" if number == 60 else "k") for number in range(100)]
        self.put_all(dict.fromkeys(keys, ""), at_once=10)
        was_cut = threading.Event()

        def cutting_once(source, is_request):
            for data in as_it_comes(source, is_request):
                if not was_cut.is_set() and (b"?" * 30 in data or b"Pz8/" * 10 in data):
                    was_cut.set()
                    return
                yield data

        watcher = self.driver(endpoints=self.enterContext(Proxy(self.cluster.servers, pieces=cutting_once)).endpoint)
        watcher.do("watch_keys", prefix=True)
        watcher.expect("watching")
        self.ask("/v3/kv/deleterange", key=encoded(keys[0]), range_end=encoded(f"{self.name}0"))
        self.put(self.name, "last")
        wait_until("the last change", lambda: changes(watcher)[-1:] == [(self.name, "last")] or watcher.events("failed"))
        self.assertTrue(changes(watcher) == [*((key, None) for key in keys), (self.name, "last")], watcher.events("failed"))
        self.assertTrue(was_cut.is_set())

    def test_a_watch_ends_when_its_history_is_compacted(self):
        proxy = self.enterContext(Proxy(self.cluster.servers))
        absent, late = self.driver(endpoints=proxy.endpoint), self.driver()
        absent.do("watch_keys")
        absent.expect("watching")
        first = self.put_all({self.name: "seen"})
        absent.expect("change")
        proxy.refuse()
        self.put(self.name, "compacted")
        self.ask("/v3/kv/compaction", revision=self.put_all({self.name: "kept"}))
        proxy.heal()
        late.do("watch_keys", after=first)
        for watcher in absent, late:
            self.assertEqual(watcher.expect("failed")["reason"], "COMPACTED")
        self.assertEqual((changes(absent), changes(late)), ([(self.name, "seen")], []))

    def test_a_watch_ends_when_the_cluster_is_restored_to_before_it(self):
        self.cluster = self.enterContext(make_cluster(1))
        snapshot = self.cluster.directory / "snapshot"
        self.conclave("snapshot", "save", snapshot, "--endpoints", self.cluster.endpoints)
        watcher = self.driver()
        watcher.do("watch_keys")
        watcher.expect("watching")
        self.put(self.name, "undone")
        watcher.expect("change")
        self.restore(self.cluster.servers[0], snapshot)
        self.cluster.wait_healthy()
        self.put(self.name, "later")
        watcher.expect("failed")
        self.assertEqual(changes(watcher), [(self.name, "undone")])


class Watches(IsolatedScenario):
    def setUp(self):
        super().setUp()
        self.written = []

    def write(self):
        """Makes one revision with many changes, exactly once however often it must ask."""
        values = {f"keys/{len(self.written) + number:04}": str(number) for number in range(20)}
        is_new = {"key": encoded(min(values)), "target": "CREATE", "create_revision": 0}
        self.insist("/v3/kv/txn", compare=[is_new], success=put_operations(values))
        self.written += values.items()

    def follower(self, **options):
        driver = self.driver(**options)
        driver.do("watch_keys", name="keys/", prefix=True)
        driver.do("observe")
        driver.expect("watching")
        driver.expect("leader")
        return driver

    def check(self, follower, expected_leaders):
        follower.expect("change", len(self.written))
        follower.expect("leader", len(expected_leaders))
        self.assertEqual((changes(follower), leaders(follower)), (self.written, expected_leaders))

    def test_each_server_is_killed(self):
        self.own_cluster(3)
        follower, candidate, expected = self.follower(), self.driver(), [(0, "")]
        for turn, server in enumerate(self.cluster.servers):
            self.write()
            server.kill()
            self.write()
            if turn == 1:
                candidate.unlock()
                expected.append((0, ""))
            else:
                candidate.do("elect", value=server.name)
                expected.append((candidate.expect("granted", turn // 2 + 1)["token"], server.name))
            server.start()
            self.cluster.wait_healthy()
            self.check(follower, expected)
        candidate.unlock()
        self.check(follower, [*expected, (0, "")])

    def test_a_server_is_cut_off_or_falls_silent(self):
        self.cluster = make_cluster(3)
        healthy, _, cut_off = self.cluster.servers
        link = self.enterContext(peer_proxy(cut_off))
        self.enterContext(self.cluster)
        way, other_way = self.enterContext(Proxy([healthy])), self.enterContext(Proxy([healthy]))
        other_way.refuse()
        # With the first timeout, no library leaves the server only because it is quiet.
        followers = [self.follower(endpoints=f"{cut_off.endpoint},{other_way.endpoint}", timeout=600),
                     self.follower(endpoints=f"{way.endpoint},{other_way.endpoint}", timeout=5)]
        self.write()
        other_way.heal()
        link.silence()
        way.silence()
        self.write()
        candidate = self.driver(endpoints=healthy.endpoint)
        candidate.do("elect", value="new")
        for follower in followers:
            self.check(follower, [(0, ""), (candidate.expect("granted")["token"], "new")])
        link.heal()
        candidate.unlock()

    def test_a_server_cannot_store(self):
        self.cluster = make_cluster(3)
        healthy, _, sick = self.cluster.servers
        self.enterContext(self.cluster)
        self.conclave("leader", "transfer", healthy.name, "--endpoints", self.cluster.endpoints)
        other_way = self.enterContext(Proxy([healthy]))
        other_way.refuse()
        follower = self.follower(endpoints=f"{sick.endpoint},{other_way.endpoint}", timeout=600)
        self.write()
        other_way.heal()
        (sick.data / "wal").rename(sick.data / "lost")
        wait_until("it has fallen behind", lambda: self.put("filler") or "event=stalled" in sick.log.read_text(), pause=0)
        self.write()
        # Half of the clients begin at the sick server.
        candidate = self.driver(endpoints=f"{sick.endpoint},{healthy.endpoint}")
        candidate.do("elect", value="new")
        self.check(follower, [(0, ""), (candidate.expect("granted")["token"], "new")])
        candidate.unlock()
