"""The rows for etcd's methods. They state no expectation, because a live etcd gives it."""
import rpc
from cells import OK, Row

ABSENT_MEMBER = 12345


def put(cell, **more):
    request = {"key": cell.key, **more}
    cell.afterwards("KV/DeleteRange", key=request["key"])
    return request


def put_on_lease(cell):
    return put(cell, key=b"own/k", lease=cell.lease_with_keys())


def from_key_on(cell):
    return {"key": f"{cell.name}/a".encode(), "range_end": b"\0"}


RANGES = {"of a key": lambda c: {"key": c.key}, "of a range": lambda c: c.range, "from a key on": from_key_on}
# Each is sent alone, and in each of BRANCHES.
OPERATIONS = [
    *(("KV/Range", "request_range", variant, make) for variant, make in RANGES.items()),
    ("KV/Range", "request_range", "serializable", lambda c: {**c.range, "serializable": True}),
    ("KV/Put", "request_put", "of a key", put),
    ("KV/Put", "request_put", "with prev_kv", lambda c: put(c, prev_kv=True)),
    ("KV/Put", "request_put", "on a lease", put_on_lease),
    *(("KV/DeleteRange", "request_delete_range", variant, make) for variant, make in RANGES.items()),
    ("KV/DeleteRange", "request_delete_range", "with prev_kv", lambda c: {**c.range, "prev_kv": True}),
    ("KV/Txn", "request_txn", "comparing a key", lambda c: {"compare": [{"key": c.key, "version": 0}]}),
    ("KV/Txn", "request_txn", "comparing a range", lambda c: {"compare": [{**c.range, "version": 0}]}),
]
BRANCHES = {
    "in success": lambda operation: {"success": [operation]},
    "in a nested failure": lambda operation: {"failure": [{"request_txn": {"failure": [operation]}}]},
}


def operation_rows(method, field, variant, make):
    yield Row(method, make, variant)
    for branch, wrap in BRANCHES.items():
        yield Row("KV/Txn", lambda c, wrap=wrap: wrap({field: make(c)}), f"with {field} {variant} {branch}")


def watch(cell, request):
    with cell.client.stream("Watch/Watch") as (send, answers):
        send({"create_request": request})
        answer = next(answers)
    return f"watch {answer.watch_id} canceled, created {answer.created}: {answer.cancel_reason}" if answer.canceled else OK


def all_leases(cell):
    cell.lease_with_keys()
    return {}


def claim(cell):
    return {"name": cell.name.encode(), "lease": cell.lease()}


def leader(cell):
    return cell.root.call("v3electionpb.Election/Campaign", **claim(cell)).leader


def keeping_the_switch(cell):
    cell.callback(cell.world.disable if cell.caller == "disabled" else cell.world.enable)
    return {}


def spare_user(cell, exists=True):
    if exists:
        cell.root.call("Auth/UserAdd", name="spare", options={"no_password": True})
    cell.afterwards("Auth/UserDelete", name="spare")
    return "spare"


def spare_role(cell, exists=True):
    if exists:
        cell.root.call("Auth/RoleAdd", name="spare")
    cell.afterwards("Auth/RoleDelete", role="spare")
    return "spare"


ROWS = [
    *(row for operation in OPERATIONS for row in operation_rows(*operation)),
    Row("KV/Txn", variant="of nothing"),
    *(Row("KV/RangeStream", make, variant) for variant, make in RANGES.items()),
    Row("KV/Compact", {"revision": 1 << 40}),
    *(Row("Watch/Watch", make, variant, ask=watch) for variant, make in RANGES.items()),

    Row("Lease/LeaseGrant", lambda c: {"ID": c.lease_id(), "TTL": 600}),
    Row("Lease/LeaseRevoke", lambda c: {"ID": c.lease_with_keys()}),
    Row("Lease/LeaseRevoke", lambda c: {"ID": c.lease()}, "without keys"),
    Row("Lease/LeaseKeepAlive", lambda c: {"ID": c.lease_with_keys()}),
    Row("Lease/LeaseKeepAlive", lambda c: {"ID": c.lease()}, "without keys"),
    Row("Lease/LeaseTimeToLive", lambda c: {"ID": c.lease_with_keys()}),
    Row("Lease/LeaseTimeToLive", lambda c: {"ID": c.lease_with_keys(), "keys": True}, "with keys"),
    Row("Lease/LeaseLeases", all_leases),

    Row("Cluster/MemberAdd", lambda c: {"peerURLs": [f"http://{c.peer}"], "isLearner": True}),
    Row("Cluster/MemberRemove", {"ID": ABSENT_MEMBER}),
    Row("Cluster/MemberUpdate", lambda c: {"ID": ABSENT_MEMBER, "peerURLs": [f"http://{c.peer}"]}),
    Row("Cluster/MemberList"),
    Row("Cluster/MemberPromote", {"ID": ABSENT_MEMBER}),

    Row("Maintenance/Alarm", {"action": "GET"}, "get"),
    Row("Maintenance/Alarm", {"action": "ACTIVATE", "alarm": "NONE"}, "activate"),
    Row("Maintenance/Alarm", {"action": "DEACTIVATE", "alarm": "NOSPACE"}, "deactivate"),
    *(Row(f"Maintenance/{name}") for name in ("Status", "Defragment", "Hash", "HashKV", "Snapshot")),
    Row("Maintenance/MoveLeader", {"targetID": ABSENT_MEMBER}),
    Row("Maintenance/Downgrade", {"action": "CANCEL"}),

    Row("Auth/AuthEnable", keeping_the_switch),
    Row("Auth/AuthDisable", lambda c: {} if c.caller == "disabled" else keeping_the_switch(c)),
    Row("Auth/AuthStatus"),
    Row("Auth/Authenticate", {"name": "both", "password": rpc.password_of("both")}),
    Row("Auth/Authenticate", lambda c: {"name": f"unknown to {c.caller}", "password": "wrong"}, "of an unknown user"),
    Row("Auth/UserAdd", lambda c: {"name": spare_user(c, exists=False), "password": "new"}),
    Row("Auth/UserGet", lambda c: {"name": c.owner}),
    Row("Auth/UserList"),
    Row("Auth/UserDelete", lambda c: {"name": spare_user(c)}),
    # Root's own token has to stay valid for the rows that follow.
    Row("Auth/UserChangePassword",
        lambda c: {"name": spare_user(c) if c.user == "root" else c.user, "password": rpc.password_of(c.user)}),
    Row("Auth/UserGrantRole", lambda c: {"user": spare_user(c), "role": "both"}),
    Row("Auth/UserRevokeRole", lambda c: {"name": c.user, "role": "neighbour"}),
    Row("Auth/RoleAdd", lambda c: {"name": spare_role(c, exists=False)}),
    Row("Auth/RoleGet", lambda c: {"role": c.owner}),
    Row("Auth/RoleList"),
    Row("Auth/RoleDelete", lambda c: {"role": spare_role(c)}),
    Row("Auth/RoleGrantPermission", lambda c: {"name": spare_role(c), "perm": c.range}),
    Row("Auth/RoleRevokePermission", lambda c: {"role": spare_role(c), **c.range}),

    Row("v3lockpb.Lock/Lock", claim),
    Row("v3lockpb.Lock/Lock", lambda c: {"name": b"own/lock", "lease": c.lease_with_keys()}, "on a lease"),
    Row("v3lockpb.Lock/Unlock", lambda c: {"key": c.root.call("v3lockpb.Lock/Lock", **claim(c)).key}),
    Row("v3electionpb.Election/Campaign", claim),
    Row("v3electionpb.Election/Campaign", lambda c: {"name": b"own/election", "lease": c.lease_with_keys()}, "on a lease"),
    Row("v3electionpb.Election/Proclaim", lambda c: {"leader": leader(c), "value": b"new"}),
    Row("v3electionpb.Election/Leader", lambda c: {"name": leader(c).name}),
    Row("v3electionpb.Election/Observe", lambda c: {"name": leader(c).name}),
    Row("v3electionpb.Election/Resign", lambda c: {"leader": leader(c)}),

    Row("grpc.health.v1.Health/Check"),
    Row("grpc.health.v1.Health/Watch"),
]

# Where Conclave differs on purpose: regular expressions for "TITLE, CALLER, SCOPE", for etcd's outcome and for Conclave's.
# An entry that no cell needs fails the test.
DIFFERENCES = [
    # AuthStatus needs no user, so Conclave does not look at the token.
    (r"^Auth/AuthStatus, (bad-token|deleted),", r"invalid auth token$", r"^OK$"),
    # etcd ends a refused Observe as if all were well. Conclave says why, as both do for the other calls of this service.
    (r"/Observe, nobody,", r"^no answer$", r"^UNKNOWN: etcdserver: user name is empty$"),
    (r"/Observe, (bad-token|deleted),", r"^no answer$", r"^UNKNOWN: etcdserver: invalid auth token$"),
    (r"/Observe, (no-role|read|write|both|certificate),", r"^no answer$", r"^UNKNOWN: etcdserver: permission denied$"),
    # This is no matter of access: etcd answers OK although there is no downgrade to cancel.
    (r"^Maintenance/Downgrade, (disabled|root),", r"^OK$", r"no inflight downgrade job$"),
]
