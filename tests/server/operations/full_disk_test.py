#!/usr/bin/env python3
"""One of three disks is full: the cluster goes on, and that server catches up by itself once there is space.

Each server has a small file system of its own, in a mount namespace that only this test sees. Needs root.

full_disk_test.py [--conclave BINARY] [unittest's arguments]
"""
import base64
import contextlib
import os
import random
import re
import subprocess
import time

import own_disks
from sick_voter import BesideASickVoter

from harness import HOST, cluster, suite, use_full_size_servers
from harness.calls import fetch
from harness.child import popen
from harness.codes import UNAVAILABLE
from harness.wait import wait_until

DISK = "500m"
# A snapshot of zeros could fit into the few blocks that a full server frees, and the log would then have space again.
VALUE = base64.b64encode(random.Random(1).randbytes(1_000) + bytes(79_000)).decode()
# Seconds: a second is what is promised, on a machine that has nothing else to do.
LIMIT = 5


class FullDisk(BesideASickVoter):
    def setUp(self):
        super().setUp()
        own_disks.mount_disks(self, self.cluster, DISK)

    def filler(self, server):
        return server.data / "somebody-elses"

    def fill(self, server):
        """All that is free; the log still has segments that it made before."""
        with open(self.filler(server), "wb", buffering=0) as file, contextlib.suppress(OSError):
            while file.write(bytes(1 << 20)):
                pass

    def write(self, server, limit=10):
        """A megabyte, over what was there; false if it was refused."""
        puts = [{"request_put": {"key": base64.b64encode(b"key%d" % i).decode(), "value": VALUE}} for i in range(10)]
        try:
            return fetch(server, "/v3/kv/txn", {"success": puts}, limit=limit).status == 200
        except OSError:
            return False

    def write_until_log_is_full(self, sick, leader):
        def is_log_full():
            self.write(leader)
            return "event=disk_full" in sick.log.read_text()
        wait_until("its log has no space", is_log_full, limit=120, pause=0)

    def hands_over(self, leader):
        self.write(leader)
        return self.cluster.leader() is not leader

    def time_to_write(self, server):
        begin = time.monotonic()
        wait_until("a write succeeds", lambda: self.write(server, 1), limit=20)
        return time.monotonic() - begin

    def test_the_leaders_disk_is_full(self):
        self.cluster.start()
        leader = self.cluster.leader()
        self.fill(leader)
        self.write_until_log_is_full(leader, leader)
        wait_until("it has handed over", lambda: self.hands_over(leader), limit=60)
        wait_until("the new leader reports it", lambda: f"the disk of {leader.name} is full" in self.findings().get("disk_full", ""))
        others = [server for server in self.servers if server is not leader]
        self.assertLess(self.time_to_write(others[0]), LIMIT)
        # It may have freed a segment meanwhile, which the writes must fill first.
        wait_until("it is behind, and unready", lambda: self.write(others[0]) and fetch(leader.endpoint, "/readyz")[0] == 503,
                   limit=120, pause=0)
        self.assertIn("[-]disk_space failed: the disk is full", fetch(leader.endpoint, "/readyz")[1])
        # It can be started again all the same.
        self.assertEqual(leader.stop(), 0)
        leader.start()
        # A start takes a segment of the reserve. If the backlog fills that too, the server is heard but does not replicate.
        wait_until("it is there", lambda: leader.listening() and "has not responded" not in self.findings().get("server_down", ""))
        # An election and a transfer: neither makes it leader again.
        for _ in range(3):
            self.conclave("leader", "transfer")
            self.assertIsNot(self.cluster.leader(), leader)
            self.assertLess(self.time_to_write(others[0]), LIMIT)
        # Far behind what the others keep of their logs, it needs a snapshot.
        for _ in range(250):
            self.write(others[0])
        self.filler(leader).unlink()
        wait_until("it has caught up", lambda: self.caught_up(leader), limit=120)
        self.assertEqual(self.findings().get("disk_full"), None)

    def test_only_the_server_with_the_full_disk_can_be_taken_out(self):
        self.cluster.start()
        leader = self.cluster.leader()
        sick = next(server for server in self.servers if server is not leader)
        self.fill(sick)
        self.write_until_log_is_full(sick, leader)
        self.expect_the_others_to_be_needed(sick, f"the disk of {sick.name} is full")
        self.expect_it_can_be_taken_out(sick)

    def test_a_full_follower_sends_its_clients_away(self):
        self.cluster.start()
        leader = self.cluster.leader()
        sick = next(server for server in self.servers if server is not leader)

        def fill_to_the_end_of_its_log():
            self.fill(sick)
            wait_until("it is behind", lambda: self.write(leader) and "event=stalled" in sick.log.read_text(), limit=120, pause=0)
        self.expect_it_to_send_its_clients_away(sick, fill_to_the_end_of_its_log, "log_full", "its disk is full")

    def test_a_waiting_stop_gets_no_permit_while_a_full_server_frees_its_log_and_restarts(self):
        sick, healthy = self.servers[:2]
        # The log needs four segments of 64 MiB. This holds three, and the snapshots that free them.
        own_disks.resize(sick, "250m")
        self.cluster.start()
        wait_until("it is known to be full", lambda: "disk_full" in self.findings(healthy))
        waiting = popen([self.OPTIONS.conclave, "member", "may-stop", healthy.name, "--endpoints", healthy.endpoint],
                        stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(waiting.wait)
        self.addCleanup(waiting.kill)
        # This is a little more than a segment. The full server can store the rest only by freeing its log.
        for _ in range(85):
            wait_until("a write succeeds", lambda: self.write(healthy))
        wait_until("it has stored them", lambda: self.has_stored_all(sick), limit=60)
        self.assertEqual(sick.stop(), 0)
        sick.start()
        wait_until("it listens", sick.listening)
        self.assertIn(sick.name, self.leaders_refusal_to_stop(healthy, healthy))
        self.assertIsNone(waiting.poll())
        events = re.findall(r"event=(disk_full|disk_has_space|started)\b", sick.log.read_text())
        self.assertEqual(events, ["disk_full", "started"] * 2)

    def test_a_server_starts_without_free_inodes(self):
        self.cluster.start()
        sick = self.servers[0]
        wait_until("its spare segments are made", (sick.data / "wal/segment-00000004").exists)
        sick.kill()
        disk = os.statvfs(sick.data)
        subprocess.run(["mount", "-o", f"remount,nr_inodes={disk.f_files - disk.f_ffree}", sick.data], check=True, timeout=30)
        sick.start()
        wait_until("it listens", sick.listening)
        self.wait_log(sick, "event=disk_full")

    def test_all_disks_are_full(self):
        self.cluster.start()
        self.expect_only_releases_on_full(self.servers)

    def test_both_followers_are_full(self):
        self.cluster.start()
        leader = self.cluster.leader()
        self.expect_only_releases_on_full([server for server in self.servers if server is not leader])

    def expect_only_releases_on_full(self, full):
        for server in full:
            wait_until("its spare segments are made", lambda server=server: len(list(server.data.glob("wal/segment-????????"))) == 4)
            self.fill(server)
        wait_until("writes are refused", lambda: not self.write(self.servers[0]) and "disks_full" in self.findings(code=None), limit=120,
                   pause=0)
        self.assertNotIn("The other servers continue", self.conclave("status", code=UNAVAILABLE))
        self.assertNotRegex(self.conclave("kv", "put", "a", "b", code=None), "leader's disk|quota")
        leader = self.cluster.leader()
        # A balancer must be left with a server, or leases that can still be renewed would expire.
        wait_until("the leader is ready", lambda: fetch(leader.endpoint, "/readyz")[0] == 200)
        asked, replaced = (server for server in self.servers if server is not leader)
        # It may have been full before the others. It stores again once a snapshot has freed its log.
        wait_until("the voter that stays has stored everything", lambda: self.has_stored_all(asked), limit=60)
        self.conclave("member", "replace", replaced.name, f"n4={HOST}:{cluster.free_ports(1)[0]}", at=asked)
        for server in full:
            self.filler(server).unlink()
        wait_until("writes work again", lambda: self.write(asked), limit=60)

    def test_a_full_server_does_not_spin(self):
        self.cluster.start()
        leader = self.cluster.leader()
        sick = next(server for server in self.servers if server is not leader)

        def last_segment():
            return max(int(path.name[-8:]) for path in sick.data.glob("wal/segment-????????"))
        wait_until("its spare segments are made", lambda: last_segment() == 4)
        self.fill(sick)
        self.write_until_log_is_full(sick, leader)
        time.sleep(2)  # idle time
        self.filler(sick).unlink()
        # What it has missed may fit into its last spare segment, and then only further writes need a new one.
        wait_until("it makes a segment", lambda: self.write(leader) and last_segment() > 4, limit=60, pause=0)
        self.assertLess(last_segment(), 100, "each try has taken a number")

    def has_stored_all(self, server):
        return any(each["name"] == server.name and not int(each.get("entries_behind", 0)) for each in self.status(code=None)["servers"])

    def caught_up(self, server):
        for each in self.status()["servers"]:
            if each["name"] == server.name:
                return int(each.get("entries_behind", 0)) < 10 and not each["condition"].get("disk_full")
        return False


if __name__ == "__main__":
    use_full_size_servers()
    own_disks.enter_mount_namespace()
    suite.main()
