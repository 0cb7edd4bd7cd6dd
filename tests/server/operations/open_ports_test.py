#!/usr/bin/env python3
"""Servers beyond loopback: what a caller without a certificate or a login gets, and how an operator lets clients in.

open_ports_test.py [--conclave BINARY] [unittest's arguments]
"""
import json
import shutil
import ssl

from harness import cluster, suite
from harness.advice import Advice
from harness.calls import encoded, fetch
from harness.codes import FALSE, PERMISSION, USAGE
from harness.exposed import ExposedCluster, admin_socket, enter_own_network
from harness.shell import CONCLAVE, wait_until

ROOT_LOGIN = "--user", "root", "--password-file", "root.txt"
NEW_PASSWORD = "--new-password-file", "root.txt"
CURE = "conclave auth init --endpoints unix:"
KEY = {"key": encoded("db/password")}


class OpenPorts(Advice):
    def setUp(self):
        super().setUp()
        (self.directory / "root.txt").write_text("a long root password\n")

    def start_exposed(self, nodes, *flags):
        self.cluster = ExposedCluster(nodes, CONCLAVE, *flags)
        self.addCleanup(self.cluster.close)
        self.environment |= {"CONCLAVE_ENDPOINTS": self.cluster.endpoints, "CONCLAVE_CACERT": self.cluster.tls.path("ca.pem")}
        for server in self.cluster.servers:
            server.start()
        for server in self.cluster.servers:
            wait_until("it listens", server.listening)
        if nodes == 1:
            self.cluster.wait_healthy()
        return self.cluster.servers[0]

    def as_admin(self, server, *arguments):
        return self.conclave(*arguments, "--endpoints", admin_socket(server))

    def as_stranger(self, server, path, body=None, **more):
        context = ssl.create_default_context(cafile=self.cluster.tls.path("ca.pem"))
        return fetch(f"https://{server.endpoint}", path, body, context=context, **more)

    def findings(self, *flags):
        return {each["name"]: each["text"] for each in self.json("doctor", *flags, code=None)["findings"]}

    def test_a_stranger_gets_only_probes_and_metrics(self):
        server = self.start_exposed(1)
        self.as_admin(server, "kv", "put", "db/password", "secret")
        for path, body in (("/v3/kv/range", KEY), ("/v3/kv/range", KEY | {"serializable": True}), ("/v3/kv/put", KEY),
                           ("/v3/kv/deleterange", KEY), ("/v3/watch", {"create_request": KEY}), ("/v3/maintenance/snapshot", {}),
                           ("/v3/cluster/member/list", {}), ("/v3/auth/user/add", {"name": "root", "password": "mine"}),
                           ("/v1/cluster/status", {}), ("/v1/session/close", {}),
                           ("/v1/batch", f"/v3/kv/range {json.dumps(KEY)}\n".encode())):
            with self.subTest(path):
                self.assertIn(CURE, self.as_stranger(server, path, body, limit=10).text)
        for command in (("kv", "get", "db/password"), ("kv", "put", "db/password", "mine"), ("status",), ("auth", "init", *NEW_PASSWORD),
                        ("kv", "get", "db/password", *ROOT_LOGIN)):
            with self.subTest(command):
                self.assertIn(CURE, self.refusal(*command, code=PERMISSION))
        for command in ("lock",), ("elect",), ("pool", "serve"), ("queue", "work"):
            with self.subTest(command):
                self.assertIn(CURE, self.refusal(*command, "a", "--", "true", code=PERMISSION))
        for command in ("group", "join", "a", "b"), ("queue", "put", "a", "b"), ("queue", "take", "a"), ("group", "watch", "a"):
            with self.subTest(command):
                self.assertIn(CURE, self.refusal(*command, code=PERMISSION))
        self.assertEqual(self.as_admin(server, "kv", "get", "db/password"), "secret\n")
        for path in "/livez", "/readyz", "/health", "/metrics", "/version":
            self.assertEqual(self.as_stranger(server, path).status, 200, path)

    def test_a_new_cluster_with_only_passwords(self):
        first = self.start_exposed(3)
        self.assertIn("unix:DATA_DIRECTORY/admin", self.refusal("init", code=PERMISSION))
        self.assertNotIn("n2", self.as_stranger(first, "/v1/cluster/status", {}).text)
        self.as_admin(first, "init")
        self.cluster.wait_healthy()
        # A server that has never had access control must still start again.
        self.assertEqual(first.stop(), 0)
        first.start()
        self.cluster.wait_healthy()
        self.as_admin(first, "auth", "init", *NEW_PASSWORD)
        for server in self.cluster.servers:
            self.conclave("kv", "put", "key", "value", *ROOT_LOGIN, "--endpoints", server.endpoint)
            self.refusal("kv", "get", "key", "--endpoints", server.endpoint, code=PERMISSION)

    def test_a_certificate_is_enough(self):
        server = self.start_exposed(1)
        server.stop()
        self.cluster.flags = ["--client-ca", self.cluster.tls.path("ca.pem")]
        server.start()
        self.cluster.wait_healthy()
        self.conclave("kv", "put", "key", "value", *self.cluster.client_arguments())
        self.assertFalse({"client_port_open", "peer_port_open", "clients_refused"} & set(self.findings(*self.cluster.client_arguments())))

    def test_disabling_access_control_opens_nothing(self):
        server = self.start_exposed(1)
        self.as_admin(server, "auth", "init", *NEW_PASSWORD)
        self.assertIn("would refuse all clients", self.refusal("auth", "disable", *ROOT_LOGIN, code=FALSE))
        watch = self.start("kv", "watch", "key", *ROOT_LOGIN)
        wait_until("it watches", lambda: self.conclave("kv", "put", "key", "before", *ROOT_LOGIN) and "before" in watch.output())
        self.as_admin(server, "auth", "disable")
        self.as_admin(server, "kv", "put", "key", "afterwards")
        self.assertEqual(watch.wait(), PERMISSION)
        self.assertNotIn("afterwards", watch.output())
        self.refusal("kv", "get", "key", code=PERMISSION)

    def test_an_empty_server_does_not_shut_the_clients_of_its_cluster_out(self):
        first = self.start_exposed(3, "--allow-anonymous")
        servers = self.cluster
        _, second, third = servers.servers
        self.as_admin(first, "init")
        servers.wait_healthy()
        self.conclave("kv", "put", "key", "value")
        third.stop()
        shutil.rmtree(third.data)
        servers.flags = []
        third.start()
        wait_until("it names the cure", lambda: "event=clients_shut_out" in third.log.read_text())
        wait_until("it has been readmitted", lambda: "tolerates 1" in self.conclave("status", "--endpoints", first.endpoint, code=None))
        self.assertEqual(self.as_stranger(third, "/readyz").status, 503)
        second.stop()
        self.conclave("kv", "put", "key", "newer", "--endpoints", f"{third.endpoint},{first.endpoint}")
        self.as_admin(first, "auth", "init", *NEW_PASSWORD)
        servers.wait_healthy()

    def test_advice_for_clients_refused(self):
        server = self.start_exposed(1)
        (command,) = self.advice_for("clients_refused", "--endpoints", admin_socket(server))
        self.type(f"{self.fill(command, {'DATA_DIRECTORY': server.data})} {' '.join(NEW_PASSWORD)}")
        self.wait_healed("clients_refused", *ROOT_LOGIN)

    def test_advice_for_client_port_open(self):
        server = self.start_exposed(1, "--allow-anonymous")
        self.conclave("kv", "put", "db/password", "secret")
        self.assertIn("event=open_to_all port=client", server.log.read_text())
        (command,) = self.advice_for("client_port_open")
        self.assertIn("client port of n1", self.conclave("doctor", code=FALSE))
        self.type(f"{self.fill(command, {})} {' '.join(NEW_PASSWORD)}")
        self.wait_healed("client_port_open", *ROOT_LOGIN)
        self.assertIn("user name is empty", json.loads(self.as_stranger(server, "/v3/kv/range", KEY).text)["message"])

    def test_a_peer_port_without_tls_needs_its_flag_and_is_named(self):
        client, peer = cluster.free_ports(2)
        start = "start", "--client-listen", f"127.0.0.1:{client}", "--peer-listen", f"0.0.0.0:{peer}"
        self.assertIn("needs --peer-cert", self.refusal(*start, "--allow-anonymous", code=USAGE))
        self.start(*start, "--insecure-plaintext").wait_for("ready ")
        self.environment["CONCLAVE_ENDPOINTS"] = f"127.0.0.1:{client}"
        self.wait_for_finding("peer_port_open")
        self.conclave("auth", "init", *NEW_PASSWORD)
        self.assertIn("peer port of default", self.findings(*ROOT_LOGIN)["peer_port_open"])


if __name__ == "__main__":
    enter_own_network()
    suite.main()
