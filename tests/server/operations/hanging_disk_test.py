#!/usr/bin/env python3
"""A disk that hangs neither silences its server nor lets an operator give the quorum away.

hanging_disk_test.py [--conclave BINARY] [unittest's arguments]
"""
import os
import shutil
import subprocess
import threading
import unittest

from sick_voter import BesideASickVoter

from harness import HOST, suite
from harness.calls import call
from harness.wait import wait_until


@unittest.skipUnless("HANGING_DISK" in os.environ, "CTest builds the library that makes a disk hang")
class HangingDisk(BesideASickVoter):
    def setUp(self):
        super().setUp()
        usual = self.cluster.command
        self.cluster.command = lambda server: ["env", f"LD_PRELOAD={os.environ['HANGING_DISK']}", f"HANG_WHILE={self.flag(server)}",
                                               *usual(server)]

    @staticmethod
    def flag(server):
        return server.data.with_suffix(".hangs")

    def start(self, *servers):
        for server in servers:
            server.start()
            wait_until(f"{server.name} listens", server.listening)

    def check_steps(self):
        leader = self.cluster.leader()
        sick = next(server for server in self.servers if server is not leader)
        wait_until("feature level 14", lambda: '"14"' in self.conclave("settings", "-o", "json"))
        self.flag(sick).touch()
        # After an election, it could not store the new term and so would not answer at all.
        self.expect_the_others_to_be_needed(sick, f"{sick.name} does not ")
        self.expect_it_can_be_taken_out(sick)

    def test_a_disk_that_was_slow_is_not_called_slow_for_ever_in_a_quiet_cluster(self):
        self.cluster.start()
        leader = self.cluster.leader()
        sick = next(server for server in self.servers if server is not leader)
        # Every write takes 0.7 s, down to the last mark of the idle log.
        sick.stop()
        self.cluster.environment = {"SLOW_WHILE": str(self.flag(sick).with_suffix(".slow"))}
        self.start(sick)
        self.cluster.wait_healthy()
        self.flag(sick).with_suffix(".slow").touch()
        call(leader, "/v3/kv/put", key="YQ==")
        wait_until("it is called slow", lambda: "disk_slow" in self.findings(code=None))
        wait_until("that ends without a write", lambda: "disk_slow" not in self.findings(code=None), limit=90, pause=1)

    def test_a_follower_sends_its_clients_away_until_its_disk_is_back(self):
        self.cluster.start()
        leader = self.cluster.leader()
        sick = next(server for server in self.servers if server is not leader)
        self.expect_it_to_send_its_clients_away(sick, self.flag(sick).touch, "hanging", "its disk hangs")
        self.flag(sick).unlink()
        self.cluster.wait_healthy()

    def test_steps_in_a_quiet_cluster(self):
        self.cluster.start()
        self.check_steps()

    def test_steps_in_a_busy_cluster(self):
        self.cluster.start()
        leader, ended = self.cluster.leader(), threading.Event()

        def write():
            while not ended.wait(0.1):
                self.conclave("kv", "put", "load", "value", at=leader, code=None)
        writer = threading.Thread(target=write)
        writer.start()
        self.addCleanup(writer.join)
        self.addCleanup(ended.set)
        self.check_steps()

    def expect_it_to_name_its_disk_and_recover(self, sick):
        def has_hung_for_long():
            view = call(sick, "/v1/cluster/status")
            own = next(each for each in view["servers"] if each["name"] == sick.name)
            is_named = any(f"the disk of {sick.name} takes" in each["text"] for each in view.get("findings", []))
            return is_named and own["condition"]["disk_us"] > 3_000_000
        wait_until("the server names its disk", has_hung_for_long, pause=0.2)
        self.flag(sick).unlink()
        self.cluster.wait_healthy()

    def test_while_the_cluster_is_founded(self):
        first, _, sick = self.servers
        self.start(*self.servers)
        self.flag(sick).touch()
        self.conclave("init", "--timeout", "5s", at=first, code=None)
        self.expect_it_to_name_its_disk_and_recover(sick)

    def test_just_after_the_cluster_was_founded(self):
        first, _, sick = self.servers
        self.cluster.start()
        self.flag(sick).touch()
        self.conclave("kv", "put", "key", "value", at=first, code=None)
        self.expect_it_to_name_its_disk_and_recover(sick)

    def test_while_a_restored_cluster_begins(self):
        self.cluster.start()
        saved = self.cluster.directory / "saved.db"
        self.conclave("snapshot", "save", str(saved))
        join = ",".join(f"{server.name}={HOST}:{server.peer_port}" for server in self.servers)
        for server in self.servers:
            server.kill()
            shutil.rmtree(server.data)
            subprocess.run([self.OPTIONS.conclave, "snapshot", "restore", saved, "--name", server.name, "--data", server.data,
                            "--join", join], capture_output=True, timeout=60, check=True)
        sick, *others = self.servers
        self.start(sick)
        self.flag(sick).touch()
        self.start(*others)
        self.expect_it_to_name_its_disk_and_recover(sick)


if __name__ == "__main__":
    suite.main()
