#!/usr/bin/env python3
"""A cluster of 0.7 whose names overlap is upgraded. Its programs go on, and only what the changelog lists is refused.

names.py [--conclave BINARY]
"""
import argparse
import os
import subprocess
import sys

from steps import Problem, expect, main
from upgrade import MixedCluster, build_of

from harness.calls import metrics
from harness.child import Child
from harness.cluster import Server
from harness.codes import FALSE
from harness.releases import RELEASES
from harness.wait import wait_until

BEFORE_OWNERS = next(release for release in RELEASES if release.feature_level == 12)
EVERY = "import conclave; conclave.connect().every(0.2, 'ticks', 'tick')"


def run_old_programs(old: str, server: Server, step: str) -> None:
    """Each of these works in 0.7, and must go on working with its command line."""
    expect(old, server, "kv", "txn", "--put", f"orders/{step}=paid", "--put", f"mails/{step}=receipt")
    expect(old, server, "queue", "take", "mails", "--for", "1h", says="receipt")
    expect(old, server, "lock", "orders", "--", "true")
    expect(old, server, "lock", "mails", "--", "true")
    expect(old, server, "kv", "put", f"mails.dead/{step}", "an item")
    expect(old, server, "queue", "put", "reports", "monthly", "--task", step)
    expect(old, server, "kv", "del", "reports/", "--prefix", says="deleted 1")
    expect(old, server, "queue", "create", "mails")


def run(options: argparse.Namespace) -> None:
    built = build_of(BEFORE_OWNERS.commit)
    old, new = str(built), options.conclave
    with MixedCluster("conclave", 3, old) as cluster:
        first = cluster.servers[0]
        expect(old, first, "queue", "create", "mails")
        expect(old, first, "pool", "create", "mails.dead")
        run_old_programs(old, first, "before")
        cluster.replace_together(new)
        wait_until("the level has risen", lambda: metrics(first)["conclave_feature_level"] > BEFORE_OWNERS.feature_level)
        run_old_programs(old, first, "after")
        expect(new, first, "doctor", code=FALSE, says="conclave queue set --closed mails")
        expect(new, first, "doctor", code=FALSE, says="mails.dead is a pool")
        expect(old, first, "queue", "put", "orders", "task", code=FALSE, says="'orders/after'")
        expect(new, first, "queue", "set", "mails", "--closed")
        expect(old, first, "kv", "put", "mails/stray", "data", code=FALSE, says="--open")
        expect(old, first, "kv", "put", "mails.dead/later", "an item")
        print("the programs go on at the new level, and a new queue takes no records", flush=True)

        library = built.parent.parent / "source/clients/python/src"
        environment = {**os.environ, "PYTHONPATH": str(library), "CONCLAVE_ENDPOINTS": first.endpoint}
        every = Child([sys.executable, "-c", EVERY], env=environment)
        try:
            expect(new, first, "queue", "take", "ticks", "--wait", "30s", says="tick")
        finally:
            every.close()
        status = subprocess.run([new, "queue", "status", "ticks", "-o", "json", "--endpoints", first.endpoint],
                                capture_output=True, text=True, timeout=60, check=False)
        if '"open":false' not in status.stdout.replace(" ", ""):
            raise Problem(f"the queue of `every` is not closed: {status.stdout}{status.stderr}")
        print("`every` of the old library enqueues into a new, closed queue", flush=True)


if __name__ == "__main__":
    sys.exit(main(run, __doc__))
