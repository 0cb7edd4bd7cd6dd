#!/usr/bin/python3
"""Spares and permits in a cluster that is upgraded from version 0.2 and goes back: they are refused before feature level 8.

spares.py [--conclave BINARY] [--before BINARY]
"""
import json
import sys

from backups import RELEASE, Problem, expect, main
from upgrade import MixedCluster, build_of

from harness import HOST
from harness.cluster import free_ports
from harness.wait import wait_until


def run(options):
    old, new = str(options.before or build_of(RELEASE)), options.conclave
    with MixedCluster("conclave", 3, old) as cluster:
        first, second, last = cluster.servers
        add_spare = ["member", "add", f"s1={HOST}:{free_ports(1)[0]}", "--spare"]

        def level():
            return int(json.loads(expect(new, first, "settings", "-o", "json"))["feature_level"])

        def expect_not_yet():
            for server in (first, last):
                for command in (add_spare, ["member", "set", "n2", "--spare"], ["member", "may-stop", "n2"],
                                ["member", "may-stop", "n2", "--cancel"], ["setting", "replace-after", "1m"]):
                    expect(new, server, *command, code=1, says="NOT_YET")
            if "s1" in expect(old, first, "member", "ls"):
                raise Problem("the refused spare is a member")

        wait_until("feature level 7", lambda: level() == 7)
        cluster.replace([first, second], new)
        if cluster.leader() is not last:
            expect(new, cluster.leader(), "leader", "transfer", last.name)
        wait_until("the old server leads", lambda: cluster.leader() is last)
        expect_not_yet()
        print("under an old leader, spares and permits are refused", flush=True)

        expect(new, first, "setting", "feature-level", "hold")
        cluster.replace([last], new)
        expect_not_yet()
        cluster.replace(cluster.servers, old)
        expect(old, first, "kv", "put", "key", "value")
        print("while the level is held, they are refused and the servers go back", flush=True)

        cluster.replace(cluster.servers, new)
        expect(new, first, "setting", "feature-level", "raise")
        wait_until("feature level 8", lambda: level() >= 8)
        expect(new, first, *add_spare)
        expect(new, first, "member", "may-stop", "n2")
        expect(old, first, "member", "ls", says="replica")
        expect(old, first, "status", says="n2 has had a permit")
        print("at level 8 they work, and the old command line shows them", flush=True)


if __name__ == "__main__":
    sys.exit(main(run, __doc__, RELEASE))
