"""What the cluster must refuse and allow beside one of three voters whose disk hangs or is full."""
import http.client
import subprocess

from harness import HOST, cluster
from harness.calls import call, encoded, fetch, metrics, stream
from harness.codes import FALSE, NOT_ACQUIRED, UNAVAILABLE
from harness.operator_tools import Operator
from harness.wait import wait_until


class BesideASickVoter(Operator):
    def leaders_refusal_to_stop(self, taken, asked):
        """Every try must be refused. Until the followers of a new cluster report each other, the command does not ask the leader."""
        def refusal():
            said = self.conclave("member", "may-stop", taken.name, "--wait", "0", at=asked, code=NOT_ACQUIRED)
            return "does not hear" not in said and said
        return wait_until("the servers hear each other", refusal)

    def expect_the_others_to_be_needed(self, sick, cause):
        first, second = (server for server in self.servers if server is not sick)
        new = f"n4={HOST}:{cluster.free_ports(1)[0]}"
        for taken, asked in (first, second), (second, first):
            self.assertIn(cause, self.leaders_refusal_to_stop(taken, asked))
            self.assertIn(cause, self.conclave("member", "rm", taken.name, at=asked, code=FALSE))
            self.assertIn(cause, self.conclave("member", "replace", taken.name, new, at=asked, code=FALSE))
        member = next(each["id"] for each in self.status(first, code=None)["servers"] if each["name"] == second.name)
        done = subprocess.run(["etcdctl", "--endpoints", first.endpoint, "member", "remove", member], capture_output=True, text=True,
                              timeout=60, check=False)
        self.assertIn("Error: etcdserver: unhealthy cluster\n", done.stderr)

    def expect_it_to_send_its_clients_away(self, sick, break_disk, state, cause):
        leader = self.cluster.leader()
        watch = self.enterContext(stream(sick, "/v3/watch", {"create_request": {"key": encoded("quiet")}}, limit=120))
        self.assertIn(b'"created":true', watch.readline())
        idle = http.client.HTTPConnection(sick.endpoint, timeout=30)
        self.addCleanup(idle.close)
        break_disk()
        wait_until("it has fallen behind", lambda: fetch(leader, "/v3/kv/put", {"key": "YQ=="}) and "event=stalled" in sick.log.read_text(),
                   limit=60, pause=0)
        self.assertIn(b"etcdserver: leader changed", watch.read())
        # Behind a load balancer, only a new connection can reach another server.
        idle.request("GET", "/livez")
        self.assertEqual(idle.getresponse().read(), b"ok\n")
        self.assertTrue(idle.sock is None or idle.sock.recv(1) == b"")

        self.assertIn(f"[-]linearizable_read failed: this server has fallen behind the others, because {cause}",
                      fetch(sick, "/readyz").text)
        self.assertEqual(metrics(sick)[f'conclave_storage_state{{state="{state}"}}'], 1)
        self.assertFalse(call(sick, "/v1/endpoint/identify").get("has_leader"))
        said = self.conclave("kv", "get", "a", "--timeout", "1s", at=sick, code=UNAVAILABLE)
        self.assertIn(cause, said)
        self.assertIn("ask another server", said)
        wait_until("it counts as down", lambda: "no_spare" in self.findings(code=None))
        self.assertNotRegex(self.conclave("status", at=leader), "[Rr]estart")
        saved = self.cluster.directory / "of-the-sick.db"
        self.conclave("snapshot", "save", str(saved), "--timeout", "2s", at=sick, code=None)
        self.assertTrue(saved.exists())

    def expect_it_can_be_taken_out(self, sick):
        other = next(server for server in self.servers if server is not sick)
        self.conclave("member", "may-stop", sick.name, "--wait", "30s", at=other)
        self.conclave("member", "rm", sick.name, at=other)
        sick.kill()
        wait_until("a write succeeds", lambda: fetch(other, "/v3/kv/put", {"key": "YQ=="}).status == 200)
