#!/usr/bin/env python3
"""Behind the manual's HAProxy and nginx, clients that know no other address get past a server that hangs.

balancers_test.py [--conclave BINARY] [unittest's arguments]
"""
import concurrent.futures
import contextlib
import os
import signal
import ssl
import subprocess
import time
import unittest
import urllib.request

import conclave
from harness import GIVEN_ADDRESSES_ONLY, balancers, suite
from harness.suite import OPTIONS
from harness.wait import wait_until

os.environ.update(GIVEN_ADDRESSES_ONLY)


@contextlib.contextmanager
def frozen(server):
    server.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        server.process.send_signal(signal.SIGCONT)


def leave_idle_connections(server, endpoint, cacert):
    """Requests pile up during a short freeze, and nginx keeps a connection for each."""
    def ask():
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
        opener.open(f"https://{endpoint}/version", timeout=60).close()

    context = ssl.create_default_context(cafile=cacert)
    with concurrent.futures.ThreadPoolExecutor(40) as pool, frozen(server):
        answers = [pool.submit(ask) for _ in range(40)]
        time.sleep(1)
    for answer in answers:
        answer.result()


class Balancers(unittest.TestCase):
    def check_that_a_frozen_server_is_skipped(self, name):
        servers, endpoint = self.enterContext(balancers.ALL[name](OPTIONS))
        cacert = servers.tls.path("ca.pem") if servers.tls else None
        client = self.enterContext(conclave.connect(endpoint, cacert=cacert))

        def locks_with_grpc():
            flags = ["--cacert", cacert] if cacert else []
            command = [OPTIONS.conclave, "lock", "grpc", "--endpoints", endpoint, *flags, "--", "true"]
            return subprocess.run(command, capture_output=True, timeout=60, check=False).returncode == 0

        def locks_with_json():
            with contextlib.suppress(conclave.Error), client.lock("json"):
                return True
            return False

        # The balancer does not tell which server it has chosen.
        for server in servers.servers:
            for works in locks_with_grpc, locks_with_json:
                wait_until(f"{works.__name__} succeeds before the freeze", works, limit=60)
            if name == "nginx":
                leave_idle_connections(server, endpoint, cacert)
            with frozen(server):
                began = time.monotonic()
                for works in locks_with_json, locks_with_grpc:
                    wait_until(f"{works.__name__} succeeds while {server.name} is frozen", works, limit=60)
                self.assertLess(time.monotonic() - began, 25, server.name)
            servers.wait_healthy()

    def test_haproxy(self):
        self.check_that_a_frozen_server_is_skipped("haproxy")

    def test_nginx(self):
        self.check_that_a_frozen_server_is_skipped("nginx")


if __name__ == "__main__":
    suite.main()
