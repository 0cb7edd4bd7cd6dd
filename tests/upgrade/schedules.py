#!/usr/bin/python3
"""Schedules in a cluster that is upgraded from version 0.2. They are refused until feature level 8, and leave nothing
that keeps the servers from going back.

schedules.py [--conclave BINARY] [--before BINARY]
"""
import json
import sys

from backups import RELEASE, expect, main
from upgrade import MixedCluster, build_of

from harness.wait import wait_until

CREATE = ("schedule", "create", "team/tick", "@every 1s", "--queue", "team/q")


def run(options):
    old, new = str(options.before or build_of(RELEASE)), options.conclave
    with MixedCluster("conclave", 3, old) as cluster:
        first, second, last = cluster.servers

        def level():
            return int(json.loads(expect(new, first, "settings", "-o", "json"))["feature_level"])

        def expect_not_yet():
            for server in (first, last):
                expect(new, server, *CREATE, code=1, says="NOT_YET")
                expect(new, server, "namespace", "set", "team", "--schedules", "5", code=1, says="NOT_YET")
                expect(new, server, "doctor", says="queues: 0)")

        wait_until("feature level 7", lambda: level() == 7)
        expect(old, first, "namespace", "create", "team")
        cluster.replace([first, second], new)
        if cluster.leader() is not last:
            expect(new, cluster.leader(), "leader", "transfer", last.name)
        wait_until("the old server leads", lambda: cluster.leader() is last)
        expect_not_yet()
        print("under an old leader, schedules and their limit are refused", flush=True)

        expect(new, first, "setting", "feature-level", "hold")
        cluster.replace([last], new)
        expect_not_yet()
        expect(new, first, "namespace", "set", "team", "--queues", "5")
        cluster.replace(cluster.servers, old)
        expect(old, first, "namespace", "set", "team", "--pools", "4", says="pools 4, queues 5")
        print("while the level is held, they are refused and the servers go back", flush=True)

        cluster.replace(cluster.servers, new)
        expect(new, first, "setting", "feature-level", "raise")
        wait_until("feature level 8", lambda: level() >= 8)
        expect(new, first, *CREATE)
        expect(old, first, "queue", "take", "team/q", "--wait", "30s", "-o", "json", says="team.tick:")
    print("upgrade: schedules fire from feature level 8 on, and workers of version 0.2 take their tasks")


if __name__ == "__main__":
    sys.exit(main(run, __doc__, RELEASE))
