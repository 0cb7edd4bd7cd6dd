#!/usr/bin/env python3
"""The manual's table of who may connect: each setting against each kind of caller, directly and through the shipped proxies.

who_may_connect_test.py [--conclave BINARY] [unittest's arguments]
"""
import itertools
import json
import sys

from mesh import PASSWORD, WORKLOAD, Mesh, showing

from harness import HOST, ROOT, SKIPPED, balancers, cluster, suite
from harness.calls import encoded
from harness.codes import OK, PERMISSION, UNAVAILABLE
from harness.exposed import enter_own_network
from harness.shell import CONCLAVE

CALLERS = "anonymous", "password", "certificate", "workload"
READABLE_KEYS = {"all": ["payments/key", "search/key"], "user": ["payments/key"], "none": []}
EVERYWHERE = {"host": "0.0.0.0"}


def rows_of_manual():
    """Returns the keys that each caller may read, by the first two cells of the row."""
    section = (ROOT / "docs/operate/running.md").read_text().partition("### Who may connect")[2].partition("\n### ")[0]
    rows = [[cell.strip() for cell in line.strip("|").split("|")] for line in section.splitlines() if line.startswith("|")]
    return {(row[0], row[1]): dict(zip(CALLERS, map(READABLE_KEYS.__getitem__, row[2:]), strict=True)) for row in rows[2:]}


class WhoMayConnect(Mesh):
    def setUp(self):
        super().setUp()
        self.tls.issue("proxy", "--host", HOST)
        login = "--user", f"app:{PASSWORD}"
        app, pod = showing(self.client_certificate("app")), showing(self.mesh.issue("pod", [WORKLOAD], subject="/CN=root"))
        self.flags_of_curl = dict(zip(CALLERS, ((), login, app, pod), strict=True))
        self.flags_of_conclave = self.flags_of_curl | {"password": ("--user", "app", "--password-file", "password")}
        # nginx shows this one, which is the worst that it can be given.
        self.client_certificate("root")

    def settings(self):
        """Returns every way to start the server that a row's first cell stands for."""
        client, workload, anonymous = self.client_ca, self.workload_ca, ("--allow-anonymous",)
        on_any_address = lambda *flags: [(flags, {}), (flags, EVERYWHERE)]  # noqa: E731
        return {
            "loopback": [((), {}), ((), {"has_tls": False})],
            "`--allow-anonymous` or `--insecure-plaintext`": [(anonymous, EVERYWHERE),
                                                              (("--insecure-plaintext",), EVERYWHERE | {"has_tls": False})],
            "TLS, with or without `--workload-ca`": [((), EVERYWHERE), (workload, EVERYWHERE)],
            "`--client-ca`, with or without `--workload-ca`": [*on_any_address(*client), *on_any_address(*client, *workload),
                                                               ((*client, *workload, *anonymous), EVERYWHERE)],
            "nginx, before TLS or `--client-ca`": [((), EVERYWHERE), *on_any_address(*client), ((*client, *workload), EVERYWHERE)],
            "nginx, before loopback or `--allow-anonymous`": [((), {}), (anonymous, EVERYWHERE)],
            "no CA": [*on_any_address(), (anonymous, EVERYWHERE), ((), {"has_tls": False})],
            "`--client-ca`": on_any_address(*client),
            "`--workload-ca`": on_any_address(*workload),
            "both CAs": on_any_address(*client, *workload),
            "nginx": [*on_any_address(), *on_any_address(*client), ((*client, *workload), EVERYWHERE)],
        }

    def haproxy(self, port):
        changes = {"10.0.0.1:2379": f"{self.server.endpoint} port {self.ops_port}", "bind :2379": f"bind {HOST}:{port}",
                   "    server n2 10.0.0.2:2379\n    server n3 10.0.0.3:2379\n": ""}
        path = balancers.configuration("haproxy.cfg", self.servers, changes)
        return balancers.listening([balancers.program("haproxy"), "-db", "-n", "100", "-f", path], port)

    def nginx(self, port):
        changes = {"10.0.0.1:2379": self.server.endpoint, "        server 10.0.0.2:2379;\n        server 10.0.0.3:2379;\n": "",
                   "# grpc_ssl_cert": "grpc_ssl_cert", "# proxy_ssl_cert": "proxy_ssl_cert", "client-proxy": "client-root"}
        return balancers.listening(balancers.nginx_command(self.servers, port, changes), port)

    def reads_by_grpc(self, url, caller, key):
        environment = self.environment
        if url.startswith("http://"):
            self.environment = {name: value for name, value in environment.items() if name != "CONCLAVE_CACERT"}
        done = self.run_command(CONCLAVE, "kv", "get", key, "--endpoints", url, *self.flags_of_conclave[caller], code=None)
        self.environment = environment
        self.assertIn(done.returncode, (OK, PERMISSION, UNAVAILABLE), done.stderr)
        return done.stdout == "secret\n"

    def curl(self, url, caller, *more):
        return self.run_command("curl", "-s", "-m", "60", "--cacert", self.tls.path("ca.pem"), *self.flags_of_curl[caller], *more, url,
                                code=None).stdout

    def reads_by_json(self, url, caller, key, *more):
        return encoded("secret") in self.curl(f"{url}/v3/kv/range", caller, "-d", json.dumps({"key": encoded(key)}), *more)

    def reads_in_batch(self, url, caller, key, *more):
        body = f"/v3/kv/range {json.dumps({'key': encoded(key)})}\n"
        return encoded("secret") in self.curl(f"{url}/v1/batch", caller, "--data-binary", body, *more)

    def check(self, url, expected):
        ways = {"gRPC": self.reads_by_grpc, "JSON": lambda *what: self.reads_by_json(*what, "--http1.1"), "batch": self.reads_in_batch}
        for (way, reads), caller in itertools.product(ways.items(), CALLERS):
            if url.startswith("https://") or caller in ("anonymous", "password"):
                with self.subTest(url=url, way=way, caller=caller):
                    self.assertEqual([key for key in READABLE_KEYS["all"] if reads(url, caller, key)], expected[caller])

    def check_rows(self, access_control):
        rows = {name: callers for (name, state), callers in rows_of_manual().items() if state == access_control}
        self.assertGreaterEqual(len(rows), 5)
        for name, expected in rows.items():
            for flags, more in self.settings()[name]:
                self.restart(*flags, **more)
                (port,) = cluster.free_ports(1)
                scheme, is_nginx = "https" if more.get("has_tls", True) else "http", name.startswith("nginx")
                with self.subTest(row=name, flags=flags, **more), (self.nginx if is_nginx else self.haproxy)(port) as proxy:
                    self.check(f"{scheme}://{proxy}", expected)
                    if is_nginx:
                        self.assertEqual(self.curl(f"https://{proxy}/readyz", "anonymous"), "ok\n")
                    else:
                        self.check(f"{scheme}://{self.server.endpoint}", expected)

    def fill_keys(self):
        self.restart()
        for key in READABLE_KEYS["all"]:
            self.admin("kv", "put", key, "secret")

    def test_the_table_is_short_and_complete(self):
        self.assertLessEqual(len(rows_of_manual()), 12)
        self.assertEqual({name for name, _ in rows_of_manual()}, set(self.settings()))

    def test_without_access_control(self):
        self.fill_keys()
        self.check_rows("off")

    def test_with_access_control(self):
        self.fill_keys()
        self.enable_access_control(WORKLOAD)
        self.check_rows("on")

    def test_either_header_marks_only_its_own_request_as_a_proxys(self):
        self.fill_keys()
        self.restart(*self.client_ca)
        url, body = f"https://{self.server.endpoint}", json.dumps({"key": encoded("payments/key")})
        for has_access_control in False, True:
            # curl sends a header that ends with a semicolon without a value.
            for header, version in itertools.product(("Forwarded: for=192.0.2.1", "x-forwarded-for;"), ("--http1.1", "--http2")):
                with self.subTest(has_access_control=has_access_control, header=header, version=version):
                    again = "--cacert", self.tls.path("ca.pem"), *self.flags_of_curl["certificate"], version, "-d", body
                    both = self.curl(f"{url}/v3/kv/range", "certificate", version, "-H", header, "-d", body, f"{url}/v3/kv/range",
                                     "--next", *again)
                    self.assertEqual((both.count('"code"'), both.count(encoded("secret"))), (1, 1), both)
                    self.assertLess(both.index('"code"'), both.index(encoded("secret")))
            socket = "--unix-socket", f"{self.server.data}/admin"
            self.assertTrue(self.reads_by_json("http://localhost", "anonymous", "payments/key", *socket))
            self.assertFalse(self.reads_by_json("http://localhost", "anonymous", "payments/key", *socket, "-H", "Forwarded: for=unknown"))
            if not has_access_control:
                self.enable_access_control()


if __name__ == "__main__":
    if not (balancers.program("nginx") and balancers.program("haproxy")):
        print("skipped: nginx or HAProxy is missing")
        sys.exit(SKIPPED)
    enter_own_network()
    suite.main()
