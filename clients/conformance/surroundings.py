"""What proxies, certificates and name servers may do, and every library must accept. The cases are in world/cases.json."""
import contextlib
import functools
import http.client
import http.server
import json
import pathlib
import socket
import threading

from addresses import with_hosts
from scenario import LIMIT, IsolatedScenario, make_cluster, wait_until
from streams import ForSomeLanguages
from tls import openssl

from harness import HOST, suite
from harness.proxy import Proxy

CASES = json.loads((pathlib.Path(__file__).parent / "world/cases.json").read_text())


class Relay(http.server.BaseHTTPRequestHandler):
    """Passes a request on, and gives the response the head that its server has. It refuses HTTP/2."""

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(
                http.client.HTTPConnection(self.server.target, timeout=LIMIT)) as upstream:
            if self.path == self.server.closed_route:
                self.server.refused.append(body)
                self.send_error(503)
                return
            upstream.request("POST", self.path, body, dict(self.headers))
            response = upstream.getresponse()
            self.wfile.write(self.server.head.format(status=response.status).encode())
            while data := response.read1():
                self.wfile.write(data)

    def log_message(self, *_):
        pass


class Proxies(ForSomeLanguages):
    LANGUAGES = ("Python threads", "Python asyncio", "Go", "Java")
    MAY_FALL_BACK = True

    def driver_behind(self, head, closed_route=None):
        relay = self.enterContext(http.server.ThreadingHTTPServer((HOST, 0), Relay))
        relay.socket.listen(128)
        relay.target, relay.head, relay.closed_route, relay.refused = self.cluster.endpoints, head, closed_route, []
        threading.Thread(target=relay.serve_forever, args=(0.05,), daemon=True).start()
        self.addCleanup(relay.shutdown)
        return self.driver(endpoints=f"{HOST}:{relay.server_port}"), relay.refused

    def test_each_form_of_response(self):
        for case in CASES["responses"]:
            with self.subTest(case["name"]):
                driver, _ = self.driver_behind(case["head"])
                driver.do("watch_keys")
                driver.expect("watching")
                for _ in range(10):
                    driver.do("put")
                driver.expect("stored", 10)
                driver.expect("change", 10)
                self.assertEqual(driver.answer_to("lock", times=1)["reason"], "")

    def test_calls_go_singly_after_a_batch_got_the_error_of_a_proxy(self):
        driver, refused = self.driver_behind(CASES["responses"][0]["head"], closed_route="/v1/batch")

        def ended():
            return len(driver.events("stored") + driver.events("failed"))

        def put_many():
            goal = ended() + 40
            for _ in range(40):
                driver.do("put")
            wait_until("all have ended", lambda: ended() == goal)

        wait_until("it sends a batch", lambda: put_many() or refused)
        batches, unknown = len(refused), ["unknown"] * b"".join(refused).count(b"request_put")
        put_many()
        self.assertEqual((len(refused), [failure["kind"] for failure in driver.events("failed")]), (batches, unknown))


class Names(IsolatedScenario):
    def setUp(self):
        super().setUp()
        self.cluster = make_cluster(1, tls=True)
        self.tls = self.cluster.tls
        for file in self.tls.directory.glob("server-n1.*"):
            file.unlink()
        self.tls.issue("n1", "--host", HOST, "--host", "conclave.test")
        self.enterContext(self.cluster)
        path = self.tls.path
        self.files = {"cacert": path("ca.pem"), "cert": path("client-tester.pem"), "key": path("client-tester.key")}

    def issue(self, name, issuer, *extensions):
        path = self.tls.path
        signer = ("-CA", path(f"{issuer}.pem"), "-CAkey", path(f"{issuer}.key")) if issuer else ()
        openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-subj", f"/CN={name}", "-days", "1",
                "-keyout", path(f"{name}.key"), "-out", path(f"{name}.pem"), *signer,
                *(word for extension in extensions for word in ("-addext", extension)))
        return pathlib.Path(path(f"{name}.pem")).read_text()

    def test_each_order_of_a_chain(self):
        parts = {name: self.issue(name, issuer, "keyUsage=critical,keyCertSign")
                 for name, issuer in (("root", None), ("upper", "root"), ("lower", "upper"))}
        parts["own"] = self.issue("own", "lower", "basicConstraints=CA:FALSE", "extendedKeyUsage=clientAuth,serverAuth",
                                  f"subjectAltName=IP:{HOST}")
        directory, (server,) = self.tls.directory, self.cluster.servers
        (directory / "ca.pem").write_text((directory / "ca.pem").read_text() + parts["root"])
        (directory / "own.key").replace(directory / "server-n1.key")
        for case in CASES["chains"]:
            with self.subTest(case["name"]):
                # Both sides show this chain.
                server.kill()
                (directory / "server-n1.pem").write_text("".join(parts[name] for name in case["order"]))
                server.start()
                self.cluster.wait_healthy()
                driver = self.driver(cacert=directory / "root.pem", cert=directory / "server-n1.pem", key=directory / "server-n1.key")
                self.assertEqual(driver.answer_to("put")["event"], "stored")

    def drop_packets_at(self, address):
        """Linux ignores new connections while a listener's backlog is full."""
        self.enterContext(socket.create_server(address, backlog=0))
        self.enterContext(socket.create_connection(address, timeout=LIMIT))

    def test_each_name(self):
        if suite.OPTIONS.only_http1:
            self.skipTest("the proxy of this run has only one address")
        hosts = self.cluster.directory / "hosts"
        wrapper = with_hosts(self, hosts)
        for case in CASES["names"]:
            with self.subTest(case["name"]):
                # A resolver would put 127.0.0.1 first.
                way = self.enterContext(Proxy(self.cluster.servers, listen=("127.0.0.3", 0)))
                for address in case["dead"]:
                    self.drop_packets_at((address, way.port))
                hosts.write_text("".join(f"{address} {case['host']}\n" for address in (*case["dead"], "127.0.0.3")))
                # The timeout is over before a client has waited out the dead address. A busy machine may need several clients.
                start = functools.partial(self.driver, endpoints=f"{case['host']}:{way.port}", timeout=5, wrapper=wrapper, **self.files)
                wait_until("a first call works", lambda start=start: start().answer_to("put")["event"] == "stored")
