#!/usr/bin/env python3
"""Spares and permits to stop, on real servers.

spares_test.py [--conclave BINARY] [unittest's arguments]
"""
import re
import signal

from harness import HOST, suite
from harness.advice import Advice
from harness.calls import metrics
from harness.codes import FALSE, NOT_ACQUIRED, OK, USAGE
from harness.shell import CONCLAVE, wait_until


class Upkeep(Advice):
    def start_three(self):
        return self.start_cluster(3)

    def roles(self):
        rows = [line.split() for line in self.conclave("member", "ls").splitlines()[1:]]
        return {row[1]: row[2] for row in rows}

    def add_spare(self, servers, name):
        spare = self.new_server(servers, name)
        self.start_as_printed(spare, self.conclave("member", "add", f"{name}={HOST}:{spare.peer_port}", "--spare"))
        wait_until("the spare serves", spare.healthy)
        return spare


class Spares(Upkeep):
    def test_advice_for_spares_used_up(self):
        servers = self.start_three()
        first, _, victim = servers.servers
        self.add_spare(servers, "s1")
        victim.kill()
        self.wait_for_doctor("the swap is announced", lambda findings, _: "the spare s1 replaces it in 1"
                             in findings.get("server_down", {}).get("what_to_do", ""))
        self.conclave("setting", "replace-after", "5s")
        wait_until("the swap", lambda: self.roles() == {"n1": "voter", "n2": "voter", "n3": "replaced", "s1": "voter"}, pause=0.2)
        self.conclave("setting", "replace-after", "15m")
        wait_until("status shows it", lambda: "spares have replaced 1 voter; the last was n3, by s1" in self.conclave("status", code=None))
        wait_until("the log has it", lambda: "voter_replaced" in first.log.read_text())
        self.assertEqual([metrics(first)[f"conclave_{name}"] for name in ("voters_replaced_total", "spares_used_up")], [1, 1])
        self.wait_for_finding("voter_replaced")
        self.assertRegex(self.conclave("history", "--kind", "cluster"), "n3 .*replaced by a spare")

        add, _ = self.advice_for("spares_used_up")
        new = self.new_server(servers, "s2")
        self.start_as_printed(new, self.type(add, NAME=new.name, HOST=HOST, PORT=new.peer_port))
        self.wait_healed("spares_used_up")
        victim.start()
        wait_until("the old voter is a spare", lambda: self.roles()["n3"] == "spare", pause=0.2)

    def test_an_operator_turns_a_replica_into_a_spare_and_that_into_a_voter(self):
        servers = self.start_three()
        self.add_replica(servers, self.new_server(servers, "r1"))
        self.assertIn("member set r1 --spare", self.refusal("member", "promote", "r1", code=FALSE))
        self.assertIn("neither a replica nor a spare", self.refusal("member", "set", "n1", "--spare", code=FALSE))
        self.refusal("member", "set", "r1", code=USAGE)
        self.refusal("setting", "replace-after", "1s", code=USAGE)
        for flag, role in (("--spare", "spare"), ("--replica", "replica"), ("--spare", "spare")):
            self.conclave("member", "set", "r1", flag)
            wait_until(f"r1 is a {role}", lambda role=role: self.roles()["r1"] == role)
        wait_until("r1 votes", lambda: self.conclave("member", "promote", "r1", code=None) or self.roles()["r1"] == "voter")
        self.assertEqual(self.roles()["r1"], "voter")
        history = self.conclave("history", "--kind", "cluster")
        self.assertEqual(re.findall(r"server r1 +marked as a (\w+)", history), ["replica", "spare", "replica", "spare"], history)
        self.assertNotIn("member-", history)


class Permits(Upkeep):
    def test_scripts_that_run_at_once_reboot_one_server_at_a_time(self):
        servers = self.start_three()
        scripts = {server: self.start("member", "may-stop", server.name) for server in servers.servers}

        def permitted():
            return [server for server, script in scripts.items() if script.process.poll() is not None]
        while scripts:
            server, = wait_until("a server may stop", permitted)
            self.assertEqual(scripts.pop(server).wait(), OK)
            server.kill()
            wait_until("the others serve", lambda: self.conclave("kv", "put", "key", "value", code=None))
            self.assertEqual(permitted(), [])
            server.start()
        self.wait_for_end_of("may_stop")

    def test_advice_for_permit_overdue(self):
        servers = self.start_three()
        leader = servers.leader()
        other = next(server for server in servers.servers if server is not leader)
        self.conclave("member", "may-stop", leader.name, "--for", "1s")
        wait_until("another server leads", lambda: servers.leader() is not leader)
        cancel, = self.advice_for("permit_overdue")
        wait_until("the command gives up", lambda: self.run_command(CONCLAVE, "member", "may-stop", other.name, "--wait", "0",
                                                                    code=None).returncode == NOT_ACQUIRED)
        waiting, interrupted = (self.start("member", "may-stop", other.name) for _ in range(2))
        for job in (waiting, interrupted):
            job.wait_for(f"{leader.name} has an overdue permit")
        interrupted.signal(signal.SIGTERM)
        self.assertEqual(interrupted.wait(), 128 + signal.SIGTERM)
        self.type(cancel)
        self.wait_healed("permit_overdue")
        self.assertEqual(waiting.wait(), OK)

    def test_without_a_quorum_the_wait_runs_out(self):
        first, *others = self.start_three().servers
        for server in others:
            server.kill()
        wait_until("the command gives up", lambda: "n1 may not stop now: the cluster has no quorum"
                   in self.refusal("member", "may-stop", "n1", "--wait", "1s", "--endpoints", first.endpoint, code=None))

    def test_it_refuses_at_once_with_one_voter_or_a_wrong_name(self):
        self.start_alone()
        self.assertIn("needs three voters", self.refusal("member", "may-stop", "n1", code=FALSE))
        self.assertIn("member 'n9' not found", self.refusal("member", "may-stop", "n9", code=FALSE))


if __name__ == "__main__":
    suite.main()
