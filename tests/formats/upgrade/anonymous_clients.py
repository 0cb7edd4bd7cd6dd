#!/usr/bin/env python3
"""An upgrade of servers that have TLS beyond loopback, but ask for no certificate: their clients are never turned away.

anonymous_clients.py [--conclave BINARY]
"""
import hashlib
import sys

from steps import Problem, expect, main
from upgrade import MixedCluster, build_of

from harness.codes import PERMISSION, USAGE
from harness.exposed import ExposedCluster, enter_own_network
from harness.releases import commit_of
from harness.wait import wait_until

RELEASE = commit_of("0.7.0")  # the last one that served such clients by default
CURE = {"CONCLAVE_ALLOW_ANONYMOUS": "true"}


class Servers(MixedCluster, ExposedCluster):
    def __init__(self, binary):
        super().__init__(3, binary)
        self.anonymous = "--cacert", self.tls.path("ca.pem")
        password = self.directory / "root.txt"
        password.write_text("a long root password\n")
        self.auth_init = "auth", "init", "--new-password-file", password, *self.anonymous
        self.as_root = "--user", "root", "--password-file", password, *self.anonymous


def files_of(server):
    return {path: hashlib.sha256(path.read_bytes()).digest() for path in server.data.rglob("*") if path.is_file()}


def expect_refusal_to_start(server, binary, step="CONCLAVE_ALLOW_ANONYMOUS=true"):
    # Until a server has recorded that it has caught up, it counts as one that joins.
    wait_until("it has caught up", lambda: not (server.data / "never-caught-up").exists())
    server.stop()
    before = files_of(server)
    server.binary = binary
    server.start()
    code = server.process.wait(timeout=60)
    if code != USAGE or step not in server.log_tail() or server.out.read_text():
        raise Problem(f"{server.name} ended with {code}: {server.log_tail()}")
    if files_of(server) != before:
        raise Problem(f"{server.name} has changed its directory")


def without_access_control(old, new):
    with Servers(old) as cluster:
        first = cluster.servers[0]
        expect(old, first, "kv", "put", "key", "value", *cluster.anonymous)
        expect_refusal_to_start(first, new)
        cluster.replace([first], old)
        expect(old, first, "kv", "get", "key", *cluster.anonymous, says="value")
        print("the new server exits with the cure, and the old one starts again on the same data", flush=True)

        cluster.environment |= CURE
        for binary in old, new:
            cluster.replace_together(binary)
            for server in cluster.servers:
                expect(old, server, "kv", "get", "key", *cluster.anonymous, says="value")
        print("both releases start with the cure, and serve anonymous clients", flush=True)

        cluster.environment = {}
        expect_refusal_to_start(first, new)
        cluster.environment |= CURE
        cluster.replace([first], new)
        expect(new, first, *cluster.auth_init)
        cluster.environment = {}
        cluster.replace([first], new)
        expect(old, first, "kv", "get", "key", *cluster.as_root, says="value")
        print("the cure can be removed after `auth init`, and not before", flush=True)


def with_access_control(old, new):
    with Servers(old) as cluster:
        expect(old, cluster.servers[0], *cluster.auth_init)
        for server in cluster.servers:
            expect(old, server, "kv", "put", "key", "value", *cluster.as_root)
        cluster.replace_together(new)
        for server in cluster.servers:
            expect(old, server, "kv", "get", "key", *cluster.as_root, says="value")
            expect(old, server, "kv", "get", "key", *cluster.anonymous, code=PERMISSION)
        print("a cluster with access control needs no cure", flush=True)


def run(options):
    old = str(build_of(RELEASE))
    without_access_control(old, options.conclave)
    with_access_control(old, options.conclave)


if __name__ == "__main__":
    enter_own_network()
    sys.exit(main(run, __doc__))
