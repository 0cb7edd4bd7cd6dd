#!/usr/bin/env python3
"""Opens the data directories and the backup that each release has stored (save_data.py), and compares them with that release's own answers.

saved_data_test.py [--conclave BINARY] [--release VERSION ...]
"""
import concurrent.futures
import contextlib
import json
import sys
import tarfile
import time
import traceback

from saved_data import PARTS, SOON, Caller, SavedCluster, Session, archive_of, name_of_setter, permission_below, prefix_of_level_13, run

from harness import cluster, suite
from harness.calls import decoded, encoded, metrics, stream
from harness.codes import STALE
from harness.exposed import enter_own_network
from harness.releases import LAST_RELEASE, RELEASES
from harness.suite import OPTIONS
from harness.wait import wait_until

LIMIT = 90
# These describe the moment or the server, and not the data.
PASSING_FIELDS = {"header", "revision", "number", "age_ms", "age_at_least", "for_ms", "oldest_ms", "remaining_ms", "TTL", "load", "usage",
                  "feature_level"}
# Below feature level 6, a moved claim was described as one in its lock delay.
CORRECTED_FIELDS = {"is_delayed"}
# A later release may add fields to an answer. But an old answer that lacks one of these says that it was zero.
FIELDS_OF_ALL_RELEASES = {"refused", "kvs", "value", "lease", "keys", "owner", "waiting", "state", "attempts", "error", "worker", "token"}
# A day's delay goes on while the test runs, and one that was a lease starts again.
DUE_TOLERANCE_MS = 3_600_000


def differences(old, new, where, ignored):
    if isinstance(old, dict) and isinstance(new, dict):
        for field in sorted((old.keys() | new.keys() & FIELDS_OF_ALL_RELEASES) - ignored):
            if field != "due_in_ms" or abs(int(old[field]) - int(new.get(field, 0))) > DUE_TOLERANCE_MS:
                yield from differences(old.get(field), new.get(field), f"{where} {field}", ignored)
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for index, pair in enumerate(zip(old, new, strict=True)):
            yield from differences(*pair, f"{where} {index}", ignored)
    elif old != new:
        yield f"{where}: the release said {old}, and this build says {new}"


def expect_same(old, new, where, also_ignored=()):
    found = list(differences(old, new, where, PASSING_FIELDS.union(CORRECTED_FIELDS, also_ignored)))
    assert not found, "\n".join(found)


def keys_without(texts, keys):
    return {name: key for key in keys if (name := decoded(key["key"])) and not any(text in name for text in texts)}


def raise_level(root):
    root.run("setting", "feature-level", "raise")
    wait_until("the level has risen", lambda: metrics(root.server)["conclave_feature_level"] >= LAST_RELEASE.feature_level, LIMIT)


class Check:
    def __init__(self, release, stack):
        self.release = release
        self.level = release.feature_level
        self.stack = stack
        self.cluster = self.unpack()
        self.backup = self.cluster.directory / "backup.db"
        self.saved = json.loads((self.cluster.directory / "answers.json").read_text())
        self.keys = self.saved["history"][str(self.saved["revision"])]

    def unpack(self):
        servers = self.stack.enter_context(contextlib.closing(SavedCluster(self.release, OPTIONS.conclave)))
        with tarfile.open(archive_of(self.release)) as archive:
            archive.extractall(servers.directory)
        return servers

    def caller(self, server, user="root"):
        return Caller(server, user if self.saved["has_users"] else None)

    def run(self):
        self.inspect_files()
        self.save_without_a_quorum()
        with self.rebuilt("recover", "apply", "--from", self.cluster.servers[0].data):
            pass
        with self.rebuilt("snapshot", "restore", self.backup) as root:
            self.restore_keys(root)
        root = self.open_without_third_server()
        self.compare_all(root)
        self.upgrade(root)
        self.compare_state(root, "at the highest level")
        self.save_upgraded(root)
        self.finish_work_due_soon(root)
        for part in PARTS:
            self.finish_part(root, part)
            if self.level >= 13:
                self.finish_family(root, part)
                self.finish_offer(root, f"{prefix_of_level_13(part)}pool")
        for server in self.cluster.servers:
            assert server.stop() == 0 and b"Z error " not in server.log.read_bytes(), server.log_tail()

    def compare_state(self, root, when, is_new_cluster=False):
        # No session survives a restore or a recovery. So a worker has no capacity, and the leader asks for its items.
        changing = [f"/.conclave/owned/{prefix}pool/" for part in PARTS for prefix in (part, prefix_of_level_13(part)) if is_new_cluster]
        old, new = (keys_without([SOON, *changing], keys) for keys in (self.keys, root.all_keys()))
        expect_same(list(old), list(new), f"{when}, the keys")
        expect_same(old, new, f"{when},")
        callers = {user: self.caller(root.server, user) for user in {question["user"] for question in self.saved["questions"]}}
        questions = self.saved["questions"]
        expect_same({f"{each['path']} {each['fields']}": each["answer"] for each in questions},
                    {f"{each['path']} {each['fields']}": callers[each["user"]].ask(each["path"], each["fields"]) for each in questions},
                    f"{when},", also_ignored=["capacity"] if is_new_cluster else [])

    def compare_all(self, root):
        self.compare_state(root, "after opening")
        for revision, keys in self.saved["history"].items():
            assert root.all_keys(revision=revision) == keys, f"the keys at revision {revision} differ"
        compacted = min(map(int, self.saved["history"])) - 1
        assert "refused" in root.ask("/v3/kv/range", {"key": encoded("any"), "revision": compacted}), "the compaction is forgotten"
        expect_same(self.saved["hash"], root.call("/v3/maintenance/hashkv", revision=self.saved["revision"])["hash"], "hash")
        expect_same(self.saved["members"], root.call("/v3/cluster/member/list"), "members")
        expect_same(self.saved["settings"], json.loads(root.run("settings", "-o", "json")), "settings")
        assert root.permits() == self.saved["permits"], f"the permits are {root.permits()}"

    # ---- The tools ----

    def inspect_files(self):
        directories = [server.data for server in self.cluster.servers]
        for directory in directories:
            run(OPTIONS.conclave, "inspect", "wal", directory)
            run(OPTIONS.conclave, "inspect", "snapshot", directory)
        run(OPTIONS.conclave, "recover", "plan", *directories)
        assert self.revision_of(self.backup) > self.saved["revision"]

    def revision_of(self, backup):
        return int(json.loads(run(OPTIONS.conclave, "snapshot", "verify", backup, "-o", "json"))["revision"])

    def save_without_a_quorum(self):
        copy = self.unpack()
        survivor = copy.servers[0]
        survivor.start()
        wait_until("the survivor listens", survivor.listening, LIMIT)
        saved = copy.directory / "survivor.db"
        run(OPTIONS.conclave, "snapshot", "save", saved, "--endpoints", f"unix:{survivor.data}/admin", "--timeout", "3s", code=STALE)
        survivor.stop()
        assert self.revision_of(saved) > 1

    @contextlib.contextmanager
    def rebuilt(self, *command):
        """Makes a cluster of one server with the command, and compares its state."""
        with contextlib.closing(cluster.make(OPTIONS, 1)) as new:
            server = new.servers[0]
            server.arguments = ["--name", "n1", "--join", f"n1=127.0.0.1:{server.peer_port}"]
            # With --above, the date of this machine does not matter.
            run(OPTIONS.conclave, *command, "--data", server.data, *server.arguments, "--above", 1_000_000)
            server.start()
            new.wait_healthy(LIMIT)
            root = self.caller(server)
            self.compare_state(root, f"after `{command[0]} {command[1]}`", is_new_cluster=True)
            yield root

    def restore_keys(self, root):
        def contents():
            keys = {decoded(key["key"]): key.get("value") for key in root.all_keys() if "lease" not in key}
            tasks = [root.call("/v1/queue/tasks", queue=f"{part}jobs").get("tasks", []) for part in PARTS if self.level >= 4]
            return ({key: value for key, value in keys.items() if key.startswith(PARTS)},
                    [(task["task"], task.get("attempts"), task.get("state") == "LATER") for each in tasks for task in each])

        raise_level(root)
        before = contents()
        for key in before[0]:
            # A closed queue refuses the deletion of its tasks.
            if "refused" in root.ask("/v3/kv/deleterange", {"key": encoded(key)}):
                queue, _, task = key.rpartition("/")
                root.call("/v1/queue/cancel", queue=queue, task=task)
        for part in PARTS:
            root.run("kv", "restore", self.backup, part, "--tasks", "--yes")
        assert contents() == before, f"`kv restore` has made {contents()} of {before}"

    def save_upgraded(self, root):
        saved = self.cluster.directory / "upgraded.db"
        root.run("snapshot", "save", saved)
        assert self.revision_of(saved) >= self.revision_of(self.backup)

    # ---- The cluster ----

    def open_without_third_server(self):
        """The third server has the permit to stop, which its start would end."""
        began = time.monotonic()
        for server in self.cluster.servers[:2]:
            server.start()
        self.cluster.wait_healthy(LIMIT)
        root = self.caller(self.cluster.servers[0])
        pending = self.pending_work(root)
        # A slow machine may have waited for longer than the delays, but nothing may end before its time.
        if time.monotonic() - began < self.saved["seconds_until_due"]:
            assert all(pending.values()), f"work has ended early: {pending}"
        return root

    def pending_work(self, root):
        pending = {"lease": bool(root.get(f"{SOON}leased")), "lock delay": bool(root.get(f"{SOON}lock/{100:x}"))}
        if self.level >= 4:
            pending |= {task["task"]: task.get("state") == "LATER" for task in root.call("/v1/queue/tasks", queue=f"{SOON}jobs")["tasks"]}
        return pending

    def upgrade(self, root):
        self.cluster.servers[2].start()
        self.cluster.wait_healthy(LIMIT)
        raise_level(root)
        wait_until("the permit has ended", lambda: not root.permits(), LIMIT, pause=0.2)

    def finish_work_due_soon(self, root):
        wait_until(lambda: f"delays end: {self.pending_work(root)}", lambda: not any(self.pending_work(root).values()), LIMIT, pause=0.2)
        worker = Session(root, 200).open()
        worker.operate("lock/acquire", names=[f"{SOON}lock"], **{"try": True})
        if self.level >= 4:
            assert self.complete(worker, f"{SOON}jobs", 2) == ["delayed", "failed"]
        if self.level >= 8:
            # If this machine's date is earlier than that of the data, the schedule would otherwise wait for that day.
            root.call("/v1/schedule/update", name=f"{SOON}tick", reset=True)
            assert len(set(self.complete(worker, f"{SOON}ticks", 2))) == 2

    def complete(self, worker, queue, count):
        tasks = []
        for _ in range(count):
            tasks.append(worker.take(queue))
            worker.operate("queue/done", **tasks[-1])
        return sorted(task["task"] for task in tasks)

    def finish_part(self, root, part):
        """The old session goes on with what it holds, and a new one takes over."""
        old = Session(root, **self.saved["sessions"][part])
        new = Session(root, 300 + old.number).open()
        lock = root.call("/v1/lock/describe", name=f"{part}lock")
        assert old.operate("lock/release", name=f"{part}lock", token=lock["owner"]["token"])["held"]
        assert root.call("/v1/lock/describe", name=f"{part}lock")["owner"]["token"] == lock["waiters"][0]["token"]

        moved = root.call("/v1/lock/describe", name=f"{part}moved")["owner"]
        root.put(moved["key"], "without a lease")
        assert root.call("/v1/lock/describe", name=f"{part}moved")["owner"]["token"] == moved["token"], "a moved claim has lost its place"

        if self.level >= 4:
            queue = f"{part}jobs"
            old.operate("queue/done", queue=queue, task="running", token=root.get(f"/.conclave/owned/{queue}/running")["create_revision"])
            root.call("/v1/queue/retry", queue=queue)
            assert self.complete(new, queue, 3) == ["dead", "failed", "waiting"]
            left = [task["task"] for task in root.call("/v1/queue/tasks", queue=queue)["tasks"]]
            assert left == ["delayed"] + ["postponed"] * (self.level >= 10), left
        root.call("/v1/session/close", **old.identity)
        new.operate("election/campaign", name=f"{part}election")
        if self.level >= 3:
            new.operate("pool/serve", pool=f"{part}pool", worker="new")
            wait_until("the new worker has all items",
                       lambda: {item.get("worker") for item in root.call("/v1/pool/items", pool=f"{part}pool")["items"]} == {"new"}, LIMIT)

    def finish_family(self, root, part):
        """The release has stored no setters, so the settings go on although their user may no longer read."""
        prefix, setter = prefix_of_level_13(part), name_of_setter(part)
        root.call("/v3/auth/role/grant", name=setter, perm=permission_below(prefix, "WRITE"))
        worker = Session(root, 400 + PARTS.index(part)).open()
        worker.operate("queue/done", **worker.take(f"{prefix}parts"), result=encoded("second"))
        parent = worker.take(f"{prefix}wholes")
        outcomes = root.call("/v1/queue/outcomes", queue=parent["queue"], task=parent["task"])["outcomes"]
        assert [decoded(outcome["result"]) for outcome in outcomes] == ["first", "second"], outcomes
        worker.operate("queue/failed", **parent, error="broken", do_not_retry=True)
        copies = [key.get("value") for key in root.all_keys() if decoded(key["key"]).startswith(f"{prefix}failures/")]
        assert len(copies) == 2 and encoded("of the parent") in copies, copies
        ran = root.call("/v1/schedule/run", name=f"{prefix}report")
        assert root.get(f"{prefix}reports/{ran['task']}")["value"] == encoded("root's")

    def finish_offer(self, root, pool):
        offer = self.saved["offers"][pool]

        def item():
            return next(each for each in root.call("/v1/pool/items", pool=pool)["items"] if each["item"] == offer["item"])

        assert (item()["worker"], item().get("offered_to")) == ("old", "next"), item()
        with stream(root.server, "/v1/session/events", Session(root, offer["taker"]).identity, root.headers) as events:
            lists = (json.loads(line)["result"].get("items", {}) for line in events)
            (offered,) = next(items["offered"] for items in lists if "offered" in items)
        root.call("/v1/pool/prepared", pool=pool, item=offer["item"], offer=offered["token"])
        wait_until("the owner is asked for the item", lambda: "offered_to" not in item(), LIMIT)
        Session(root, offer["owner"], sequence=1).operate("pool/give_back", pool=pool, item=offer["item"], token=item()["token"])
        wait_until("the item has moved", lambda: item().get("worker") == "next", LIMIT)


def problem_of(release):
    try:
        with contextlib.ExitStack() as stack:
            Check(release, stack).run()
    except Exception:
        return f"the data of {release.version}: {traceback.format_exc()}"
    return None


def main():
    releases = {release.version: release for release in RELEASES}
    parser = suite.parser()
    parser.add_argument("--release", nargs="+", choices=releases, default=list(releases), help="only these releases")
    chosen = [releases[version] for version in parser.parse_args().release]
    enter_own_network()
    # The checks mostly wait.
    with concurrent.futures.ThreadPoolExecutor(len(chosen)) as pool:
        problems = [problem for problem in pool.map(problem_of, chosen) if problem]
    print("\n".join(problems) or f"the data of {len(chosen)} releases opens whole")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
