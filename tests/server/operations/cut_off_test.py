#!/usr/bin/env python3
"""A server that runs but takes no part, because its link or its disk hangs: what it says, and that watches leave it.

cut_off_test.py [--conclave BINARY] [unittest's arguments]
"""
import contextlib
import os
import re
import unittest

from harness import suite
from harness.advice import Advice
from harness.codes import UNAVAILABLE
from harness.proxy import Proxy, peer_proxy


class CutOff(Advice):
    def start_with_standby(self):
        """Returns the voter, the standby, and the link over which the standby hears the voter."""
        servers = self.start_cluster()
        standby = self.new_server(servers, "far")
        link = self.enterContext(peer_proxy(standby))
        self.add_replica(servers, standby)
        return servers.servers[0], standby, link

    def test_advice_for_no_quorum_on_a_standby(self):
        voter, standby, link = self.start_with_standby()
        there = "--endpoints", standby.endpoint
        link.silence()
        ask_them, _ = self.advice_for("no_quorum", *there)
        self.assertIn("quorum: 1 of 1 member up", self.type(ask_them))
        for command in ["status"], ["doctor"], ["top"], ["kv", "put", "a", "b"], ["kv", "get", "a"]:
            done = self.run_command("conclave", *command, *there, code=None if command == ["top"] else UNAVAILABLE)
            said = done.stdout + done.stderr
            self.assertIn("far cannot write, but it may be the one that is cut off", said)
            self.assertNotIn("Nothing can be written", said)
            self.assertNotIn("conclave recover", said.partition("made sure")[0])
        self.conclave("kv", "put", "the voter", "works", "--endpoints", voter.endpoint)
        link.heal()
        self.wait_healed("no_quorum", *there)

    def join(self, member):
        self.start("group", "join", "web", member, "--", "sh", "-c", "echo joined; exec sleep 600").wait_for("joined\n")

    def start_watches(self, endpoints):
        """Returns the commands, each with a pattern for the names that it prints."""
        there = "--endpoints", endpoints
        watches = [(self.start("kv", "watch", "web/", "--prefix", "--revision", "1", *there), r"web/(m\d)"),
                   (self.start("group", "watch", "web", *there), r"\b(m\d)\b")]
        for watch, _ in watches:
            watch.wait_for("m1")
        return watches

    def expect(self, watches, *members):
        for watch, pattern in watches:
            self.assertEqual(re.findall(pattern, watch.wait_for(members[-1])), list(members))

    def test_watches_leave_a_standby_or_go_on_when_the_link_is_back(self):
        voter, standby, link = self.start_with_standby()
        other_way = self.enterContext(Proxy([voter]))
        other_way.refuse()
        both = f"{standby.endpoint},{other_way.endpoint}"
        self.join("m1")
        leaving, staying = self.start_watches(both), self.start_watches(standby.endpoint)
        waiter = self.start("group", "wait", "web", "--members", "3", "--endpoints", both)
        elections = self.start("elections", "--watch", "--endpoints", both)
        self.start("elect", "first", "--", "sleep", "600")
        elections.wait_for("first")
        other_way.heal()
        link.silence()
        self.join("m2")
        self.expect(leaving, "m1", "m2")
        self.join("m3")
        self.expect(leaving, "m1", "m2", "m3")
        self.assertEqual(waiter.wait(), 0)
        self.start("elect", "second", "--", "sleep", "600")
        elections.wait_for("second")
        self.expect(staying, "m1")
        link.heal()
        self.expect(staying, "m1", "m2", "m3")

    @unittest.skipUnless("HANGING_DISK" in os.environ, "CTest builds the library that makes a disk hang")
    def test_a_hanging_disk_is_named_and_silences_no_watch(self):
        servers = self.make_cluster(3)
        usual = servers.command
        servers.command = lambda server: ["env", f"LD_PRELOAD={os.environ['HANGING_DISK']}", f"HANG_WHILE={server.data}.hangs",
                                          *usual(server)]
        servers.start()
        leader = servers.leader()
        sick = next(server for server in servers.servers if server is not leader)
        other_way = self.enterContext(Proxy([leader]))
        other_way.refuse()
        self.environment["CONCLAVE_ENDPOINTS"] = leader.endpoint
        self.join("m1")
        watches = self.start_watches(f"{sick.endpoint},{other_way.endpoint}")
        other_way.heal()
        with self.hanging_disk_of(sick):
            self.join("m2")
            self.expect(watches, "m1", "m2")
        # A leader whose disk hangs is replaced, and then answers no heartbeat, because it cannot store the new term.
        self.environment["CONCLAVE_ENDPOINTS"] = servers.endpoints
        leader = servers.leader()
        other_way = self.enterContext(Proxy([next(server for server in servers.servers if server is not leader)]))
        other_way.refuse()
        watches = self.start_watches(f"{leader.endpoint},{other_way.endpoint}")
        other_way.heal()
        self.environment["CONCLAVE_ENDPOINTS"] = other_way.endpoint
        with self.hanging_disk_of(leader):
            self.join("m3")
            self.expect(watches, "m1", "m2", "m3")

    @contextlib.contextmanager
    def hanging_disk_of(self, server):
        hangs = server.data.with_suffix(".hangs")
        self.addCleanup(hangs.unlink, missing_ok=True)
        # A log that falls idle writes a mark, and the disk may as well hang in that write as in one of entries.
        self.conclave("kv", "put", "something", "before")
        hangs.touch()
        self.conclave("kv", "put", "something", "to write", code=None)
        findings = self.wait_for_finding("server_down")
        self.assertEqual(findings["server_down"]["text"], f"{server.name} is running, but not replicating: its disk hangs")
        self.assertIn(f"the disk of {server.name} takes", findings["disk_slow"]["text"])
        self.assertNotIn("copy", self.conclave("status"))
        yield
        hangs.unlink()
        self.wait_for_end_of("server_down")


if __name__ == "__main__":
    suite.main()
