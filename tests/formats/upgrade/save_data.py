#!/usr/bin/env python3
"""Has three servers of a release store all that they can, and saves their directories, a backup and their answers for saved_data_test.py.

The release needs its row in tests/releases.tsv. An archive is written once: it is evidence of what that release stored.
"""
import argparse
import json
import subprocess
import sys
import time

from saved_data import (
    PARTS,
    PASSWORD,
    SOON,
    SOON_SECONDS,
    Caller,
    SavedCluster,
    Session,
    archive_of,
    name_of_setter,
    permission_below,
    prefix_of_level_13,
)
from upgrade import build_of

from harness.calls import encoded
from harness.exposed import enter_own_network
from harness.releases import RELEASES
from harness.wait import wait_until

DAY_MS = 86_400_000
COMPACTED = 3  # the history begins at this revision
SNAPSHOT_LOG_MIB = 8  # the second part must fit into this much log


class Writer:
    """Stores what the feature level allows, and notes the questions whose answers show it."""

    def __init__(self, server, level):
        self.level = level
        self.root = Caller(server)
        self.questions = []
        self.sequences = {}
        self.offers = {}

    def note(self, path, user="root", /, **fields):
        self.questions.append({"user": user, "path": path, "fields": fields})

    def enable_access_control(self):
        self.root.call("/v3/auth/user/add", name="root", password=PASSWORD)
        self.root.call("/v3/auth/role/add", name="root")
        self.root.call("/v3/auth/user/grant", user="root", role="root")
        self.root.call("/v3/auth/enable")
        self.root = Caller(self.root.server, "root")
        self.note("/v3/auth/user/list")
        self.note("/v3/auth/role/list")

    def store_part(self, part):
        number = 10 * (1 + PARTS.index(part))
        session = Session(self.root, number).open()
        self.note("/v1/session/describe", session=number)
        self.store_keys(part, lease=number + 1)
        self.store_claims(part, session, lease=number + 2, other_lease=number + 3)
        if self.level >= 3:
            self.store_pool(f"{part}pool", session)
        if self.level >= 4:
            self.store_queue(f"{part}jobs", session)
        if self.level >= 5:
            self.store_user(part)
        if self.level >= 7:
            self.root.run("namespace", "create", f"team-{part[:-1]}")
            self.note("/v1/namespace/list")
        if self.level >= 8:
            settings = {"expression": "30 2 * * 1-5", "time_zone": "Europe/Berlin", "queue": f"{part}reports", "value": encoded("v"),
                        "late_max_ms": 60_000, "paused": True}
            self.root.call("/v1/schedule/create", name=f"{part}report", settings=settings)
            self.root.call("/v1/schedule/run", name=f"{part}report")
            self.note("/v1/schedule/describe", name=f"{part}report")
        if self.level >= 13:
            self.store_redirects(prefix_of_level_13(part), name_of_setter(part))
            self.store_family(prefix_of_level_13(part), Session(self.root, number + 6).open())
            self.store_offer(f"{prefix_of_level_13(part)}pool", number + 4)
        self.sequences[part] = {"number": number, "sequence": session.sequence}

    def store_keys(self, part, lease):
        for value in "first", "second", b"\0\xff third":
            self.root.put(f"{part}keys/changed", value)
        self.root.put(f"{part}keys/deleted", "gone")
        self.root.call("/v3/kv/deleterange", key=encoded(f"{part}keys/deleted"))
        puts = [{"request_put": {"key": encoded(f"{part}keys/{key}"), "value": encoded(key)}} for key in "ab"]
        self.root.call("/v3/kv/txn", success=puts)
        self.root.call("/v3/lease/grant", ID=lease, TTL=3600)
        self.root.put(f"{part}keys/leased", "value", lease=lease)
        self.note("/v3/lease/timetolive", ID=lease, keys=True)

    def store_claims(self, part, session, lease, other_lease):
        session.operate("lock/acquire", names=[f"{part}lock"], note="a note", lock_delay_ms=60_000)
        session.operate("election/campaign", name=f"{part}election", value=encoded("leader"), priority=3)
        for each in lease, other_lease:
            self.root.call("/v3/lease/grant", ID=each, TTL=3600)
        self.root.put(f"{part}lock/{lease:x}", lease=lease)
        # A claim moves when an etcd client puts its key again with another lease.
        for each in lease, other_lease:
            self.root.put(f"{part}moved/{lease:x}", lease=each)
        self.note("/v1/lock/describe", name=f"{part}lock")
        self.note("/v1/lock/describe", name=f"{part}moved")
        self.note("/v1/election/describe", name=f"{part}election")
        if self.level >= 2:
            session.operate("lock/acquire", names=[f"{part}semaphore"], at_once=3)
            self.note("/v1/lock/describe", name=f"{part}semaphore")

    def store_pool(self, pool, session):
        self.root.call("/v1/pool/create", name=pool)
        for item in "a", "b", "c":
            self.root.put(f"{pool}/{item}", item)
        if self.level >= 9:
            self.root.call("/v1/pool/tune", pool=pool, weights=[{"item": "a", "weight": 5}], moves_per_minute=7)
        session.operate("pool/serve", pool=pool, worker="old", address=encoded("host:1"), capacity=2, weight=3)
        wait_until("the worker has its items", lambda: self.root.call("/v1/pool/describe", name=pool)["workers"][0].get("items") == "2")
        self.note("/v1/pool/describe", name=pool)
        self.note("/v1/pool/items", pool=pool)
        self.note("/v1/group/view", group=f"{pool}.workers")

    def store_queue(self, queue, session):
        def enqueue(task, **more):
            fields = {"task": task, "payload": encoded(f"payload of {task}"), **more}
            if self.level >= 12:
                session.operate("queue/enqueue_with_headers", queue=queue, tasks=[fields | {"headers": [{"name": "of", "value": task}]}])
            else:
                session.operate("queue/enqueue", queue=queue, **fields)
            if self.level >= 6:
                self.note("/v1/queue/task", queue=queue, task=task)

        if self.level >= 6:
            settings = {"attempts": 4, "unique_for_ms": DAY_MS} | ({"keep_result_ms": DAY_MS} if self.level >= 12 else {})
            if self.level >= 11:
                self.root.call("/v1/queue/declare", name=queue, settings=settings, declarer={"session": session.number})
            else:
                self.root.call("/v1/queue/create", name=queue, settings=settings)
        trace = {"stack_trace": "line 1"} if self.level >= 12 else {}
        enqueue("dead")
        while session.operate("queue/failed", **session.take(queue), error="hopeless", retry_after_ms=0, **trace).get("again"):
            pass
        enqueue("failed")
        for delay_ms in 0, DAY_MS:
            session.operate("queue/failed", **session.take(queue), error="broken", retry_after_ms=delay_ms, **trace)
        enqueue("done")
        session.operate("queue/done", **session.take(queue), **({"result": encoded("42")} if self.level >= 12 else {}))
        if self.level >= 10:
            enqueue("postponed")
            session.operate("queue/postpone", **session.take(queue), delay_ms=DAY_MS)
        enqueue("running")
        session.take(queue)
        enqueue("delayed", delay_ms=DAY_MS)
        enqueue("waiting")
        self.note("/v1/queue/describe", name=queue)
        self.note("/v1/queue/tasks", queue=queue)

    def store_redirects(self, prefix, name):
        """A user who is not root sets an `on_dead`, and chooses the queue for root's value of a schedule."""
        self.add_user(name, permission_below(prefix, "READWRITE"))
        setter = Caller(self.root.server, name)
        setter.call("/v1/queue/create", name=f"{prefix}wholes", settings={"keep_result_ms": DAY_MS, "on_dead": f"{prefix}failures"})
        setter.call("/v1/schedule/create", name=f"{prefix}report",
                    settings={"expression": "@daily", "queue": f"{prefix}old", "paused": True})
        self.root.call("/v1/schedule/update", name=f"{prefix}report", settings={"value": encoded("root's")})
        setter.call("/v1/schedule/update", name=f"{prefix}report", settings={"queue": f"{prefix}reports"})
        self.note("/v1/schedule/describe", name=f"{prefix}report")

    def store_family(self, prefix, session):
        """One child is done and one waits. Another parent has died of its child, and was copied."""
        parts, wholes = f"{prefix}parts", f"{prefix}wholes"
        self.root.call("/v1/queue/create", name=parts, settings={"keep_result_ms": DAY_MS})
        session.operate("queue/enqueue", queue=parts, task="bad")
        session.operate("queue/failed", **session.take(parts), error="hopeless", do_not_retry=True)
        session.operate("queue/enqueue_after", queue=parts, tasks=[{"task": "f:0"}, {"task": "f:1"}])
        session.operate("queue/enqueue_after", queue=wholes, tasks=[
            {"task": "pending", "payload": encoded("of the parent"), "after": {"awaited": [{"name": f"{parts}/f:", "count": 2}]}},
            {"task": "dead", "after": {"awaited": [{"name": f"{parts}/bad"}]}}])
        session.operate("queue/done", **session.take(parts), result=encoded("first"))
        wait_until("the dead parent is copied", lambda: self.root.call("/v1/queue/tasks", queue=f"{prefix}failures").get("tasks"))
        for queue, task in (parts, "f:0"), (parts, "f:1"), (parts, "bad"), (wholes, "pending"), (wholes, "dead"):
            self.note("/v1/queue/task", queue=queue, task=task)
        self.note("/v1/queue/outcomes", queue=wholes, task="dead")
        self.note("/v1/queue/describe", name=wholes)
        self.note("/v1/queue/tasks", queue=f"{prefix}failures")

    def store_offer(self, pool, number):
        def items():
            return self.root.call("/v1/pool/items", pool=pool)["items"]

        self.root.call("/v1/pool/create", name=pool, settings={"prepare_ms": 600_000})
        for item in "a", "b":
            self.root.put(f"{pool}/{item}", item)
        Session(self.root, number).open().operate("pool/serve", pool=pool, worker="old")
        wait_until("the worker has its items", lambda: all(item.get("worker") for item in items()))
        taker = Session(self.root, number + 1).open()
        taker.operate("pool/serve", pool=pool, worker="next", prepares=True)
        wait_until("an item is offered", lambda: any(item.get("offered_to") for item in items()))
        offered = next(item["item"] for item in items() if item.get("offered_to"))
        self.offers[pool] = {"item": offered, "owner": number, "taker": taker.number}

    def add_user(self, name, permission):
        self.root.call("/v3/auth/role/add", name=name)
        self.root.call("/v3/auth/role/grant", name=name, perm=permission)
        self.root.call("/v3/auth/user/add", name=name, password=PASSWORD)
        self.root.call("/v3/auth/user/grant", user=name, role=name)

    def store_user(self, part):
        name = f"reader-{part[:-1]}"
        self.add_user(name, permission_below(f"{part}keys/", "READ"))
        self.note("/v3/auth/user/get", name=name)
        self.note("/v3/auth/role/get", role=name)
        self.note("/v3/kv/range", name, key=encoded(f"{part}keys/changed"))
        self.note("/v3/kv/range", name, key=encoded("forbidden"))

    def fill_log(self):
        """The condition fails, so the log grows by half a MiB, and the keys do not."""
        put = {"key": encoded("filler"), "value": encoded(bytes(512 << 10))}
        self.root.call("/v3/kv/txn", compare=[{"key": put["key"], "target": "VERSION", "version": 1}], success=[{"request_put": put}])

    def store_work_due_soon(self):
        delay_ms = 1000 * SOON_SECONDS
        Session(self.root, 100).open(ttl_ms=2000).operate("lock/acquire", names=[f"{SOON}lock"], lock_delay_ms=delay_ms)
        self.root.call("/v3/lease/grant", ID=101, TTL=SOON_SECONDS)
        self.root.put(f"{SOON}leased", lease=101)
        if self.level >= 4:
            session = Session(self.root, 102).open()
            session.operate("queue/enqueue", queue=f"{SOON}jobs", task="failed")
            session.operate("queue/failed", **session.take(f"{SOON}jobs"), error="broken", retry_after_ms=delay_ms)
            session.operate("queue/enqueue", queue=f"{SOON}jobs", task="delayed", delay_ms=delay_ms)
        if self.level >= 8:
            self.root.call("/v1/schedule/create", name=f"{SOON}tick", settings={"expression": "@every 1s", "queue": f"{SOON}ticks"})
            wait_until("the schedule has run", lambda: self.root.call("/v1/queue/tasks", queue=f"{SOON}ticks").get("tasks"))
        wait_until("the lock delay has begun", lambda: self.root.get(f"{SOON}lock/{100:x}")["lease"] != "100")

    def save_backup(self, path):
        if self.level >= 5:
            self.root.run("snapshot", "save", path)
        else:
            subprocess.run(["etcdctl", "--endpoints", self.root.server.endpoint, "snapshot", "save", path], check=True, timeout=60,
                           capture_output=True)

    def answers(self):
        root = self.root
        callers = {user: Caller(root.server, user) if root.user else root for user in {question["user"] for question in self.questions}}
        revision = int(root.call("/v3/kv/range", key=encoded("any"))["header"]["revision"])
        return {"has_users": bool(root.user),
                "sessions": self.sequences,
                "offers": self.offers,
                "revision": revision,
                "history": {at: root.all_keys(revision=at) for at in range(COMPACTED, revision + 1)},
                "hash": root.call("/v3/maintenance/hashkv", revision=revision)["hash"],
                "questions": [each | {"answer": callers[each["user"]].ask(each["path"], each["fields"])} for each in self.questions],
                "members": root.call("/v3/cluster/member/list"),
                "settings": json.loads(root.run("settings", "-o", "json")),
                "permits": root.permits() if self.level >= 8 else {}}


def store(cluster, level):
    """Returns the answers, and leaves the servers killed, as a crash would."""
    def snapshots():
        return [sorted(server.data.glob("snapshots/*.snapshot")) for server in cluster.servers]

    writer = Writer(cluster.servers[0], level)
    wait_until(f"level {level}", lambda: int(json.loads(writer.root.run("settings", "-o", "json")).get("feature_level", 1)) == level)
    if level >= 5:
        writer.enable_access_control()
    writer.root.run("setting", "quota", "1GiB")
    writer.store_part(PARTS[0])
    writer.root.call("/v3/kv/compaction", revision=COMPACTED)
    first = snapshots()
    for _ in range(2 * SNAPSHOT_LOG_MIB):
        writer.fill_log()
    wait_until("each server has a new snapshot", lambda: all(set(new) - set(old) for old, new in zip(first, snapshots(), strict=True)))
    newest = [files[-1] for files in snapshots()]
    writer.store_part(PARTS[1])
    if level >= 5:
        writer.root.run("setting", "feature-level", "hold")
    if level >= 8:
        writer.root.run("member", "may-stop", "n3", "--wait", "60s")
    answers = writer.answers()
    if refused := [each for each in answers["questions"] if "refused" in each["answer"] and each["user"] == "root"]:
        sys.exit(f"the release has refused a question: {refused}")
    began = time.monotonic()
    writer.store_work_due_soon()
    writer.save_backup(cluster.directory / "backup.db")
    for server in cluster.servers:
        server.kill()
    answers["seconds_until_due"] = SOON_SECONDS - (time.monotonic() - began)
    if answers["seconds_until_due"] < SOON_SECONDS / 2:
        sys.exit("the machine was too slow, so the work that is due soon is hardly pending: try again")
    if [files[-1] for files in snapshots()] != newest:
        sys.exit("a server has taken another snapshot, so the second part is not only in its log")
    return answers


def pack(directory, archive):
    # Up to 0.4 a server has 256 MiB of log, nearly all zeros. As holes they cost nothing to unpack.
    for segment in directory.glob("n?/wal/segment-*"):
        subprocess.run(["fallocate", "--dig-holes", segment], check=True)
    archive.parent.mkdir(exist_ok=True)
    subprocess.run(["tar", "--create", "--xz", "--sparse", "--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--exclude=admin",
                    "--file", archive, "--directory", directory, "answers.json", "backup.db", "n1", "n2", "n3"], check=True)


def main():
    releases = {release.version: release for release in RELEASES}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("version", choices=releases)
    parser.add_argument("--binary", help="that release's binary; by default it is built from its commit")
    options = parser.parse_args()
    release = releases[options.version]
    if archive_of(release).exists():
        sys.exit(f"{archive_of(release)} exists, and saved data is never rewritten")
    binary = options.binary or build_of(release.commit)
    enter_own_network()
    with SavedCluster(release, binary, "--snapshot-log-mib", str(SNAPSHOT_LOG_MIB)) as cluster:
        answers = store(cluster, release.feature_level)
        (cluster.directory / "answers.json").write_text(json.dumps(answers, indent=1))
        pack(cluster.directory, archive_of(release))
    print(f"saved {archive_of(release)}")


if __name__ == "__main__":
    main()
