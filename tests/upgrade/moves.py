#!/usr/bin/python3
"""Moves of a namespace between clusters that are upgraded from version 0.2. The new move is refused before feature level 8,
the old one after it, and the new command line ends what the old one has begun.

moves.py [--conclave BINARY] [--before BINARY]
"""
import json
import subprocess
import sys

from backups import RELEASE, expect, main
from upgrade import MixedCluster, build_of

from harness.calls import call
from harness.wait import wait_until


def run(options):
    old, new = str(options.before or build_of(RELEASE)), options.conclave
    with MixedCluster("conclave", 3, old) as source, MixedCluster("conclave", 1, old) as destination:
        first, second, last = source.servers
        there = destination.servers[0]

        def level(server):
            return int(json.loads(expect(new, server, "settings", "-o", "json"))["feature_level"])

        def move(binary, name, *more, server=first, **expected):
            expect(binary, server, "namespace", "move", name, "--to", there.endpoint, "--yes", *more, **expected)

        def expect_not_yet():
            for server in (first, last):
                move(new, "new", server=server, code=1, says="NOT_YET")
            expect(old, first, "kv", "put", "new/key", "value")

        wait_until("feature level 7", lambda: level(first) == level(there) == 7)
        for name in ("new", "begun", "committed", "moved"):
            expect(old, first, "namespace", "create", name)
            expect(old, first, "kv", "put", f"{name}/key", "value")
        source.replace([first, second], new)
        if source.leader() is not last:
            expect(new, source.leader(), "leader", "transfer", last.name)
        wait_until("the old server leads", lambda: source.leader() is last)
        expect_not_yet()
        move(old, "moved")
        print("under an old leader, the new move is refused and the old one works", flush=True)

        expect(new, first, "setting", "feature-level", "hold")
        source.replace([last], new)
        expect_not_yet()
        source.replace(source.servers, old)
        expect(old, first, "kv", "get", "new/key", says="value")
        print("while the level is held, the new move is refused and the servers go back", flush=True)

        # A holder keeps the old move in its grace, where it is killed.
        with subprocess.Popen([old, "lock", "begun/l", "--endpoints", first.endpoint], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE) as holder:
            holder.stdout.readline()
            with subprocess.Popen([old, "namespace", "move", "begun", "--to", there.endpoint, "--yes", "--grace", "1m",
                                   "--endpoints", first.endpoint], stderr=subprocess.PIPE) as mover:
                mover.stderr.readline()
                mover.kill()
        # This is what an old move leaves if it is killed just after its commit.
        ids = [f"{int(call(each.endpoint, '/v3/maintenance/status')['header']['cluster_id']):x}" for each in (first, there)]
        expect(old, there, "namespace", "create", "committed")
        expect(old, there, "kv", "put", "committed/key", "value")
        for server, marker in ((first, f"moved {ids[1]} 0 "), (there, f"arriving {ids[0]} 0 ")):
            expect(old, server, "namespace", "set", "committed", "--close")
            expect(old, server, "kv", "put", "/conclave-move/committed", marker)

        source.replace(source.servers, new)
        destination.replace(destination.servers, new)
        expect(new, first, "setting", "feature-level", "raise")
        wait_until("feature level 8", lambda: min(level(first), level(there)) >= 8)
        for name in ("new", "begun", "moved"):
            move(old, name, code=1, says="too old")
        move(new, "begun", code=1, says="--abort")
        move(new, "begun", "--abort", says="deleted the copy")
        move(new, "committed", says="keeps its keys")
        for name in ("new", "begun"):
            move(new, name)
        for name in ("new", "begun", "committed", "moved"):
            expect(old, there, "kv", "get", f"{name}/key", says="value")
            expect(old, first, "kv", "put", f"{name}/key", "other", code=77)
            expect(old, first, "namespace", "set", name, "--open", code=1)
        expect(new, there, "namespace", "move", "moved", "--to", first.endpoint, "--yes")
        expect(old, first, "kv", "get", "moved/key", says="value")
    print("upgrade: moves of version 0.2 are ended or refused, and new ones work at feature level 8")


if __name__ == "__main__":
    sys.exit(main(run, __doc__, RELEASE))
