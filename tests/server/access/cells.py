"""The columns of the matrix, which are callers and scopes, and how one cell is asked of a server."""
import contextlib
import dataclasses
import itertools
from collections.abc import Callable

import grpc
import rpc

from harness import HOST, cluster

# Each of these callers is the user of the same name, with this permission on GRANTED.
USERS = {"no-role": None, "read": "READ", "write": "WRITE", "both": "READWRITE", "certificate": "READWRITE", "root": "READ"}
# It has the built-in role of that name, which etcd lacks, and no permission.
MONITOR = "monitor"
STRANGERS = ("nobody", "bad-token", "deleted")

# The scopes are names too: users have all of own/, the first half of edge/, and nothing of other/.
SCOPES = ("own", "edge", "other")
GRANTED = [rpc.below("own"), {"key": b"edge", "range_end": b"edge/m"}, rpc.below("no-workers"),
           *(rpc.below(f"{scope}.workers") for scope in SCOPES)]

OK = "OK"
SECRET = b"sixteen bytes ok"
NUMBERS = itertools.count(1000)


@dataclasses.dataclass(frozen=True, eq=False)
class Row:
    method: str
    # The request, or a function of the Cell that prepares the server and returns the request.
    request: dict | Callable = dataclasses.field(default_factory=dict)
    variant: str = ""
    # Sends the request and returns the outcome; without it the first answer means OK.
    ask: Callable | None = None
    # For Conclave's own methods: whether (caller, scope) is allowed.
    allows: Callable | None = None

    @property
    def title(self):
        return f"{self.method} {self.variant}".strip()


class Servers(cluster.Cluster):
    """One server of either system. With `certificates`, its clients must show one."""

    def __init__(self, system, binary, certificates):
        super().__init__(system, 1, binary)
        self.tls = certificates

    def command(self, server):
        command = super().command(server)
        if self.system != "etcd":
            return command
        command += ["--bcrypt-cost", "4", "--unsafe-no-fsync", "--auth-token-ttl", "3600"]
        if self.tls:
            command = [word.replace(f"http://{server.endpoint}", f"https://{server.endpoint}") for word in command]
            command += ["--cert-file", self.tls.path("server-n1.pem"), "--key-file", self.tls.path("server-n1.key"),
                        "--trusted-ca-file", self.tls.path("ca.pem"), "--client-cert-auth"]
        return command


class World:
    """A server with all the users, and a client for each caller. Access control is disabled at first."""

    def __init__(self, server, channel, has_monitor=False):
        self.server = server
        self.users = [*USERS, MONITOR] if has_monitor else [*USERS]
        self.anonymous = rpc.Client(channel)
        for user, kind in USERS.items():
            self.anonymous.add_user(user, kind, GRANTED)
        self.anonymous.add_user("neighbour", "READWRITE", [rpc.below("other")])
        if has_monitor:
            self.anonymous.call("Auth/UserAdd", name=MONITOR, password=rpc.password_of(MONITOR))
            self.anonymous.call("Auth/UserGrantRole", user=MONITOR, role=MONITOR)
        self.clients = {}

    def client(self, caller):
        return self.clients.get(caller, self.anonymous)

    def enable(self):
        if self.anonymous.call("Auth/AuthStatus").enabled:
            return
        self.anonymous.add_user("deleted")
        self.anonymous.call("Auth/UserGrantRole", user="deleted", role="root")
        self.anonymous.call("Auth/AuthEnable")
        tokens = {user: self.anonymous.token_of(user) for user in (*self.users, "neighbour", "deleted") if user != "certificate"}
        # One wrong character in Conclave's signature, or in etcd's random part.
        good = tokens["root"]
        tokens["bad-token"] = good[:-10] + ("b" if good[-10] == "a" else "a") + good[-9:]
        self.clients = {caller: rpc.Client(self.anonymous.channel, token=token) for caller, token in tokens.items()}
        # The token is used once, so that the server has remembered it as valid.
        self.client("deleted").call("KV/Range", key=b"own/k")
        self.client("root").call("Auth/UserDelete", name="deleted")

    def disable(self):
        rpc.Client(self.anonymous.channel, token=self.anonymous.token_of("root")).call("Auth/AuthDisable")


class Cell(contextlib.ExitStack):
    """What a row builds its request from. Whatever it creates on the server is removed when the cell ends."""

    def __init__(self, world, caller, scope):
        super().__init__()
        self.world = world
        self.caller = caller
        self.client = world.client(caller)
        self.root = world.client("root")
        # A caller who is no user tries to pass for this one.
        self.user = caller if caller in world.users else "both"
        self._scope = scope
        self.uses_scope = False

    @property
    def name(self):
        self.uses_scope = True
        return self._scope

    @property
    def key(self):
        """For edge this is the first key that the permission does not cover."""
        return f"{self.name}/m".encode()

    @property
    def range(self):
        return rpc.below(self.name)

    @property
    def owner(self):
        """For what belongs to a user and has no keys: the caller, root, or somebody else."""
        return {"own": self.user, "edge": "root", "other": "neighbour"}[self.name]

    @property
    def peer(self):
        """The server's own address, so that a change of members fails harmlessly once it is allowed."""
        return f"{HOST}:{self.world.server.peer_port}"

    def afterwards(self, method, /, **request):
        def undo():
            with contextlib.suppress(grpc.RpcError):  # the call that was tested may have removed it, or not created it
                self.root.call(method, **request)
        self.callback(undo)

    def lease_id(self):
        number = next(NUMBERS)
        self.afterwards("Lease/LeaseRevoke", ID=number)
        return number

    def lease(self):
        return self.root.call("Lease/LeaseGrant", ID=self.lease_id(), TTL=600).ID

    def lease_with_keys(self):
        lease = self.lease()
        puts = [{"request_put": {"key": key, "lease": lease}} for key in (f"{self.name}/a".encode(), self.key)]
        self.root.call("KV/Txn", success=puts)
        return lease

    def new_session(self):
        return {"session": self.lease_id(), "secret": SECRET, "ttl_ms": 600_000}

    def session(self, user):
        """The identity of a new session of that user."""
        request = self.new_session()
        self.world.client(user).call("v1.Sessions/Open", **request)
        return {"session": request["session"], "secret": SECRET, "incarnation": 1, "sequence": 1}

    def outcome(self, row):
        request = row.request(self) if callable(row.request) else row.request
        try:
            if row.ask:
                return row.ask(self, request)
            return OK if self.client.first(row.method, **request) is not None else "no answer"
        except grpc.RpcError as error:
            return f"{error.code().name}: {error.details()}"


def ask_rows(world, rows, caller):
    for row in rows:
        for scope in SCOPES:
            with Cell(world, caller, scope) as cell:
                outcome = cell.outcome(row)
            yield (row, caller, scope), outcome
            if not cell.uses_scope:
                break  # the other scopes would send the same request


def ask_all(system, binary, certificates, rows, has_monitor=False):
    """The outcome of each (row, caller, scope). A port with a CA admits nobody without a certificate, so it takes two servers."""
    outcomes = {}
    with_tokens = [user for user in USERS if user != "certificate"] + [MONITOR] * has_monitor
    for tls, callers in ((None, ["disabled", *STRANGERS, *with_tokens]), (certificates, ["certificate"])):
        with Servers(system, binary, tls) as servers, rpc.connect(servers.endpoints, tls, "client-certificate") as channel:
            world = World(servers.servers[0], channel, has_monitor)
            for caller in callers:
                if caller != "disabled":
                    world.enable()
                outcomes.update(ask_rows(world, rows, caller))
    return outcomes
