"""Exclusive locks under faults of clients, servers and the network."""
import functools
import itertools
import signal
import socket
import time
from collections.abc import Iterator

from scenario import LANGUAGES_WITH_TWO_PATHS, SHORT_TTL, IsolatedScenario, Scenario, language, make_cluster, wait_until

from harness import suite
from harness.proxy import Proxy, as_it_comes, asks_for_http2, peer_proxy


class Faults(Scenario):
    NODES = 3

    @staticmethod
    def pause(driver, seconds, meanwhile):
        driver.signal(signal.SIGSTOP)
        until = time.monotonic() + seconds
        meanwhile()
        wait_until("the pause is over", lambda: time.monotonic() > until)
        driver.signal(signal.SIGCONT)

    def test_a_holder_is_paused_for_two_ttls(self):
        holder, waiter = self.line_up(self.driver(ttl=SHORT_TTL), self.driver())
        self.pause(holder, 2 * SHORT_TTL, lambda: waiter.expect("granted"))
        self.assertIn(holder.expect("ended")["reason"], ("IN_JEOPARDY", "SESSION_EXPIRED"))
        holder.lock(times=1)
        self.assertEqual(holder.expect("ended", 2)["reason"], "")

    def test_a_waiter_is_granted_the_lock_while_it_is_paused(self):
        holder, waiter = self.line_up(self.driver(), self.driver(ttl=SHORT_TTL))

        def pass_the_lock_and_take_it_back():
            holder.unlock()
            holder.lock(times=1)
            holder.expect("ended", 2)

        self.pause(waiter, 2 * SHORT_TTL, pass_the_lock_and_take_it_back)
        # A waiter that had not yet read the answer to its claim may start over, with a higher token.
        wait_until("the wait ends", lambda: waiter.events("not_acquired") or waiter.events("ended"))

    def test_a_holder_is_cut_off(self):
        proxy = self.enterContext(Proxy(self.cluster.servers[:1]))
        holder, waiter = self.line_up(self.driver(ttl=SHORT_TTL, endpoints=proxy.endpoint), self.driver())
        proxy.silence()
        lost = holder.expect("ended")
        self.assertEqual(lost["reason"], "IN_JEOPARDY")
        self.assertGreaterEqual(waiter.expect("ended")["granted_at"] - lost["believed_until"], SHORT_TTL / 5)
        proxy.heal()
        holder.lock(times=1)
        self.assertEqual(holder.expect("ended", 2)["reason"], "")

    def test_a_client_comes_back_soon_after_its_session_has_expired(self):
        proxy = self.enterContext(Proxy(self.cluster.servers[:1]))
        driver = self.driver(ttl=SHORT_TTL, endpoints=proxy.endpoint)
        driver.answer_to("lock", times=1)
        proxy.refuse()
        wait_until("the session expires", lambda: not self.ask("session/list"))
        proxy.heal()
        # Only the refusal of its stream tells the client. Without that it would give the session up after 45 seconds.
        wait_until("it takes a lock again", lambda: driver.answer_to("lock", times=1, wait_ms=1000)["event"] == "ended", limit=25)

    def test_calls_with_short_deadlines_leave_a_frozen_follower(self):
        leader = self.cluster.leader()
        ways = {server: self.enterContext(Proxy([server])) for server in self.cluster.servers if server is not leader}
        # The library's own limit for one attempt is longer than the deadline of the calls.
        driver = self.driver(endpoints=",".join(proxy.endpoint for proxy in ways.values()), timeout=9)
        for _ in range(20):
            self.assertEqual(driver.answer_to("put")["event"], "stored")
        in_use = max(ways, key=lambda server: ways[server].steps)
        in_use.process.send_signal(signal.SIGSTOP)
        try:
            self.assertTrue(any(driver.answer_to("put", timeout_ms=1000)["event"] == "stored" for _ in range(6)), driver.lines[-6:])
        finally:
            in_use.process.send_signal(signal.SIGCONT)
        self.cluster.wait_healthy()

    def test_a_server_that_hangs_at_any_request_of_an_enqueue_is_left(self):
        self.open_queue(self.name)
        # An enqueue may open a session and close it again. A session that is closing sends no keep-alive.
        for answered in range(3):
            with self.subTest(answered=answered):
                self.check_enqueues_after_a_hang(answered)

    def check_enqueues_after_a_hang(self, answered):
        requests, hung = None, []

        def pieces(server, source, is_request):
            for data in as_it_comes(source, is_request):
                if is_request and requests is not None and next(requests) == answered:
                    hung.append(server)
                if server not in hung:
                    yield data

        ways = [self.enterContext(Proxy([server], pieces=functools.partial(pieces, server))) for server in self.cluster.servers]
        driver = self.driver(ttl=SHORT_TTL, endpoints=",".join(proxy.endpoint for proxy in ways))

        def enqueue():
            began = time.monotonic()
            self.assertEqual(driver.answer_to("enqueue", task="t")["event"], "enqueued", driver.lines[-6:])
            self.assertLess(time.monotonic() - began, 20, "it has waited for its timeout")

        enqueue()
        requests = itertools.count()
        while not hung:
            enqueue()
        enqueue()
        self.finish(driver)

    def test_holder_and_waiter_survive_the_death_of_each_server(self):
        holder, waiter = self.line_up(self.driver(), self.driver())
        place = int(self.claims()[1]["token"])
        for server in self.cluster.servers:
            server.kill()
            server.start()
            self.cluster.wait_healthy()
        holder.unlock()
        self.assertEqual(holder.expect("ended")["reason"], "")
        self.assertEqual(waiter.expect("ended")["token"], place)

    def test_the_leader_is_killed_during_a_thousand_grants(self):
        drivers = [self.driver() for _ in range(4)]
        for turn in range(2):
            leader = self.cluster.leader()
            for driver in drivers:
                driver.lock(times=125)
            drivers[0].expect("ended", 125 * turn + 10)
            leader.kill()
            for driver in drivers:
                driver.expect("ended", 125 * (turn + 1))
            leader.start()
            self.cluster.wait_healthy()
        self.assertEqual({hold["reason"] for driver in drivers for hold in driver.events("ended")}, {""})

    def test_the_connection_is_cut_at_every_step(self):
        rival = self.driver()
        for step in itertools.count(1):
            with Proxy(self.cluster.servers[:1], cut_at=step) as proxy:
                victim = self.driver(ttl=10, endpoints=proxy.endpoint)
                victim.lock(times=1)
                victim.expect("ended")
                rival.lock()
                rival.expect("granted", step)
                victim.lock(wait_ms=50)
                victim.expect("not_acquired")
                self.wait_for_claims(1)
                victim.lock(times=1)
                self.wait_for_claims(2)
                rival.unlock()
                victim.expect("ended", 2)
                self.assertEqual([hold["reason"] for hold in victim.events("ended")], ["", ""], f"step {step}")
                proxy.deliver_lost_request()
                self.finish(victim)
            if proxy.steps < step:
                break
        self.assertGreater(step, 10)

    def test_a_release_is_forced(self):
        holder, waiter = self.line_up(self.driver(), self.driver())
        self.ask("lock/force_release", name=self.name, token=holder.expect("granted")["token"], reason="a test")
        self.assertEqual(holder.expect("ended")["reason"], "WANTED")
        waiter.expect("ended")

    def test_a_release_is_forced_without_notice(self):
        # There is no waiter, because its grant would race with the news of the loss. Only the token protects against that.
        holder = self.driver()
        holder.lock()
        self.ask("lock/force_release", name=self.name, token=holder.expect("granted")["token"], reason="a test", now=True)
        self.assertEqual(holder.expect("ended")["reason"], "FORCED")

    def test_fifty_threads_want_one_name(self):
        drivers = [self.driver(), self.driver()]
        for driver in drivers * 50:
            driver.lock(times=5)
        for driver in drivers:
            driver.expect("ended", 250)

    def test_a_load_balancer_spreads_the_connections(self):
        proxy = self.enterContext(Proxy(self.cluster.servers))
        drivers = [self.driver(endpoints=proxy.endpoint) for _ in range(3)]
        for driver in drivers:
            driver.lock(times=50)
        for driver in drivers:
            driver.expect("ended", 50)


class CutOffServer(IsolatedScenario):
    def balancer(self, for_streams: str, for_renewals: str) -> Proxy:
        """Keeps the streams of Go and Java apart from their renewals. The other libraries begin with all connections at one server."""
        if language() not in LANGUAGES_WITH_TWO_PATHS or suite.OPTIONS.only_http1:
            return self.enterContext(Proxy([for_streams]))

        def pieces(source: socket.socket, is_request: bool) -> Iterator[bytes]:
            for data in as_it_comes(source, is_request):
                # Each stream follows a probe, which has this path.
                if b"/v1/session/keep_alive" in data:
                    proxy.lead_to([for_streams])
                elif asks_for_http2(data):
                    proxy.lead_to([for_renewals])
                yield data

        proxy = self.enterContext(Proxy([for_renewals], pieces=pieces))
        return proxy

    def test_a_holder_that_hears_nothing_stops_although_another_server_would_renew_it(self) -> None:
        ttl = 6
        self.MAY_FALL_BACK = True  # Each new stream meets the same server.
        self.cluster = make_cluster(3)
        healthy, _, cut_off = self.cluster.servers
        link = self.enterContext(peer_proxy(cut_off))
        self.enterContext(self.cluster)
        self.wait_for_features()
        # With this, the server sends its sessions away only after their TTL.
        self.conclave("setting", "election-timeout", "3s", "--endpoints", healthy.endpoint)
        holders = {}
        for name in "idle", "refused":
            balancer = self.balancer(cut_off.endpoint, healthy.endpoint)
            holders[name] = self.driver(ttl=ttl, endpoints=balancer.endpoint)
            holders[name].lock(name=name)
            holders[name].expect("granted")
            balancer.lead_to([healthy])
        link.silence()
        for name, holder in holders.items():
            self.insist("lock/force_release", name=name, token=holder.expect("granted")["token"], now=True)
        lost_at = time.monotonic()

        def have_stopped() -> bool:
            # The server needs no leader to refuse this name, so that stream is never silent.
            holders["refused"].lock(name="/.conclave/reserved", times=1)
            return all(holder.events("ended") for holder in holders.values())

        wait_until("the holders have stopped", have_stopped, pause=0.2)
        link.heal()
        worked = {name: holder.expect("ended")["believed_until"] - lost_at for name, holder in holders.items()}
        self.assertLess(max(worked.values()), 0.8 * ttl, worked)

    def test_a_watch_leaves_it_or_goes_on_when_the_link_is_back(self):
        self.cluster = make_cluster(3)
        healthy, _, cut_off = self.cluster.servers
        link = self.enterContext(peer_proxy(cut_off))
        self.enterContext(self.cluster)
        other_way = self.enterContext(Proxy([healthy]))
        other_way.refuse()
        # With this timeout, no library leaves the server only because the group is quiet.
        leaving = self.driver(endpoints=f"{cut_off.endpoint},{other_way.endpoint}", timeout=600)
        staying = self.driver(endpoints=cut_off.endpoint, timeout=600)
        members = self.driver(endpoints=healthy.endpoint)

        def views(watcher):
            return [sorted(view["members"]) for view in watcher.events("view")]

        members.answer_to("join", member="a")
        for watcher in leaving, staying:
            watcher.do("watch")
            watcher.expect("view")
        other_way.heal()
        link.silence()
        members.answer_to("join", member="b")
        leaving.expect("view", 2)
        members.answer_to("join", member="c")
        leaving.expect("view", 3)
        self.assertEqual(views(staying), [["a"]])
        link.heal()
        wait_until("the other watcher has caught up", lambda: views(staying)[-1] == ["a", "b", "c"])
        self.assertEqual(views(leaving), [["a"], ["a", "b"], ["a", "b", "c"]])
        self.assertIn(views(staying), (views(leaving), [["a"], ["a", "b", "c"]]))
        members.unlock()
        members.expect("left", 3)
