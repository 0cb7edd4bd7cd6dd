"""What the cluster must refuse and allow beside one of three voters whose disk hangs or is full."""
import subprocess

from harness import HOST, cluster
from harness.calls import fetch
from harness.codes import FALSE, NOT_ACQUIRED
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

    def expect_it_can_be_taken_out(self, sick):
        other = next(server for server in self.servers if server is not sick)
        self.conclave("member", "may-stop", sick.name, "--wait", "30s", at=other)
        self.conclave("member", "rm", sick.name, at=other)
        sick.kill()
        wait_until("a write succeeds", lambda: fetch(other, "/v3/kv/put", {"key": "YQ=="}).status == 200)
