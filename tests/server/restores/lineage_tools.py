"""What the tests of a cluster's history share: an operator who restores, wipes and copies directories."""
import json
import shutil
import subprocess

from harness import HOST, cluster
from harness.child import running
from harness.codes import NOT_ACQUIRED, OK
from harness.operator_tools import Operator
from harness.wait import wait_until

HELD = NOT_ACQUIRED


class Historian(Operator):
    @property
    def join(self):
        return self.join_of(self.servers)

    @staticmethod
    def join_of(servers):
        return ",".join(f"{server.name}={HOST}:{server.peer_port}" for server in servers)

    def offline(self, *arguments, code=OK, **more):
        """Runs a command that needs no server, and returns what it printed."""
        done = subprocess.run([self.OPTIONS.conclave, *map(str, arguments)], capture_output=True, text=True, timeout=120, check=False,
                              **more)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def new_server(self, name):
        server = cluster.Server(self.cluster, name, *cluster.free_ports(2))
        self.servers.append(server)
        return server

    def start(self, *servers):
        for server in servers:
            server.start()
        for server in servers:
            wait_until(f"{server.name} listens", server.listening)

    def kill(self, *servers):
        for server in servers:
            if server.running():
                server.kill()

    def wipe(self, *servers):
        self.kill(*servers)
        for server in servers:
            shutil.rmtree(server.data, ignore_errors=True)

    def save(self, code=0):
        path = self.cluster.directory / "saved.db"
        self.conclave("snapshot", "save", str(path), code=code)
        return path

    def restore(self, snapshot, *servers):
        self.wipe(*servers)
        for server in servers:
            self.offline("snapshot", "restore", snapshot, "--name", server.name, "--data", server.data, "--join", self.join)

    def add(self, name, *verb):
        """Announces a server and starts it with the printed command. Returns it, and what the command said."""
        server = self.new_server(name)
        said = self.conclave("member", *(verb or ["add"]), f"{name}={HOST}:{server.peer_port}")
        words = next(line for line in said.splitlines() if line.startswith("conclave start")).split()
        server.arguments = [word for flag in ("--name", "--join", "--cluster") for word in (flag, words[words.index(flag) + 1])]
        self.start(server)
        return server, said

    def wait_healthy(self, *servers):
        for server in servers:
            wait_until(f"{server.name} is healthy", server.healthy, 60)

    def view(self, at=None):
        return json.JSONDecoder().raw_decode(self.conclave("status", "-o", "json", at=at, code=None))[0]["cluster"] or {}

    def wait_whole(self, voters=3):
        """Waits until that many members vote and replicate, and the change that made them voters is complete."""
        def is_whole():
            view = self.view()
            return (view.get("voters") == voters and view.get("has_quorum") and not any(each.get("is_down") for each in view["servers"])
                    and view.get("failures_tolerated", 0) == (voters - 1) // 2)
        wait_until(f"{voters} members replicate", is_whole, 60, 0.1)

    def wait_finding(self, name, *words, at=None):
        def found():
            return next((each for each in self.view(at).get("findings", [])
                         if each["name"] == name and all(word in each["text"] for word in words)), None)
        return wait_until(f"status reports {name} {words}", found, 60, 0.1)

    def token(self, name="job", **where):
        said = self.conclave("lock", name, "--wait", "60s", "--", "sh", "-c", "echo $CONCLAVE_TOKEN", **where)
        return int(said.split()[0])

    def hold(self, name, to=None):
        """Returns the process that holds the lock."""
        command = [self.OPTIONS.conclave, "lock", name, "--ttl", "60s", "--endpoints", to or self.cluster.endpoints]
        holder = self.enterContext(running(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL))
        self.assertTrue(holder.stdout.readline().strip().isdigit())
        return holder

    def get(self, key, **where):
        return self.conclave("kv", "get", key, "-o", "value", **where).strip()
