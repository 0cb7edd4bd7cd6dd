"""What save_data.py and saved_data_test.py share: the archives in archives/, the servers that run on them, and their calls.

An archive has the data directories n1, n2 and n3, backup.db, and answers.json with what the release itself said about them.
"""
import pathlib
import subprocess

from harness import cluster
from harness.calls import Refused, encoded, fetch
from harness.releases import RELEASES

PASSWORD = "saved-data"
# The work below this prefix is due this many seconds after it was stored. All other work waits for a day.
SOON = "soon/"
SOON_SECONDS = 12
# Each has the same contents. The first is stored before the servers' snapshots, and the second only in their logs.
PARTS = "snapshot/", "log/"


def prefix_of_level_13(part):
    """Families and offers lie beside their part, whose keys are deleted one by one for `kv restore`."""
    return f"beside-{part}"


def name_of_setter(part):
    return f"setter-{part[:-1]}"


def permission_below(prefix, kind):
    return {"permType": kind, "key": encoded(prefix), "range_end": encoded(prefix[:-1] + "0")}


def archive_of(release):
    return pathlib.Path(__file__).resolve().parent / "archives" / f"{release.version}.tar.xz"


class SavedCluster(cluster.Cluster):
    """The data names its servers' addresses, so these are fixed, and the script needs a network of its own."""

    def __init__(self, release, binary, *flags):
        super().__init__("conclave", 3, binary)
        self.flags = list(flags)
        for number, server in enumerate(self.servers):
            server.peer_port = 10000 + 10 * RELEASES.index(release) + number
            server.client_port = server.peer_port + 5

    def command(self, server):
        return super().command(server) + self.flags


def run(binary, *arguments, code=0):
    done = subprocess.run([binary, *map(str, arguments)], input=PASSWORD, capture_output=True, text=True, timeout=120, check=False)
    if done.returncode != code:
        raise AssertionError(f"conclave {' '.join(map(str, arguments))} ended with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout


class Caller:
    """Calls one server, as a user if the cluster has access control."""

    def __init__(self, server, user=None):
        self.server = server
        self.user = user
        self.headers = {}
        if user:
            self.headers = {"Authorization": self.call("/v3/auth/authenticate", name=user, password=PASSWORD)["token"]}

    def call(self, path, /, **fields):
        return fetch(self.server, path, fields, headers=self.headers).json()

    def run(self, *arguments):
        login = ["--user", self.user, "--password-file", "-"] if self.user else []
        return run(self.server.cluster.binary, *arguments, "--endpoints", self.server.endpoint, *login)

    def ask(self, path, fields):
        """Returns the answer, or the status of a refusal."""
        try:
            return self.call(path, **fields)
        except Refused as refusal:
            return {"refused": refusal.answer.status}

    def put(self, key, value="", **more):
        return self.call("/v3/kv/put", key=encoded(key), value=encoded(value), **more)

    def get(self, key):
        return next(iter(self.call("/v3/kv/range", key=encoded(key)).get("kvs", [])), None)

    def all_keys(self, **more):
        return self.call("/v3/kv/range", key=encoded("\0"), range_end=encoded("\0"), **more).get("kvs", [])

    def permits(self):
        servers = self.call("/v1/cluster/status")["servers"]
        return {server["name"]: server["permit"]["duration_ms"] for server in servers if "permit" in server}


class Session:
    def __init__(self, caller, number, sequence=0):
        self.caller = caller
        self.number = number
        self.sequence = sequence
        self.identity = {"session": number, "secret": encoded(f"the secret of session {number}"), "incarnation": 1}

    def open(self, ttl_ms=3_600_000):
        self.caller.call("/v1/session/open", session=self.number, secret=self.identity["secret"], ttl_ms=ttl_ms, description="saved")
        return self

    def operate(self, route, /, **fields):
        self.sequence += 1
        return self.caller.call(f"/v1/{route}", identity=self.identity | {"sequence": self.sequence}, **{route.split("/")[1]: fields})

    def take(self, queue):
        """Waits for a task, and returns the fields with which `done` and `failed` name it."""
        task = self.operate("queue/take", queues=[queue], worker=f"worker-{self.number}", up_to_ms=60_000)["tasks"][0]["task"]
        return {"queue": queue, "task": task["item"], "token": task["token"]}
