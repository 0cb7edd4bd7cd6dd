#!/usr/bin/env python3
"""A server's disk runs out of space step by step. It warns, frees its log, deletes history, and says what to add. Needs root.

With --filled-by, another release's binary fills the disks that this build must free.
"""
import functools
import os
import re
import subprocess
import time
import unittest

import own_disks

from harness import cluster, suite, wait
from harness.calls import call, encoded, fetch, metrics

MIB = 1 << 20
SEGMENT = 9 * MIB
wait_until = functools.partial(wait.wait_until, limit=60, pause=0.3)


class LowSpace(unittest.TestCase):
    def make_cluster(self, size, disk, snapshot_log_mib):
        self.cluster = cluster.make(suite.OPTIONS, size, environment={"CONCLAVE_SNAPSHOT_LOG_MIB": str(snapshot_log_mib)})
        self.addCleanup(self.cluster.close)
        own_disks.mount_disks(self, self.cluster, disk)
        self.server = self.cluster.servers[0]

    def conclave(self, *arguments):
        done = subprocess.run([self.cluster.binary, *arguments], env=os.environ | {"CONCLAVE_ENDPOINTS": self.cluster.endpoints},
                              capture_output=True, text=True, timeout=60, check=False)
        return done.stdout + done.stderr

    def put(self, key, value):
        return fetch(self.server, "/v3/kv/put", {"key": encoded(key), "value": encoded(value)}).status == 200

    def write_log(self):
        """Adds a MiB of log and nothing to the state, since the comparison fails."""
        never = {"key": encoded("k"), "target": "VALUE", "value": encoded(bytes(MIB))}
        return fetch(self.server, "/v3/kv/txn", {"compare": [never], "success": [{"request_put": {"key": encoded("k")}}]}).status == 200

    def leave_free(self, size):
        own_disks.leave_free(self.server, size)

    def snapshots(self):
        return len(list(self.server.data.glob("snapshots/*.snapshot")))

    def test_it_warns_then_frees_the_log_and_then_deletes_history(self):
        self.make_cluster(1, "500m", snapshot_log_mib=20)
        self.cluster.start()
        self.conclave("lock", "nightly", "--note", "remember me", "--", "true")
        wait_until("it has two snapshots", lambda: self.write_log() and self.snapshots() == 2, pause=0)
        self.assertEqual(metrics(self.server)["conclave_disk_missing_bytes"], 0)

        self.leave_free(6 * SEGMENT)
        wait_until("it warns", lambda: re.search(r"has only \d+ MiB free", self.conclave("doctor")))
        wait_until("it logs that", lambda: "event=disk_low" in self.server.log.read_text())
        self.assertEqual(self.snapshots(), 2)

        self.leave_free(3 * SEGMENT)
        wait_until("it has freed the log", lambda: self.snapshots() == 1 and metrics(self.server)["conclave_wal_live_bytes"] <= 2 * SEGMENT)
        for _ in range(100):
            wait_until("it goes on writing", self.write_log)
        self.assertIn("remember me", self.conclave("history", "nightly", "-o", "json"))

        wait_until("it has deleted the history",
                   lambda: self.leave_free(MIB) or "remember me" not in self.conclave("history", "nightly", "-o", "json"), pause=1)
        # The server's last measurement may be older than the last resize, so both figures must come from that measurement.
        measured = metrics(self.server)
        self.leave_free(int(measured["conclave_disk_free_bytes"] + measured["conclave_disk_missing_bytes"]) + 4096)
        wait_until("the warning ends without a write", lambda: "MiB free" not in self.conclave("doctor"))

    def test_a_log_with_room_goes_on_while_another_program_takes_all_that_is_free(self):
        self.make_cluster(1, "500m", snapshot_log_mib=1000)
        # The restart leaves a short segment, for which the server will try a snapshot that cannot fit.
        self.cluster.start()
        self.server.stop()
        self.server.start()
        wait_until("it takes writes", lambda: self.put("key", "value"))
        wait_until("it has its spares", lambda: metrics(self.server)["conclave_wal_spare_bytes"] >= 3 * SEGMENT)
        for _ in range(10):
            self.leave_free(0)
            time.sleep(0.5)  # the server measures its disk every second or two
            self.assertTrue(self.put("key", "value"))
        self.assertGreaterEqual(metrics(self.server)["conclave_wal_spare_bytes"], 3 * SEGMENT)

    def test_a_deleted_snapshot_that_cannot_be_written_again_is_a_lost_file(self):
        self.make_cluster(1, "500m", snapshot_log_mib=4)
        self.cluster.start()
        self.assertTrue(self.put("large", os.urandom(MIB)))
        wait_until("it has a snapshot", lambda: self.write_log() and self.snapshots() == 1, pause=0)
        self.leave_free(0)
        wait_until("it has measured its disk", lambda: metrics(self.server)["conclave_disk_missing_bytes"] > 0)
        for snapshot in self.server.data.glob("snapshots/*.snapshot"):
            # The link keeps the space, as if another program had taken it at once.
            os.link(snapshot, self.server.data / f"kept-{snapshot.name}")
            snapshot.unlink()
        wait_until("it reports the loss", lambda: "its snapshot" in self.conclave("status"))
        self.assertEqual(fetch(self.server, "/readyz").status, 503)
        self.assertNotIn("NO QUORUM", self.conclave("status"))
        wait_until("its log is full too", lambda: not self.put("large", os.urandom(MIB)), pause=0)
        self.assertEqual(fetch(self.server, "/health").status, 503)
        self.leave_free(100 * MIB)
        wait_until("it has written the snapshot again", lambda: fetch(self.server, "/readyz").status == 200 and self.snapshots() > 0)

    def test_the_documented_size_has_room_for_a_full_quota_that_is_rewritten(self):
        # The manual's 1 GiB is sixteen segments.
        self.make_cluster(1, 4 * (64 + 16) * MIB + 16 * SEGMENT, snapshot_log_mib=9)
        self.cluster.environment["CONCLAVE_HISTORY_MIB"] = "16"
        self.cluster.start()
        self.conclave("setting", "quota", "64MiB")
        for number in range(160):
            self.assertTrue(self.put(f"key{number % 62}", os.urandom(MIB)))
            wait_until("the history is compacted", lambda: metrics(self.server)["conclave_history_bytes"] <= 16 * MIB)
            self.assertEqual(metrics(self.server)["conclave_disk_missing_bytes"], 0)
        self.assertNotIn("event=disk_", self.server.log.read_text())

    def test_growing_values_reuse_the_memory_of_smaller_ones(self):
        self.make_cluster(1, "500m", snapshot_log_mib=2)
        self.cluster.start()
        memory = []
        for size in range(1500, 1700, 8):
            puts = [{"request_put": {"key": encoded(f"key{number}"), "value": encoded(bytes(size))}} for number in range(128)]
            for _ in range(30):
                revision = call(self.server, "/v3/kv/txn", success=puts)["header"]["revision"]
            call(self.server, "/v3/kv/compaction", revision=revision)
            wait_until("the history is freed", lambda: metrics(self.server)["conclave_history_bytes"] < MIB)
            memory.append(metrics(self.server)["process_resident_memory_bytes"])
        self.assertLess(memory[-1], memory[3] + 50 * MIB, "a peak for each size would be 130 MiB")

    def test_a_state_that_does_not_fit_needs_the_named_space_and_logins_work_meanwhile(self):
        self.make_cluster(1, "500m", snapshot_log_mib=1000)
        self.cluster.start()
        for number in range(30):
            self.assertTrue(self.put(f"key{number}", os.urandom(MIB)))
        password = self.cluster.directory / "password"
        password.write_text("a long enough password")
        self.conclave("auth", "init", "--new-password-file", password)
        # A server that has restarted needs a new key to sign logins, as it does each day.
        self.server.stop()
        self.leave_free(0)
        self.server.start()
        wait_until("it is full", lambda: metrics(self.server)["conclave_wal_full"])
        login = ("--user", "root", "--password-file", password)
        found = wait_until("it names the space", lambda: re.search(r"Add or free (\d+) MiB, and it", self.conclave("status", *login)))
        self.assertIn("disk is full", self.conclave("kv", "put", "a", "b", *login))
        self.leave_free(int(found[1]) * MIB + int(metrics(self.server)["conclave_disk_free_bytes"]))
        wait_until("it grants locks", lambda: "granted" in self.conclave("lock", "job", *login, "--", "echo", "granted"))

    def test_servers_that_are_full_of_log_free_themselves_without_a_quorum(self):
        self.make_cluster(3, "200m", snapshot_log_mib=1000)
        self.cluster.binary = suite.OPTIONS.filled_by or self.cluster.binary
        self.cluster.start()
        self.assertTrue(self.put("kept", "yes"))
        for _ in range(300 if suite.OPTIONS.filled_by else 80):
            if not self.write_log():
                break
        for server in self.cluster.servers:
            server.stop()
        self.cluster.binary = suite.OPTIONS.conclave
        for server in self.cluster.servers:
            own_disks.leave_free(server, MIB)
            server.start()
            wait_until(f"{server.name} has freed its log", lambda server=server: own_disks.used_bytes(server) < 7 * SEGMENT)
            server.stop()
        for server in self.cluster.servers:
            server.start()
        wait_until("writes work again", self.write_log)
        self.assertEqual(call(self.server, "/v3/kv/range", key=encoded("kept"))["kvs"][0]["value"], encoded("yes"))


if __name__ == "__main__":
    own_disks.enter_mount_namespace()
    parser = suite.parser()
    parser.add_argument("--filled-by", metavar="BINARY")
    suite.main(parser)
