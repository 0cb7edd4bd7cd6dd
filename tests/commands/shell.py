"""What the tests of the command line share: running `conclave` in the foreground, in the background and on a terminal."""
import base64
import contextlib
import json
import os
import pathlib
import pty
import select
import shutil
import subprocess
import sys
import tempfile
import unittest
import urllib.request

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/interop"))
import cluster  # noqa: E402

OK, FALSE, USAGE, UNAVAILABLE, LOCAL_IO, NOT_ACQUIRED, LOST, PERMISSION = 0, 1, 64, 69, 74, 75, 76, 77
LIMIT = 120  # seconds, for anything that is expected to happen
OPTIONS, UNITTEST_ARGUMENTS = cluster.parse_known(sys.modules["__main__"].__doc__)
CONCLAVE = os.path.abspath(OPTIONS.conclave)
# A process that is started with this ends with the test, even if the test is killed.
TIED = ["setpriv", "--pdeathsig", "KILL", "--"]


def main():
    unittest.main(argv=[sys.argv[0], *UNITTEST_ARGUMENTS])


def wait_until(what, condition):
    return cluster.wait_until(what, condition, LIMIT)


def encoded(data):
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def call(endpoint, path, **body):
    """Makes a call of etcd's API as JSON."""
    request = urllib.request.Request(f"http://{endpoint}/v3/{path}", data=json.dumps(body).encode())
    with urllib.request.urlopen(request, timeout=LIMIT) as answer:
        return json.load(answer)


def put_operation(key, value="", lease=0):
    return {"request_put": {"key": encoded(key), "value": encoded(value), "lease": lease}}


def is_alive(pid):
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


def children(pid):
    """Returns the children of the process's main thread."""
    listed = pathlib.Path(f"/proc/{pid}/task/{pid}/children")
    command = ["pgrep", "-P", str(pid)]  # for kernels without that file
    words = listed.read_bytes() if listed.exists() else subprocess.run(command, capture_output=True, check=False).stdout
    return [int(word) for word in words.split()]


class Job:
    """A command in the background. Both of its output streams go to one file."""

    def __init__(self, command, environment, directory):
        descriptor, self.path = tempfile.mkstemp(dir=directory, suffix=".out")
        self.process = subprocess.Popen([*TIED, *command], stdin=subprocess.DEVNULL, stdout=descriptor, stderr=descriptor,
                                        env=environment, cwd=directory)
        os.close(descriptor)

    def output(self):
        return pathlib.Path(self.path).read_text(errors="replace")

    def wait_for(self, text, times=1):
        def has_printed():
            has_ended = self.process.poll() is not None
            output = self.output()
            assert output.count(text) >= times or not has_ended, f"it ended without printing {text!r}:\n{output}"
            return output.count(text) >= times
        try:
            wait_until(f"{text!r} is printed", has_printed)
        except cluster.Timeout as error:
            raise AssertionError(f"{error}:\n{self.output()}") from None
        return self.output()

    def wait(self):
        return self.process.wait(timeout=LIMIT)

    def stop(self):
        self.process.terminate()
        try:
            return self.process.wait(timeout=20)
        except subprocess.TimeoutExpired:
            self.process.kill()
            return self.wait()


class Terminal:
    """A command on a terminal of its own."""

    def __init__(self, command, environment):
        self.master, slave = pty.openpty()
        self.process = subprocess.Popen([*TIED, "setsid", "--ctty", *command], stdin=slave, stdout=slave, stderr=slave,
                                        env={**environment, "TERM": "xterm"})
        os.close(slave)
        self.screen = ""

    def wait_for(self, text, times=1):
        def has_shown():
            with contextlib.suppress(OSError):  # Reading fails once the command has ended.
                while select.select([self.master], [], [], 0)[0]:
                    self.screen += os.read(self.master, 65536).decode(errors="replace")
            return self.screen.count(text) >= times
        try:
            wait_until(f"{text!r} is shown", has_shown)
        except cluster.Timeout as error:
            raise AssertionError(f"{error}:\n{self.screen}") from None

    def type(self, text):
        os.write(self.master, text.encode())

    def wait(self):
        return self.process.wait(timeout=LIMIT)

    def close(self):
        self.process.kill()
        self.wait()
        os.close(self.master)


class Shell(unittest.TestCase):
    """Each test has a directory of its own, and none of the user's variables."""

    def setUp(self):
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="conclave-test-commands-"))
        self.addCleanup(shutil.rmtree, self.directory, ignore_errors=True)
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith(("CONCLAVE_", "ETCD"))}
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
        job = Job([CONCLAVE, *arguments], self.environment, self.directory)
        self.addCleanup(job.stop)
        return job

    def terminal(self, *arguments):
        terminal = Terminal([CONCLAVE, *arguments], self.environment)
        self.addCleanup(terminal.close)
        return terminal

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
