"""A proxy that refuses requests with its own error page."""
from scenario import SHORT_TTL, IsolatedScenario, language, wait_until

from harness.proxy import Proxy, as_it_comes, asks_for_http2


class Refusals(IsolatedScenario):
    MAY_FALL_BACK = True

    @classmethod
    def leave_out_unless_it_applies(cls):
        """The libraries for C++ and Node do not speak HTTP/1.1."""
        for name in list(vars(cls)):
            if name.startswith("test_") and language() in ("C++", "Node"):
                delattr(cls, name)

    def setUp(self):
        super().setUp()
        self.own_cluster()

    def proxy_that_forbids(self, is_forbidden, status=403):
        """It speaks only HTTP/1.1, and answers the chosen requests itself."""
        def pieces(source, is_request):
            for data in as_it_comes(source, is_request):
                if is_request and asks_for_http2(data):
                    return
                if is_request and is_forbidden(data):
                    source.sendall(b"HTTP/1.1 %d Error\r\nContent-Length: 0\r\nConnection: close\r\n\r\n" % status)
                    return
                yield data

        return self.enterContext(Proxy(self.cluster.servers, pieces=pieces))

    def check_lock_is_freed(self, status):
        proxy = self.proxy_that_forbids(lambda data: b"/v1/lock/release" in data, status)
        driver = self.driver(endpoints=proxy.endpoint, ttl=SHORT_TTL)
        driver.lock()
        driver.expect("granted", name=self.name)
        driver.unlock()
        self.wait_for_claims(0)

    def test_a_lock_is_freed_although_a_proxy_forbids_its_release(self):
        self.check_lock_is_freed(403)

    def test_a_lock_is_freed_although_its_release_fails_at_a_proxy(self):
        self.check_lock_is_freed(502)

    def test_an_enqueue_stays_in_doubt_if_its_session_is_refused(self):
        proxy = self.proxy_that_forbids(lambda _: not proxy.loses_response_to)
        proxy.loses_response_to = b"/v1/queue/enqueue"
        answer = self.driver(endpoints=proxy.endpoint, ttl=9, timeout=6).answer_to("enqueue", name="queue", task="t", value="v")
        self.assertEqual(answer.get("kind"), "unknown", answer)

    def test_an_error_page_is_final_if_no_endpoint_has_ever_worked(self):
        driver = self.driver(endpoints=self.proxy_that_forbids(lambda _: True).endpoint)
        for command in "elect", "work", "watch":
            self.assertEqual(driver.answer_to(command)["reason"], "HTTP_403")

    def test_candidates_and_workers_ask_again_after_an_error_page(self):
        routes = {b"/v1/election/campaign", b"/v1/pool/serve", b"/v1/queue/consume"}

        def is_first_use(data):
            used = {route for route in list(routes) if data.startswith(b"POST " + route)}
            routes.difference_update(used)
            return used or data.startswith(b"POST /v1/batch")

        driver = self.driver(endpoints=self.proxy_that_forbids(is_first_use).endpoint)
        self.ask("pool/create", name="pool")
        self.put("pool/1")
        self.open_queue("queue")
        self.put("queue/task", "hold")
        driver.do("elect", name="election")
        driver.do("serve", name="pool", worker="w")
        driver.do("work", name="queue")
        wait_until("it holds everything", lambda: driver.holding() == {"election", "pool/1", "queue/task"})
        self.assertFalse(routes)
        driver.unlock()
