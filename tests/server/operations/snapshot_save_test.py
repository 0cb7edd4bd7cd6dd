#!/usr/bin/env python3
"""`snapshot save` gives a current backup or says that it is not, writes to pipes, and needs no root.

snapshot_save_test.py [--conclave BINARY] [unittest's arguments]
"""
import fcntl
import gzip
import json
import os
import pty
import shutil
import subprocess
import threading

from harness import HOST, cluster, suite
from harness.calls import fetch
from harness.codes import FALSE, LOCAL_IO, OK, PERMISSION, STALE, UNAVAILABLE, USAGE
from harness.operator_tools import Operator
from harness.proxy import Proxy, as_it_comes
from harness.wait import wait_until

MARK = "never-caught-up"


class NarrowLink(Proxy):
    """Forwards connections to a port, but only the first 300 kB of each until it is widened."""

    def __init__(self, port):
        self.is_blocked, self.is_wide = threading.Event(), threading.Event()
        super().__init__([f"{HOST}:{port}"], pieces=self.narrowly)

    def narrowly(self, source, is_request):
        count = 0
        for data in as_it_comes(source, is_request):
            count += len(data)
            if count > 300_000:
                self.is_blocked.set()
                self.is_wide.wait()
            yield data


class Case(Operator):
    def setUp(self):
        super().setUp()
        self.file = self.cluster.directory / "night.db"

    def run_command(self, *arguments, code=OK, password="", **streams):
        done = subprocess.run([self.OPTIONS.conclave, *map(str, arguments)], **{"stdout": subprocess.PIPE, **streams},
                              stderr=subprocess.PIPE, timeout=120, check=False,
                              env={**os.environ, "CONCLAVE_ENDPOINTS": self.cluster.endpoints, "CONCLAVE_PASSWORD": password})
        self.assertEqual(done.returncode, code, done.stderr)
        return done

    def verify(self, path):
        return self.run_command("snapshot", "verify", path).stdout.decode()

    def save(self, path, to, code=OK):
        return self.conclave("snapshot", "save", str(path), "--timeout", "3s", to=",".join(each.endpoint for each in to), code=code)

    def wait_until_caught_up(self, server):
        wait_until(f"{server.name} has caught up", lambda: server.healthy() and not (server.data / MARK).exists())

    def restart(self, server):
        server.stop()
        server.start()
        wait_until(f"{server.name} listens", server.listening)


class Currency(Case):
    def test_a_survivor_gives_what_it_has_but_replaces_nothing_newer(self):
        stale, survivor, other = self.servers
        self.cluster.start()
        self.conclave("kv", "put", "first", "1")
        self.conclave("kv", "get", "first", at=stale)
        for server in self.servers:
            self.wait_until_caught_up(server)
        stale.stop()
        self.conclave("kv", "put", "second", "2", at=survivor)
        self.assertNotIn("stale", self.conclave("snapshot", "save", str(self.file)))
        good = self.file.read_bytes()
        other.kill()

        spare = self.cluster.directory / "spare.db"
        self.assertRegex(self.save(spare, [survivor], code=STALE), r"may be stale: revision 3, last known to be current \w+ ago")
        alone = ("--endpoints", survivor.endpoint, "--timeout", "1s")
        self.assertEqual(json.loads(self.run_command("snapshot", "save", spare, "-o", "json", *alone, code=STALE).stdout),
                         {"file": str(spare), "revision": "3", "bytes": str(spare.stat().st_size), "stale": True})
        self.run_command("snapshot", "verify", "-", input=self.run_command("snapshot", "save", "-", *alone, code=STALE).stdout)
        survivor.stop()
        self.restart(stale)
        self.assertIn("has the higher revision 3", self.save(self.file, [stale], code=UNAVAILABLE))
        self.assertEqual(self.file.read_bytes(), good)
        self.assertEqual(list(self.cluster.directory.glob("*.part")), [])
        spare.write_bytes(good[:-1])
        self.assertIn("revision 2, of unknown age", self.save(spare, [stale], code=STALE))
        self.assertIn("1 key", self.verify(spare))

        # Behind other addresses, the survivors do not find each other. The better one is taken.
        stale.stop()
        for server in (stale, survivor):
            server.arguments = ["--name", server.name, "--peer-listen", f"{HOST}:{cluster.free_ports(1)[0]}", "--join",
                                ",".join(f"{each.name}={HOST}:{each.peer_port}" for each in self.servers)]
            self.restart(server)
        self.assertIn(f"the state of {survivor.endpoint}", self.save(self.file, [stale, survivor], code=STALE))
        self.assertIn("2 keys", self.verify(self.file))

    def test_a_server_that_never_caught_up_gives_none(self):
        server = self.servers[0]
        self.cluster.start()
        self.conclave("kv", "put", "key", "value")
        self.wait_until_caught_up(server)
        # An empty directory is marked before it gets any data, and a restored one before it begins.
        join = ",".join(f"{each.name}={HOST}:{each.peer_port}" for each in self.servers)
        self.conclave("snapshot", "save", str(self.file))
        for each in self.servers:
            each.stop()
        intact = server.data.rename(self.cluster.directory / "intact")
        for is_restored in (False, True):
            if is_restored:
                self.run_command("snapshot", "restore", self.file, "--data", server.data, "--name", server.name, "--join", join)
            self.restart(server)
            self.save(self.file, [server], code=UNAVAILABLE)
            server.stop()
            self.assertTrue((server.data / MARK).exists())
            shutil.rmtree(server.data)

        # This is what a server has that was cut off and restarted while it caught up.
        intact.rename(server.data)
        (server.data / MARK).touch()
        self.restart(server)
        fresh = self.cluster.directory / "fresh.db"
        self.assertIn("has never caught up", self.save(fresh, [server], code=UNAVAILABLE))
        etcdctl = subprocess.run(["etcdctl", "--endpoints", server.endpoint, "snapshot", "save", str(fresh)], capture_output=True,
                                 text=True, timeout=120, check=False, env={**os.environ, "ETCDCTL_API": "3"})
        self.assertIn("has never caught up", etcdctl.stderr)
        self.assertFalse(fresh.exists())
        self.restart(self.servers[1])
        self.wait_until_caught_up(server)
        self.conclave("snapshot", "save", str(fresh), at=server)
        self.assertIn("1 key", self.verify(fresh))


class Alone(Case):
    NODES = 1

    def test_a_standby_that_is_still_catching_up_gives_none(self):
        self.cluster.start()
        for number in range(20):
            self.run_command("kv", "put", f"key/{number}", "-", input=b"v" * 100_000)
        leader, standby = self.servers[0], cluster.Server(self.cluster, "far", *cluster.free_ports(2))
        link = self.enterContext(NarrowLink(standby.peer_port))
        self.addCleanup(link.is_wide.set)
        printed = self.run_command("member", "add", f"far={link.endpoint}", "--replica").stdout.decode().split()
        flags = dict(zip(printed[2::2], printed[3::2], strict=True))
        standby.arguments = ["--name", "far", "--join", flags["--join"], "--cluster", flags["--cluster"],
                             "--peer-listen", f"{HOST}:{standby.peer_port}"]
        self.servers.append(standby)
        self.restart(standby)
        self.assertTrue(link.is_blocked.wait(60))
        self.wait_log(standby, "leader_changed")

        self.assertNotIn("stale", self.save(self.file, [standby, leader]))
        self.assertIn("20 keys", self.verify(self.file))
        fresh = self.cluster.directory / "fresh.db"
        self.assertIn("has never caught up", self.save(fresh, [standby], code=UNAVAILABLE))
        standby.stop()
        self.assertTrue((standby.data / MARK).exists())
        link.is_wide.set()
        self.restart(standby)
        self.wait_until_caught_up(standby)
        self.assertNotIn("stale", self.conclave("snapshot", "save", str(fresh), at=standby))
        self.assertIn("20 keys", self.verify(fresh))

    def test_pipes(self):
        self.cluster.start()
        self.assertIs(json.loads(self.run_command("snapshot", "save", self.file, "-o", "json").stdout)["stale"], False)
        self.run_command("snapshot", "save", "-", "-o", "json", code=USAGE)
        self.run_command("kv", "put", "key", "-", input=b"v" * 1_000_000)
        stream = self.run_command("snapshot", "save", "-").stdout
        self.assertIn(b"standard input is valid: revision 2, 1 key", self.run_command("snapshot", "verify", "-", input=stream).stdout)

        new = self.cluster.directory / "new"
        flipped = stream[:5000] + b"w" + stream[5001:]
        for bad, cause in ((b"", b"cut off"), (stream[:-1], b"cut off"), (stream[:-512], b"damaged"), (flipped, b"damaged"),
                           (stream + stream, b"cut off"), (gzip.compress(stream), b"gunzip")):
            self.assertIn(cause, self.run_command("snapshot", "restore", "-", "--data", new, input=bad, code=FALSE).stderr)
            self.assertFalse(new.exists())
        # Servers of one restore may get the snapshot in different ways.
        self.file.write_bytes(stream)
        ids = {self.run_command("snapshot", "restore", source, "--data", new / name, input=stream).stdout.split(b";")[0].split()[-1]
               for source, name in (("-", "piped"), (self.file, "read"))}
        self.assertEqual(len(ids), 1)

        reader, writer = os.pipe()
        os.close(reader)
        main, terminal = pty.openpty()
        for descriptor in (writer, main, terminal):
            self.addCleanup(os.close, descriptor)
        self.assertIn(b"Broken pipe", self.run_command("snapshot", "save", "-", stdout=writer, code=LOCAL_IO).stderr)
        self.assertIn(b"is closed", self.run_command("snapshot", "save", "-", preexec_fn=lambda: os.close(1), code=LOCAL_IO).stderr)
        self.assertIn(b"is a terminal", self.run_command("snapshot", "save", "-", stdout=terminal, code=USAGE).stderr)
        self.assertIn(b"is a terminal", self.run_command("snapshot", "verify", "-", stdin=terminal, code=USAGE).stderr)

    def test_two_saves_never_write_one_file(self):
        self.cluster.start()
        part = self.file.with_suffix(".db.part")
        with open(part, "wb", buffering=0) as other:
            other.write(b"x" * 100_000)
            fcntl.flock(other, fcntl.LOCK_EX)
            self.assertIn("another `snapshot save`", self.save(self.file, self.servers, code=LOCAL_IO))
            self.assertEqual(part.stat().st_size, 100_000)
        # What a killed one has left is no obstacle.
        self.conclave("snapshot", "save", str(self.file))
        self.assertIn("is valid", self.verify(self.file))
        self.assertEqual((part.exists(), self.file.stat().st_mode & 0o777), (False, 0o600))

    def test_the_role_takes_backups_and_nothing_else(self):
        self.cluster.start()

        def call(method, **request):
            answer, text = fetch(self.servers[0], f"/v3/auth/{method}", request)
            self.assertEqual(answer, 200, text)

        for user, role in (("root", "root"), ("cron", "backup"), ("grafana", "monitor"), ("team", None)):
            call("user/add", name=user, password="secret")
            if role:
                call("user/grant", user=user, role=role)
        # etcd has no built-in role of this name, so its users may add their own. That gives no more than any other.
        self.conclave("role", "add", "backup")
        self.conclave("role", "grant", "backup", "readwrite", "backup/")
        call("user/grant", user="team", role="backup")
        call("enable")

        def as_user(user, *arguments, code=OK):
            return self.run_command(*arguments, "--user", user, password="secret", code=code)

        self.assertEqual(as_user("cron", "snapshot", "save", self.file).stderr, b"")
        for user in ("grafana", "team"):
            self.assertIn(b"role backup", as_user(user, "snapshot", "save", self.file, code=PERMISSION).stderr)
        as_user("team", "kv", "put", "backup/key", "value")
        for refused in (("kv", "get", "backup/key"), ("kv", "put", "key", "value"), ("user", "grant", "cron", "root")):
            as_user("cron", *refused, code=PERMISSION)
        as_user("root", "auth", "why", "cron", "read", "key", code=FALSE)
        as_user("root", "user", "revoke", "cron", "backup")
        as_user("cron", "snapshot", "save", self.file, code=PERMISSION)


if __name__ == "__main__":
    suite.main()
