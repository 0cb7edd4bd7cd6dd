"""What stands between a client and a healthy cluster: a proxy's error pages, connections that vanish, and distance."""
import socket
import struct
import threading
import time
from collections.abc import Iterator

from scenario import SHORT_TTL, Driver, IsolatedScenario, language, wait_until

from harness.calls import calls_started
from harness.proxy import Proxy, as_it_comes, asks_for_http2

HEADERS, SETTINGS = 1, 4
END_OF_STREAM_AND_HEADERS = 5
PREFACE_BYTES, FRAME_HEAD_BYTES = 24, 9
PAGES = ((403, b"<h1>Forbidden</h1>"), (404, b"no route"), (401, b'{"code": 401, "message": "who are you?"}'))


def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + payload


class ErrorPages(Proxy):
    """While it has a page, it answers every request with that, in HTTP/1.1 or HTTP/2."""

    def __init__(self, targets: list[object]) -> None:
        self._page: tuple[int, bytes] | None = None
        self.shown = 0
        super().__init__(targets, pieces=self._answer)

    def show(self, page: tuple[int, bytes] | None) -> None:
        self._page, self.shown = page, 0
        self.cut()

    def _answer(self, source: socket.socket, is_request: bool) -> Iterator[bytes]:
        pieces, page = as_it_comes(source, is_request), self._page
        if not page or not is_request:
            yield from pieces
        elif asks_for_http2(first := next(pieces, b"")):
            self._answer_streams(source, first[PREFACE_BYTES:], page[0])
        else:
            source.sendall(b"HTTP/1.1 %d No\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%b" % (page[0], len(page[1]), page[1]))
            self.shown += 1

    def _answer_streams(self, source: socket.socket, data: bytes, status: int) -> None:
        source.sendall(frame(SETTINGS, 0, 0, b""))
        while True:
            while len(data) < (end := FRAME_HEAD_BYTES + int.from_bytes(data[:3])):
                if not (more := source.recv(65536)):
                    return
                data += more
            if data[3] == HEADERS:
                source.sendall(frame(HEADERS, END_OF_STREAM_AND_HEADERS, int.from_bytes(data[5:9]), b"\x08\x03%d" % status))
                self.shown += 1
            data = data[end:]


class Vanishing(Proxy):
    """Can forget the connections whose requests have had a text in them, as a firewall does, without telling either end."""

    def __init__(self, targets: list[object], text: bytes) -> None:
        self._text = text
        self._partners: dict[socket.socket, socket.socket] = {}
        self._gone: set[socket.socket] = set()
        self.carriers: list[socket.socket] = []
        super().__init__(targets, pieces=self._pass_on)

    def forget(self) -> None:
        carriers, self.carriers = self.carriers, []
        self._gone = {end for client in carriers for end in (client, self._partners[client])}

    def _relay(self, client: socket.socket, server: socket.socket) -> None:
        self._partners[client] = server
        super()._relay(client, server)

    def _pass_on(self, source: socket.socket, is_request: bool) -> Iterator[bytes]:
        for data in as_it_comes(source, is_request):
            if source not in self._gone:
                yield data
                if is_request and self._text in data:
                    self.carriers.append(source)


class Obstacles(IsolatedScenario):
    MAY_FALL_BACK = True

    def setUp(self) -> None:
        super().setUp()
        self.own_cluster()

    def start_watches(self, driver: Driver) -> None:
        for command, name, event in (("watch", "watched", "view"), ("observe", "observed", "leader"), ("watch_keys", "key", "watching")):
            driver.do(command, name=name)
            driver.expect(event)
        self.put("key", "old")
        driver.expect("change")

    def check_watches(self, driver: Driver) -> None:
        other = self.driver()
        other.do("join", name="watched", member="m", value="here")
        other.do("elect", name="observed", value="leads")
        self.put("key", "new")
        self.assertEqual(driver.expect("view", 2)["members"], {"m": "here"})
        wait_until("it sees the leader", lambda: driver.events("leader")[-1]["value"] == "leads")
        self.assertEqual(driver.expect("change", 2)["value"], "new")
        other.expect("joined")
        other.unlock()

    def test_everything_outlasts_error_pages(self) -> None:
        proxy = self.enterContext(ErrorPages(self.cluster.servers))
        driver = self.driver(endpoints=proxy.endpoint, ttl=60)
        self.start_everything(driver)
        self.start_watches(driver)
        for page in PAGES:
            proxy.show(page)
            wait_until(lambda: f"it keeps trying: {driver.lines[-5:]}", lambda: proxy.shown >= 30)
            if language() != "C++":  # It has no log.
                wait_until("the first page is logged", lambda: any("Forbidden" in line for line in driver.lines))
        proxy.show(None)
        self.check_watches(driver)
        self.put("queue/task", "done")
        driver.expect("ended", name="queue/task")
        self.assertEqual((len(driver.events("ended")), driver.events("failed")), (1, []))
        driver.unlock()

    def test_a_candidate_and_a_worker_that_need_a_new_session_wait_out_error_pages(self) -> None:
        proxy = self.enterContext(ErrorPages(self.cluster.servers))
        driver = self.driver(endpoints=proxy.endpoint)
        self.open_queue("queue")
        driver.insist_on_put(name="queue/task", value="done")
        proxy.show(PAGES[0])
        driver.do("elect", name="election")
        driver.do("work", name="queue")
        wait_until(lambda: f"it keeps trying: {driver.lines[-5:]}", lambda: proxy.shown >= 6)
        refused = driver.answer_to("leader", name="election")
        self.assertEqual((refused["kind"], refused["reason"]), ("rejected", "GRPC_7" if language() == "C++" else "HTTP_403"))
        proxy.show(None)
        driver.expect("granted", name="election")
        driver.expect("ended", name="queue/task")
        driver.unlock()

    def test_quiet_watches_stay_with_their_server_until_its_connection_vanishes(self) -> None:
        def opened() -> list[int]:
            methods = (("Groups", "Watch"), ("Elections", "Observe"), ("Watch", "Watch"))
            return [calls_started(self.cluster.servers[0], *method) for method in methods]

        timeout = 4
        ways = [self.enterContext(Vanishing(self.cluster.servers, b"watched")) for _ in range(2)]
        driver = self.driver(endpoints=",".join(way.endpoint for way in ways), timeout=timeout)
        self.start_watches(driver)
        before = opened()
        time.sleep(timeout + 0.5)
        self.assertEqual(opened(), before)
        self.assertEqual([len(driver.events(event)) for event in ("view", "leader", "change")], [1, 1, 1])
        for way in ways:
            way.forget()
        self.check_watches(driver)

    def test_a_member_joins_again_although_the_connection_of_its_wait_has_vanished(self) -> None:
        proxy = self.enterContext(Vanishing(self.cluster.servers, b"the-member"))
        old, new = self.driver(endpoints=proxy.endpoint, ttl=SHORT_TTL), self.driver()
        old.answer_to("join", member="the-member")
        wait_until("the proxy has noted the join", lambda: proxy.carriers).clear()
        new.answer_to("join", member="the-member")
        wait_until("it waits for the name", lambda: proxy.carriers)
        proxy.forget()
        new.unlock()
        new.expect("left")
        wait_until("it asks again", lambda: proxy.carriers)
        wait_until("it is a member", lambda: self.members(self.name))
        old.unlock()
        wait_until("it has left", lambda: not self.members(self.name))

    def test_a_short_wait_gets_a_free_lock_from_far_away(self) -> None:
        proxy = self.enterContext(Proxy(self.cluster.servers))
        far, near = self.driver(endpoints=proxy.endpoint, timeout=600), self.driver()
        self.assertEqual(far.answer_to("lock", times=1, wait_ms=1)["event"], "ended")
        self.wait_for_claims(0)
        proxy.is_flowing.clear()
        threading.Timer(2.5, proxy.is_flowing.set).start()
        self.assertEqual(far.answer_to("lock", name="another", times=1, wait_ms=50)["event"], "ended")
        near.lock()
        near.expect("granted")
        self.assertEqual(far.answer_to("lock", wait_ms=50)["reason"], "TIMED_OUT")
        near.unlock()
