#!/usr/bin/env python3
"""An upgrade of servers whose workloads were served without access control: those are never turned away.

workloads.py [--conclave BINARY]
"""
import shutil
import subprocess
import sys

from anonymous_clients import expect_refusal_to_start
from steps import expect, main
from upgrade import MixedCluster, build_of

from harness.calls import fetch
from harness.releases import commit_of
from harness.wait import wait_until
from harness.workloads import WorkloadAuthority

RELEASE = commit_of("0.8.0")  # the last one that served them
USER = "spiffe://corp.example/ns/payments/sa/checkout"
STEP = "add the workloads as users"


class Servers(MixedCluster):
    def __init__(self, binary):
        super().__init__("conclave", 3, binary, tls=True)
        self.mesh = WorkloadAuthority(self.directory / "mesh")

    def command(self, server):
        return [*super().command(server), "--workload-ca", str(self.mesh.bundle)]


def run(options):
    old, new = str(build_of(RELEASE)), options.conclave
    with Servers(old) as cluster:
        first, _, third = cluster.servers
        files = cluster.mesh.issue("pod", [USER])
        pod = "--cacert", cluster.tls.path("ca.pem"), "--cert", files["cert"], "--key", files["key"]
        expect(old, first, "kv", "put", "payments/key", "value", *pod)
        expect_refusal_to_start(first, new, STEP)
        cluster.replace([first], old)
        print("the new server exits with the step, and the old one starts again on the same data", flush=True)

        third.stop()
        shutil.rmtree(third.data)
        third.binary = new
        third.start()
        wait_until("it names the step", lambda: STEP in third.log.read_text(), 60)
        assert fetch(third, "/readyz").status == 503
        doctor = [old, "doctor", "-o", "json", "--endpoints", first.endpoint, *cluster.client_arguments()]
        wait_until("the old leader names it", lambda: b"clients_refused" in subprocess.run(doctor, capture_output=True).stdout, 60)
        expect(old, first, "kv", "get", "payments/key", *pod, says="value")
        print("a new server with an empty directory stays unready, and doctor says so", flush=True)

        password = cluster.directory / "root.txt"
        password.write_text("a long root password\n")
        for step in (("namespace", "create", "payments"), ("user", "add", USER, "--namespace", "payments", "--no-password"),
                     ("auth", "init", "--new-password-file", password)):
            expect(old, first, *step, *cluster.client_arguments())
        for server in cluster.servers:
            expect(old, server, "kv", "put", "payments/key", "value", *pod)
        for server in cluster.servers:
            cluster.replace([server], new)
            expect(old, server, "kv", "get", "payments/key", *pod, says="value")
        print("after the step, the workload is served by both releases", flush=True)


if __name__ == "__main__":
    sys.exit(main(run, __doc__))
