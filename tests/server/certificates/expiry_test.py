#!/usr/bin/env python3
"""A client's connection ends with its certificate, and a client that has a new one goes on. So does one whose server restarts.

expiry_test.py [--conclave BINARY] [unittest's arguments]
"""
import http.client
import json
import ssl
import time

from mesh import PASSWORD, WORKLOAD, Mesh, showing

from harness import HOST, suite
from harness.calls import calls_started, encoded
from harness.child import Child
from harness.shell import wait_until

# Enough for a few programs to start and connect on a busy machine.
LIFE = 12


class Expiry(Mesh):
    def setUp(self):
        super().setUp()
        self.restart(*self.workload_ca)
        self.enable_access_control(WORKLOAD)
        self.ops = f"{HOST}:{self.ops_port}"

    def etcdctl(self, *arguments):
        command = ["etcdctl", "--endpoints", self.server.endpoint, "--dial-timeout=60s", "--cacert", self.tls.path("ca.pem"), *arguments]
        return self.enterContext(Child(command, env=self.environment | {"ETCDCTL_API": "3"}))

    def put_until_seen(self, value, *watches):
        for watch in watches:
            watch.wait_until(f"it sees {value}", lambda w=watch: self.admin("kv", "put", "payments/key", value) and value in w.output())

    def connect(self, files):
        context = ssl.create_default_context(cafile=self.tls.path("ca.pem"))
        context.load_cert_chain(files["cert"], files["key"])
        connection = http.client.HTTPSConnection(HOST, self.server.client_port, context=context, timeout=60)
        self.addCleanup(connection.close)
        connection.connect()
        return connection

    def test_the_connections_of_a_certificate_end_and_renewed_clients_lose_nothing(self):
        end = int(time.time()) + LIFE
        renewed, stale = (self.mesh.issue(name, [WORKLOAD], until=end) for name in ("renewed", "stale"))
        busy, streaming = self.connect(stale), self.connect(stale)
        streaming.request("POST", "/v3/watch", json.dumps({"create_request": {"key": encoded("payments/key")}}))
        stream = streaming.getresponse()
        watches = self.etcdctl(*showing(renewed), "watch", "payments/key"), self.start("kv", "watch", "payments/key", *showing(renewed))
        unrenewed = self.etcdctl(*showing(stale), "watch", "payments/key")
        holder = self.hold("payments/lock", *showing(renewed))
        self.put_until_seen("before", *watches, unrenewed)
        watches_before = calls_started(self.ops, "Watch", "Watch")
        self.mesh.issue("renewed", [WORKLOAD])

        # A busy client is told of the end in an answer, so that none of its writes has an unknown outcome.
        def is_told_to_close():
            busy.request("POST", "/v3/kv/put", json.dumps({"key": encoded("payments/busy")}))
            answer = busy.getresponse()
            self.assertEqual(answer.status, 200, answer.read())
            return answer.will_close
        wait_until("the busy connection ends", is_told_to_close)
        self.assertGreaterEqual(time.time(), end)
        with self.assertRaises(http.client.IncompleteRead):
            stream.read()
        wait_until("both watches have resumed", lambda: calls_started(self.ops, "Watch", "Watch") >= watches_before + 2)
        time.sleep(max(0, end + 5 - time.time()))  # Each connection has up to a second of its own, and two for its calls.
        self.put_until_seen("afterwards", *watches)
        self.assertNotIn("afterwards", unrenewed.output())
        self.assertIn(holder.token, self.admin("locks", "payments/lock"))
        self.assertIsNone(holder.process.poll())
        said = self.run_command("conclave", "kv", "get", "payments/key", *showing(stale), code=None).stderr
        self.assertRegex(said.splitlines()[-2], rf"the client certificate {stale['cert']} expired at \S+Z and has not been renewed")

    def test_the_watch_of_an_etcd_client_with_a_login_outlasts_restarts_of_its_only_server(self):
        watch = self.etcdctl("--user", f"app:{PASSWORD}", "watch", "payments/key")
        self.put_until_seen("before", watch)
        for how, end in ("stopped", self.server.stop), ("killed", self.server.kill):
            end()
            self.restart(*self.workload_ca)
            self.put_until_seen(how, watch)


if __name__ == "__main__":
    suite.main()
