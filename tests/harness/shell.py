"""What the tests of the command line share: running `conclave` in the foreground, in the background and on a terminal."""
import functools
import json
import os
import pathlib
import shutil
import subprocess
import tempfile
import unittest

from harness import GIVEN_ADDRESSES_ONLY, SMALL_SERVERS, cluster, wait
from harness.calls import encoded
from harness.child import Child, Terminal
from harness.codes import OK
from harness.suite import OPTIONS

LIMIT = 120  # seconds, for anything that is expected to happen
CONCLAVE = os.path.abspath(OPTIONS.conclave)
wait_until = functools.partial(wait.wait_until, limit=LIMIT)


def put_operation(key, value="", lease=0):
    return {"request_put": {"key": encoded(key), "value": encoded(value), "lease": lease}}


class Shell(unittest.TestCase):
    """Each test has a directory of its own, and none of the user's variables."""

    def setUp(self):
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="conclave-test-commands-"))
        self.addCleanup(shutil.rmtree, self.directory, ignore_errors=True)
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith(("CONCLAVE_", "ETCD"))}
        self.environment |= GIVEN_ADDRESSES_ONLY | SMALL_SERVERS
        self.environment["PATH"] = f"{os.path.dirname(CONCLAVE)}:{os.environ['PATH']}"
        # Nothing listens there, so no test can reach a cluster at the default port by mistake.
        self.environment["CONCLAVE_ENDPOINTS"] = "127.0.0.1:1"

    def start_cluster(self, nodes=1, **more):
        servers = cluster.make(OPTIONS, nodes, **more)
        self.addCleanup(servers.close)
        servers.start()
        self.environment["CONCLAVE_ENDPOINTS"] = servers.endpoints
        return servers

    def run_command(self, *command, code=OK):
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=LIMIT, check=False,
                              env=self.environment, cwd=self.directory)
        if code is not None:
            self.assertEqual(done.returncode, code, f"{command}: {done.stdout}{done.stderr}")
        return done

    def conclave(self, *arguments, code=OK):
        """Returns the standard output."""
        return self.run_command(CONCLAVE, *arguments, code=code).stdout

    def refusal(self, *arguments, code):
        """Returns the standard error."""
        return self.run_command(CONCLAVE, *arguments, code=code).stderr

    def json(self, *arguments, code=OK):
        own = arguments.index("--") if "--" in arguments else len(arguments)
        return json.loads(self.conclave(*arguments[:own], "-o", "json", *arguments[own:], code=code))

    def start(self, *arguments):
        job = Child([CONCLAVE, *arguments], env=self.environment, cwd=self.directory)
        self.addCleanup(job.stop)
        return job

    def terminal(self, *arguments):
        return self.enterContext(Terminal([CONCLAVE, *arguments], env=self.environment))

    def hold(self, name, *flags):
        """Returns a job that holds the lock."""
        job = self.start("lock", name, *flags, "--", "sh", "-c", "echo token $CONCLAVE_TOKEN; exec sleep 600")
        job.token = job.wait_for("token ").split("token ")[1].split()[0]
        return job

    def queue_up(self, name):
        """Returns a job that waits for the lock."""
        before = int(self.json("locks", "--", name)["waiters"])
        job = self.start("lock", name, "--", "sh", "-c", "echo my turn; exec sleep 600")
        wait_until("it waits", lambda: int(self.json("locks", "--", name)["waiters"]) > before)
        return job
