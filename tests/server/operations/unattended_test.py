#!/usr/bin/env python3
"""Servers take renewed certificates without a signal, keep the old ones instead of bad ones, and have a name that clients can pin."""
import json
import os
import pathlib
import re
import signal
import socket
import ssl
import subprocess
import tempfile
import time
import unittest

from harness import HOST, cluster, suite
from harness.calls import call, metrics
from harness.renewal import Authority, MountedCertificates
from harness.suite import OPTIONS
from harness.wait import wait_until

LIMIT = 120
DAY = 86_400


def conclave(servers, *arguments, **variables):
    environment = {name: value for name, value in os.environ.items() if not name.startswith("CONCLAVE_")}
    return subprocess.run([servers.binary, *arguments], capture_output=True, text=True, timeout=LIMIT, check=False,
                          env=environment | {"CONCLAVE_ENDPOINTS": servers.endpoints} | variables)


class Renewal(unittest.TestCase):
    def start(self, count):
        self.servers = cluster.make(OPTIONS, count)
        self.addCleanup(self.servers.close)
        self.tls = self.servers.tls = MountedCertificates(self.servers.directory / "tls", life=DAY)
        for server in self.servers.servers:
            self.tls.renew(server.name)
        self.servers.start()
        return self.servers.servers[-1]

    def issue(self, name, authority=None, begins=0, life=DAY, **more):
        now = int(time.time())
        return (authority or self.tls.issuer).issue(name, now + begins, now + begins + life, **more)

    @staticmethod
    def ends(server, port):
        return int(next(value for name, value in metrics(server).items()
                        if name.startswith(f'conclave_certificate_end_seconds{{port="{port}"') and "tls.crt" in name))

    def renew(self, *servers):
        """Each call gives the certificates an end of their own."""
        self.tls.life += DAY
        ends = {server: self.tls.renew(server.name) for server in servers}
        wait_until("the servers have the new files", lambda: all(self.ends(server, port) == ends[server] for server in servers
                                                                 for port in ("client", "peer")), LIMIT, pause=0.2)

    @staticmethod
    def refusals(server):
        return " ".join(each["text"] for each in call(server, "/v1/cluster/status").get("findings", [])
                        if each["name"] == "certificate_refused")

    def wait_for_refusal(self, server, words):
        wait_until(f"a finding says {words!r}", lambda: words in self.refusals(server), LIMIT, pause=0.2)

    def restart_and_write_through(self, restarted, other):
        """In a cluster of two, a write needs new links in both directions."""
        restarted.stop()
        restarted.start()
        wait_until("a write succeeds", lambda: call(other, "/v3/kv/put", key="YQ=="), LIMIT, pause=0.2)

    def presented_by(self, server):
        with (socket.create_connection((HOST, server.client_port), timeout=LIMIT) as plain,
              self.tls.context().wrap_socket(plain, server_hostname=HOST) as connection):
            return connection.getpeercert(binary_form=True)

    def test_the_ca_is_changed_by_the_steps_of_the_manual(self):
        last = self.start(2)
        old, new = self.tls.issuer, Authority(self.tls.directory / "second-ca")
        for self.tls.trusted, self.tls.issuer in ([old, new], old), ([old, new], new), ([new], new):
            self.tls.renew(self.tls.CLIENT)
            self.renew(*self.servers.servers)
        self.restart_and_write_through(self.servers.servers[0], last)
        self.tls.mount(self.tls.CLIENT, self.issue(self.tls.CLIENT, old))
        with self.assertRaises(OSError):
            call(last, "/v1/cluster/status")

    def test_a_certificate_waits_for_its_key(self):
        server = self.start(1)
        before, issued = self.presented_by(server), self.issue(server.name)
        certificate, key, _ = map(pathlib.Path, self.tls.files(server.name))
        certificate.write_text(issued["tls.crt"])
        self.wait_for_refusal(server, "does not match")
        self.assertEqual(self.presented_by(server), before)
        key.write_text(issued["tls.key"])
        wait_until("the finding ends", lambda: not self.refusals(server), LIMIT, pause=0.2)
        self.assertEqual(self.presented_by(server), ssl.PEM_cert_to_DER_cert(issued["tls.crt"]))

    def test_a_server_that_could_not_come_back_gets_no_permit_to_stop(self):
        last = self.start(3)
        flags = self.servers.client_arguments()
        wait_until("feature level 14", lambda: '"14"' in conclave(self.servers, "settings", "-o", "json", *flags).stdout, LIMIT)
        certificate = pathlib.Path(self.tls.files(last.name)[0])
        certificate.write_text(self.issue(last.name)["tls.crt"])
        refused = conclave(self.servers, "member", "may-stop", last.name, "--wait", "2s", *flags)
        self.assertIn("its TLS files need repair", refused.stderr)
        self.assertNotEqual(refused.returncode, 0)
        self.tls.renew(last.name)
        self.assertEqual(conclave(self.servers, "member", "may-stop", last.name, "--wait", "1m", *flags).returncode, 0)
        last.kill()
        self.assertIn("may not have been checked", conclave(self.servers, "member", "may-stop", last.name, "--wait", "1m", *flags).stderr)

    def test_the_client_port_takes_no_certificate_that_is_only_for_clients(self):
        server = self.start(1)
        before = self.presented_by(server)
        self.tls.mount(server.name, self.issue(server.name, usages="clientAuth"))
        server.process.send_signal(signal.SIGHUP)
        self.wait_for_refusal(server, "the client port keeps its old certificates")
        self.assertEqual(self.presented_by(server), before)

    def test_a_certificate_from_a_ca_that_expires_first_gets_a_warning(self):
        with tempfile.TemporaryDirectory() as directory:
            def warnings(*arguments):
                return subprocess.run([OPTIONS.conclave, "cert", *arguments, "--dir", directory], capture_output=True, text=True,
                                      timeout=LIMIT, check=True).stderr
            warnings("init", "--days", "30")
            self.assertIn("the CA expires in", warnings("issue", "n1", "--peer"))
            self.assertEqual(warnings("issue", "n2", "--peer", "--days", "30"), "")

    def test_a_certificate_is_taken_once_it_becomes_valid(self):
        server = self.start(1)
        issued = self.issue(server.name, begins=6)
        self.tls.mount(server.name, issued)
        expected = ssl.PEM_cert_to_DER_cert(issued["tls.crt"])
        # A certificate that is presented too early fails the handshake, and that must not be waited out.
        def is_presented():
            try:
                return self.presented_by(server) == expected
            except ssl.SSLCertVerificationError as error:
                raise AssertionError(error) from None
        wait_until("it is presented", is_presented, LIMIT, pause=0.2)

    def test_a_peer_certificate_that_the_others_would_refuse_is_not_taken(self):
        server = self.start(2)
        # The client port gets files of its own, so that the test can still ask.
        self.tls.renew("steady")
        usual = self.tls.server_arguments
        self.tls.server_arguments = lambda name: usual("steady")[:3] + usual(name)[3:]
        self.restart_and_write_through(server, server)
        before = self.ends(server, "peer")
        stranger = Authority(self.tls.directory / "staging-ca")
        for words, issued in (("unable to get local issuer", self.issue(server.name, stranger, life=2 * DAY)),
                              ("purpose", self.issue(server.name, usages="serverAuth", life=2 * DAY)),
                              ("has expired", self.issue(server.name, begins=-2 * DAY)),
                              ("does not name this server", self.issue("another", life=2 * DAY))):
            self.tls.mount(server.name, issued)
            server.process.send_signal(signal.SIGHUP)
            self.wait_for_refusal(self.servers.servers[0], words)
        pathlib.Path(self.tls.files(server.name)[1]).unlink()
        self.wait_for_refusal(server, "No such file")
        self.assertEqual(self.ends(server, "peer"), before)
        self.restart_and_write_through(self.servers.servers[0], server)
        self.tls.renew(server.name)
        wait_until("the finding ends", lambda: not self.refusals(server), LIMIT, pause=0.2)

    def test_servers_that_trust_only_each_others_ca_still_start_and_renew(self):
        self.start(2)
        first, second = self.servers.servers
        own = {first: self.tls.issuer, second: Authority(self.tls.directory / "second-ca")}
        self.tls.renew("steady")
        usual = self.tls.server_arguments
        self.tls.server_arguments = lambda name: usual("steady")[:3] + usual(name)[3:]

        def mount(server, other, life):
            self.tls.mount(server.name, self.issue(server.name, own[server], life=life) | {"ca.crt": own[other].certificate})

        mount(first, second, DAY)
        mount(second, first, DAY)
        first.stop()
        first.start()
        self.restart_and_write_through(second, first)
        self.wait_for_refusal(first, "may refuse")
        before = self.ends(first, "peer")
        mount(first, second, 2 * DAY)
        wait_until("it is renewed", lambda: self.ends(first, "peer") > before, LIMIT, pause=0.2)


class Names(unittest.TestCase):
    def test_the_name_tells_apart_two_clusters_with_the_same_join(self):
        servers = cluster.make(OPTIONS, 2)
        self.addCleanup(servers.close)

        def found_anew(directory):
            for server in servers.servers:
                server.stop()
                server.data = servers.directory / directory / server.name
                server.data.parent.mkdir(exist_ok=True)
            servers.start()
            status = wait_until("status answers", lambda: re.search(r"cluster (\w+)\n.*CONCLAVE_CLUSTER_ID=(\S+)\n",
                                                                    conclave(servers, "status").stdout), LIMIT)
            return status.groups()

        def locks_with(pin, timeout):
            return conclave(servers, "lock", "--timeout", timeout, "a", "--", "true", CONCLAVE_CLUSTER_ID=pin)

        (production_id, production), (staging_id, staging) = found_anew("production"), found_anew("staging")
        self.assertEqual(production_id, staging_id)
        for pin in staging, staging_id:
            self.assertEqual(locks_with(pin, "60s").returncode, 0)
        self.assertEqual(locks_with(production, "2s").returncode, 69)

    def test_zones_that_differ_in_case_are_one(self):
        servers = cluster.make(OPTIONS, 3)
        zones, usual = {"n1": "us-east-1a", "n2": "US-EAST-1A", "n3": "b"}, servers.command
        servers.command = lambda server: [*usual(server), "--zone", zones[server.name]]
        with servers:
            wait_until("all zones are known", lambda: all(
                each.get("zone") for each in json.loads(conclave(servers, "status", "-o", "json").stdout)["cluster"]["servers"]), LIMIT)
            wait_until("status warns", lambda: "zone us-east-1a: n1, n2\ndoes not survive the loss of zone us-east-1a"
                       in conclave(servers, "status").stdout, LIMIT)


if __name__ == "__main__":
    suite.main()
