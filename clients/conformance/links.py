"""The largest requests and answers on a link that is slow, stalls or breaks, and the releases behind them."""
import math
import random
import signal
import time

from keys import changes
from scenario import MARK, PASSWORD, SHORT_TTL, IsolatedScenario, language, wait_until

from harness import suite
from harness.calls import decoded, encoded
from harness.link import Link
from harness.proxy import Proxy, as_it_comes

# With its key, this just fits into a request.
LARGEST_VALUE = "v" * (3 * 2**19 - 512)
LARGEST_ENQUEUE = {"together": 16, "value": "?" * 2**16}
# No request or answer above is shorter than this, in any encoding.
LARGE_BYTES = 2**20


class OnALink(IsolatedScenario):
    # A stream whose greeting is held up looks like one behind a proxy.
    MAY_FALL_BACK = True

    def setUp(self):
        super().setUp()
        self.own_cluster()
        self.link = Link()
        self.ways = [self.enterContext(Proxy(self.cluster.servers, pieces=self.link.pieces)) for _ in range(2)]

    def driver_on_link(self, **options):
        """It has two endpoints, because a client may have more patience with its only one."""
        return self.driver(endpoints=",".join(way.endpoint for way in self.ways), **options)

    def hold(self, driver):
        count = len(driver.events("granted", self.name))
        driver.lock()
        driver.expect("granted", count + 1, name=self.name)

    def release_behind(self, driver, direction, command, end, **fields):
        """Returns the event that ends the command, which is under way when the lock is released."""
        self.hold(driver)
        ends, failures, before = len(driver.events(end)), len(driver.events("failed")), direction.bytes

        def outcome():
            return driver.events(end)[ends:] or driver.events("failed")[failures:]

        driver.do(command, **fields)
        wait_until("it is under way", lambda: direction.bytes > before + 50_000 or outcome())
        driver.unlock()
        self.wait_for_claims(0)
        return wait_until(f"{command} ends", outcome)[0]

    def value_of(self, key):
        return [decoded(found["value"]) for found in self.ask("/v3/kv/range", key=encoded(key)).get("kvs", ())]

    def check_enqueue(self, driver, queue):
        # With if_absent, an attempt that took effect twice would show.
        answer = self.release_behind(driver, self.link.up, "enqueue", "enqueued", name=queue, task="t", if_absent=True, **LARGEST_ENQUEUE)
        self.assertEqual((answer.get("result"), len(self.tasks(queue))), ("ENQUEUED", 16), answer)

    def check_page(self, driver):
        answer = self.release_behind(driver, self.link.down, "get_prefix", "keys", name="large")
        self.assertTrue(answer.get("keys") == {"large": LARGEST_VALUE}, answer.get("reason"))

    def proxy_that_swallows(self, marks):
        """Nothing passes on a connection once a request has had one of the marks. Also returns a list of those connections."""
        stuck = []

        def pieces(source, is_request):
            for data in as_it_comes(source, is_request):
                if is_request and source not in stuck and any(mark in data for mark in marks):
                    stuck.append(source)
                if source not in stuck:
                    yield data

        return self.enterContext(Proxy(self.cluster.servers, pieces=pieces)), stuck


class Links(OnALink):
    def test_the_largest_enqueue_takes_longer_than_a_server_may_be_silent(self):
        self.link.up.rate = 250_000
        self.check_enqueue(self.driver_on_link(ttl=9, timeout=50), "queue")

    def test_the_largest_page_takes_longer_than_a_server_may_be_silent(self):
        self.put("large", LARGEST_VALUE)
        self.link.down.rate = 300_000 if language() == "C++" else 500_000
        self.check_page(self.driver_on_link(timeout=9))

    def test_a_release_passes_a_stuck_value_and_a_stuck_enqueue(self):
        proxy, stuck = self.proxy_that_swallows(marks := [MARK, b"?" * 12])
        driver = self.driver(endpoints=proxy.endpoint, timeout=600)
        self.hold(driver)
        driver.do("put", name="large", value="?" * len(LARGEST_VALUE))
        wait_until("the value is stuck", lambda: stuck)
        driver.do("enqueue", name="queue", task="t", **LARGEST_ENQUEUE)
        wait_until("the enqueue is stuck", lambda: len(stuck) > 1)
        driver.unlock()
        self.wait_for_claims(0)
        self.assertEqual((driver.answer_to("put")["event"], len(stuck)), ("stored", 2))
        marks.clear()
        proxy.cut()
        driver.expect("enqueued")

    def test_an_enqueue_in_doubt_ends_with_its_caller(self):
        proxy, stuck = self.proxy_that_swallows(marks := [MARK, b"?" * 12])
        driver = self.driver(endpoints=proxy.endpoint, timeout=4)
        self.hold(driver)
        self.assertEqual(driver.answer_to("enqueue", name="queue", task="t", **LARGEST_ENQUEUE).get("kind"), "unknown")
        # These need more sequence numbers than the window has.
        driver.do("lock", name="other", times=40)
        driver.expect("ended", 40)
        marks.clear()
        proxy.cut()
        driver.unlock()
        self.wait_for_claims(0)
        self.assertEqual((driver.expect("ended", name=self.name)["reason"], len(stuck), self.exists("queue/t")), ("", 1, False))

    def test_a_large_enqueue_is_refused_like_a_small_one(self):
        self.enable_access_control()
        driver = self.driver(password=PASSWORD)
        for queue in "zoo", "/", "queue":
            small, large = (driver.answer_to("enqueue", name=queue, task="t", value="v" * size) for size in (1, 2**16))
            self.assertEqual(large, small)
            self.assertEqual(large["event"], "enqueued" if queue == "queue" else "failed")

    def test_the_link_breaks_at_seeded_offsets(self):
        driver, watcher, chance = self.driver_on_link(), self.driver_on_link(), random.Random(1)
        watcher.do("watch_keys", name="large")
        watcher.expect("watching")
        up, down, turns = self.link.up, self.link.down, 50 if suite.OPTIONS.long_links else 3
        for turn in range(1, turns + 1):
            # Heads and first frames get as many breaks as the bodies.
            offset = int(math.exp(chance.uniform(math.log(100), math.log(LARGE_BYTES))))
            up.break_after(offset)
            answer = self.release_behind(driver, up, "put", "stored", name=f"value{turn}", value=LARGEST_VALUE)
            allowed = {None: [[LARGEST_VALUE]], "unknown": [[], [LARGEST_VALUE]]}[answer.get("kind")]
            self.assertTrue(self.value_of(f"value{turn}") in allowed, offset)
            up.break_after(offset)
            self.check_enqueue(driver, f"queue{turn}")
            down.break_after(offset)
            self.put("large", LARGEST_VALUE)
            watcher.expect("change", turn)
            down.break_after(offset)
            self.check_page(driver)
        self.assertTrue(changes(watcher) == [("large", LARGEST_VALUE)] * turns)
        self.assertEqual((up.breaks, down.breaks, {hold["reason"] for hold in driver.events("ended")}), (2 * turns, 2 * turns, {""}))


class LongLinks(OnALink):
    """These mostly wait, and run only with --long-links."""

    @classmethod
    def leave_out_unless_it_applies(cls):
        for name in [name for name in vars(cls) if name.startswith("test_") and not suite.OPTIONS.long_links]:
            delattr(cls, name)

    def test_the_largest_values_take_longer_than_a_server_waits_for_a_first_request(self):
        driver = self.driver_on_link(timeout=55)
        self.link.up.rate = 250_000
        # At least one of the two needs a new connection.
        driver.do("put", name="first", value=LARGEST_VALUE)
        self.release_behind(driver, self.link.up, "put", "stored", name="second", value=LARGEST_VALUE)
        driver.expect("stored", 2)
        self.assertTrue(self.value_of("first") == self.value_of("second") == [LARGEST_VALUE])

    def test_an_event_takes_longer_than_the_timeout(self):
        watcher = self.driver_on_link(timeout=4)
        # A process that has just started may need longer than this timeout.
        wait_until("it watches", lambda: watcher.answer_to("watch_keys")["event"] == "watching")
        self.link.down.rate = 250_000
        self.put(self.name, LARGEST_VALUE)
        self.assertTrue(watcher.expect("change")["value"] == LARGEST_VALUE)
        self.assertLess(self.link.down.bytes, 1.5 * len(LARGEST_VALUE))

    def test_a_page_that_takes_longer_than_the_timeout_is_followed_by_smaller_ones(self):
        values = {f"keys/{number}": "v" * 100_000 for number in range(16)}
        for key, value in values.items():
            self.put(key, value)
        self.link.down.rate = 300_000
        driver = self.driver_on_link(timeout=4)
        driver.insist_on_put()
        answer = driver.answer_to("get_prefix", name="keys/")
        self.assertTrue(answer.get("keys") == values, answer.get("reason"))

    def test_renewals_pass_large_tasks(self):
        self.open_queue("queue")
        for number in range(32):
            self.put(f"queue/{number}", "v" * 2**16)
        driver = self.driver_on_link(ttl=6)
        self.hold(driver)
        self.link.down.rate = 250_000
        driver.do("work", name="queue", at_once=32)
        wait_until("all are done", lambda: len(driver.events("ended")) >= 32 and not self.tasks("queue"))
        self.assertEqual(([hold["reason"] for hold in driver.events("ended")], driver.holding()), ([""] * 32, {self.name}))
        driver.unlock()

    def test_each_direction_stalls_within_the_largest_calls(self):
        self.put("large", LARGEST_VALUE)
        driver, up, down = self.driver_on_link(timeout=55), self.link.up, self.link.down
        for turn, direction in enumerate((up, down), 1):
            self.hold(driver)
            up.rate = down.rate = 250_000
            begun = up.bytes + 200_000, down.bytes + 100_000
            driver.do("put", name=f"value{turn}", value=LARGEST_VALUE)
            driver.do("enqueue", name=f"queue{turn}", task="t", if_absent=True, **LARGEST_ENQUEUE)
            driver.do("get_prefix", name="large")
            wait_until("they are under way", lambda begun=begun: up.bytes > begun[0] and down.bytes > begun[1])
            with direction.stalled():
                up.rate = down.rate = math.inf
                driver.unlock()
                time.sleep(5.5)  # This is longer than a session's server may be silent.
            self.wait_for_claims(0)
            driver.expect("stored", turn)
            self.assertEqual(driver.expect("enqueued", turn)["result"], "ENQUEUED")
            self.assertTrue(driver.expect("keys", turn)["keys"] == {"large": LARGEST_VALUE})

    def test_a_lock_is_freed_although_a_direction_stays_stalled(self):
        for direction in self.link.up, self.link.down:
            driver = self.driver_on_link(ttl=SHORT_TTL)
            self.hold(driver)
            with direction.stalled():
                driver.expect("ended")
                # A client that renewed it blindly would go on for 45 seconds.
                wait_until("the lock is free", lambda: not self.claims(), limit=30)

    def test_a_frozen_server_is_left_during_an_upload(self):
        self.own_cluster(3)
        leader = self.cluster.leader()
        links = {server: Link() for server in self.cluster.servers if server is not leader}
        for link in links.values():
            link.up.rate = 500_000
        # The time that its size gives the upload would exceed this timeout.
        driver = self.driver(endpoints=",".join(self.enterContext(Proxy([server], pieces=link.pieces)).endpoint
                                                for server, link in links.items()), timeout=25)
        driver.do("enqueue", name="queue", task="t", **LARGEST_ENQUEUE)
        in_use = wait_until("it is under way", lambda: [server for server, link in links.items() if link.up.bytes > 100_000])[0]
        in_use.process.send_signal(signal.SIGSTOP)
        try:
            driver.expect("enqueued")
        finally:
            in_use.process.send_signal(signal.SIGCONT)

    def test_a_session_whose_release_never_arrives_is_left_to_expire(self):
        proxy, _ = self.proxy_that_swallows(marks := [])
        driver = self.driver(endpoints=proxy.endpoint, ttl=SHORT_TTL)
        self.hold(driver)
        marks.append(self.name.encode())
        driver.unlock()
        self.wait_for_claims(0)
        marks.clear()
        proxy.cut()
        wait_until("it takes the lock again", lambda: driver.answer_to("lock", times=1).get("reason") == "")
