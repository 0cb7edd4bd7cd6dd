#!/usr/bin/python3
"""Backups in a cluster that is upgraded from version 0.2 and goes back. Old and new command lines save from old and new
servers, a new server makes scheduled backups under an old leader, and the role `backup` is refused before feature level 8.

backups.py [--conclave BINARY] [--before BINARY]
"""
import argparse
import json
import subprocess
import sys

from upgrade import MixedCluster, build_of, conclave

from harness import ROOT
from harness.releases import commit_of
from harness.wait import wait_until

RELEASE = commit_of("0.2.0")


class Problem(Exception):
    pass


def expect(binary, server, *arguments, code=0, says=""):
    where = ["--endpoints", server.endpoint] if server else []
    done = subprocess.run([binary, *map(str, arguments), *where], capture_output=True, text=True, timeout=60, check=False)
    if done.returncode != code or says not in done.stdout + done.stderr:
        raise Problem(f"{binary} {arguments} ended with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout + done.stderr


class BackupCluster(MixedCluster):
    def command(self, server):
        is_new = getattr(server, "binary", self.binary) != self.binary
        return super().command(server) + is_new * ["--backup-dir", str(self.directory / "backups"), "--backup-every", "1s"]


def run(options):
    old, new = str(options.before or build_of(RELEASE)), options.conclave
    with BackupCluster("conclave", 3, old) as cluster:
        first, second, last = cluster.servers
        file = cluster.directory / "saved.db"

        def level():
            return int(json.loads(conclave(options, cluster.endpoints, "settings", "-o", "json"))["feature_level"])

        def expect_refusal():
            expect(new, first, "user", "grant", "cron", "backup", code=1, says="NOT_YET")
            if level() != 7:
                raise Problem("the feature level is not 7")

        wait_until("feature level 7", lambda: level() == 7)
        expect(old, first, "kv", "put", "key", "value")
        expect(old, first, "user", "add", "cron", "--no-password")
        cluster.replace([first, second], new)
        if cluster.leader() is not last:
            expect(new, cluster.leader(), "leader", "transfer", last.name)
        wait_until("the old server leads", lambda: cluster.leader() is last)
        expect_refusal()
        for binary in (old, new):
            for server in (first, last):
                if "stale" in expect(binary, server, "snapshot", "save", file):
                    raise Problem(f"{binary} calls the snapshot of {server.name} stale")
                expect(old, None, "snapshot", "verify", file, says="1 key")
        earlier = set(cluster.directory.glob("backups/*-n1-*.db"))
        scheduled = wait_until("a scheduled backup", lambda: set(cluster.directory.glob("backups/*-n1-*.db")) - earlier).pop()
        expect(old, None, "snapshot", "restore", scheduled, "--data", cluster.directory / "restored")
        expect(new, last, "status", says="backup of n1")
        expect(old, first, "status")
        print("under an old leader, the role is refused and all backups work", flush=True)

        expect(new, first, "setting", "feature-level", "hold")
        cluster.replace([last], new)
        expect_refusal()
        cluster.replace(cluster.servers, old)
        expect(old, first, "kv", "get", "key", says="value")
        print("while the level is held, the role is refused and the servers go back", flush=True)

        # A directory that the old build has written counts as caught up.
        for server in cluster.servers:
            server.stop()
        for binary in (old, new):
            first.stop()
            first.binary = binary
            first.start()
            wait_until("the survivor listens", first.listening)
            expect(new, first, "snapshot", "save", file, code=81, says="of unknown age")
            expect(new, None, "snapshot", "verify", file, says="1 key")
        print("an old and a new survivor give what they have", flush=True)

        cluster.replace([second, last], new)
        expect(new, first, "setting", "feature-level", "raise")
        wait_until("feature level 8", lambda: level() >= 8)
        expect(new, first, "user", "grant", "cron", "backup")
    print("upgrade: backups work in a mixed cluster, and their role at feature level 8")


def main(steps, description, release):
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--conclave", default=str(ROOT / "build/release/conclave"), help="this build")
    parser.add_argument("--before", help=f"a binary of {release}; by default it is built")
    try:
        steps(parser.parse_args())
    except Problem as problem:
        return str(problem)
    return 0


if __name__ == "__main__":
    sys.exit(main(run, __doc__, RELEASE))
