#!/usr/bin/env python3
"""Each test causes a finding on real servers, types the commands that it prints, and sees it end.

advice_test.py [--conclave BINARY] [unittest's arguments]
"""
import concurrent.futures
import contextlib
import os
import re
import shutil
import signal
import subprocess
import tarfile
import time
import unittest

from harness import HOST, ROOT, cluster, suite
from harness.advice import Advice
from harness.calls import Refused, call, encoded
from harness.child import Child
from harness.codes import FALSE, UNAVAILABLE
from harness.renewal import Authority
from harness.shell import wait_until


class Members(Advice):
    def test_advice_for_not_begun(self):
        servers = self.make_cluster(3)
        for server in servers.servers:
            server.start()
        for server in servers.servers:
            wait_until(f"{server.name} listens", server.listening)
        init, = self.advice_for("not_begun")
        self.type(init)
        self.wait_healed("not_begun")

    def test_advice_for_not_added(self):
        servers = self.start_cluster()
        first, new = servers.servers[0], self.new_server(servers, "n2")
        new.arguments = ["--name", "n2", "--cluster", self.json("member", "ls")["cluster"],
                         "--join", f"n1={HOST}:{first.peer_port},n2={HOST}:{new.peer_port}"]
        new.start()
        add, = self.advice_for("not_added", "--endpoints", new.endpoint)
        self.type(add, HOST=HOST, PORT=new.peer_port)
        self.wait_healed("not_added", "--endpoints", new.endpoint)

    def test_advice_for_server_down(self):
        servers = self.start_cluster(3)
        replica = self.new_server(servers, "far")
        self.add_replica(servers, replica)
        replica.kill()
        remove, = self.advice_for("server_down")
        self.type(remove)
        self.wait_healed("server_down")

        servers.servers[2].kill()
        replace, = self.advice_for("server_down")
        new = self.new_server(servers, "n4")
        self.start_as_printed(new, self.type(replace, NAME=new.name, HOST=HOST, PORT=new.peer_port))
        self.wait_healed("server_down")
        wait_until("there are three voters again", lambda: self.json("status")["cluster"].get("failures_tolerated") == 1)

    def lose_two_disks(self):
        servers = self.start_cluster(3)
        self.conclave("kv", "put", "kept", "yes")
        wait_until("n1 has the key", lambda: call(servers.servers[0].endpoint, "/v3/kv/range", key=encoded("kept")))
        for server in servers.servers[1:]:
            server.kill()
            shutil.rmtree(server.data)
        return servers

    def recover(self, servers, plan):
        """Follows `recover plan`, and the command that it prints in turn."""
        for server in servers.servers:
            server.stop()
        apply, = re.findall(r"conclave recover apply .*", self.type(plan, DIRECTORIES=servers.servers[0].data))
        join = ",".join(f"{server.name}={HOST}:{server.peer_port}" for server in servers.servers)
        for server in servers.servers:
            server.data = server.data.with_suffix(".new")
            self.type(apply.replace("NAME=HOST:PORT,...", join), NAME=server.name, **{"NEW-DIRECTORY": server.data})
        for server in servers.servers:
            server.start()

    def test_advice_for_no_quorum(self):
        servers = self.lose_two_disks()
        ask_them, plan = self.advice_for("no_quorum")
        self.assertIn("no server can be reached", self.type(ask_them, code=UNAVAILABLE))
        self.recover(servers, plan)
        self.wait_healed("no_quorum")
        self.assertEqual(self.conclave("kv", "get", "kept", "-o", "value").strip(), "yes")

    def test_advice_for_data_lost_by_a_majority(self):
        servers = self.lose_two_disks()
        for server in servers.servers[1:]:
            server.start()
        at_n2 = "--endpoints", servers.servers[1].endpoint
        plan, = (command for command in self.advice_for("data_lost", *at_n2) if " recover " in command)
        self.recover(servers, plan)
        self.wait_healed("data_lost", *at_n2)
        self.assertEqual(self.conclave("kv", "get", "kept", "-o", "value").strip(), "yes")

    def test_advice_for_state_differs(self):
        first, _, other = self.start_cluster(3).servers
        wait_until("all have told their addresses", lambda: all(each["client_urls"] for each in self.json("member", "ls")["members"]))
        member = call(other.endpoint, "/v3/maintenance/status")["header"]["member_id"]
        call(first.endpoint, "/v3/maintenance/alarm", action="ACTIVATE", alarm="CORRUPT", memberID=member)
        compare, disarm = self.advice_for("state_differs")
        self.assertEqual(len(self.type(compare).splitlines()), 3)
        other.stop()
        shutil.rmtree(other.data)
        other.start()
        wait_until("it is admitted again", lambda: self.json("status", code=None)["cluster"].get("failures_tolerated") == 1)
        self.type(disarm)
        self.wait_healed("state_differs")
        self.conclave("kv", "put", "writes", "work")

    def test_advice_for_election_timeout_short(self):
        self.start_cluster(2)
        self.conclave("setting", "election-timeout", "190ms")
        raise_it, = self.advice_for("election_timeout_short")
        self.type(raise_it)
        self.wait_healed("election_timeout_short")

    def test_advice_for_one_endpoint(self):
        self.environment["CONCLAVE_ENDPOINTS"] = self.start_cluster(2).servers[0].endpoint
        export, = self.advice_for("one_endpoint")
        variable = "CONCLAVE_ENDPOINTS"
        line = self.fill(export, {variable: variable})
        self.environment[variable] = self.run_command("bash", "-c", f"{line}; printenv {variable}").stdout.strip()
        self.wait_healed("one_endpoint")


class Certificates(Advice):
    def start_with_tls(self):
        servers = self.make_cluster(2, tls=True)
        servers.start()
        tls = servers.tls
        self.environment.update(CONCLAVE_CACERT=tls.path("ca.pem"), CONCLAVE_CERT=tls.path("client-tester.pem"),
                                CONCLAVE_KEY=tls.path("client-tester.key"))
        return tls, servers.servers[1]

    def renew(self, name, tls, server):
        issue, = self.advice_for(name)
        self.type(issue, CA_DIRECTORY=tls.directory, HOSTS=HOST)
        self.wait_healed(name)

    def test_advice_for_certificate_ends(self):
        tls, server = self.start_with_tls()
        # `conclave cert` issues none that is old already.
        authority = Authority(tls.directory / "copy")
        for own, copy in ("ca.pem", "ca.crt"), ("ca.key", "ca.key"):
            shutil.copy(tls.path(own), tls.directory / "copy" / copy)
        for kind in "peer", "server":
            issued = authority.issue(server.name, int(time.time()) - 356 * 86_400, int(time.time()) + 9 * 86_400)
            (tls.directory / f"{kind}-{server.name}.key").write_text(issued["tls.key"])
            (tls.directory / f"{kind}-{server.name}.pem").write_text(issued["tls.crt"])
            self.renew("certificate_ends", tls, server)

    def test_the_certificates_of_clients_are_named_before_and_after_their_end(self):
        tls, server = self.start_with_tls()
        authority = Authority(tls.directory / "copy")
        for own, copy in ("ca.pem", "ca.crt"), ("ca.key", "ca.key"):
            shutil.copy(tls.path(own), tls.directory / "copy" / copy)

        def connect(name, days_left):
            for file, text in authority.issue(name, int(time.time()) - 356 * 86_400, int(time.time()) + days_left * 86_400).items():
                (self.directory / file).touch(mode=0o600)
                (self.directory / file).write_text(text)
            return self.conclave("status", "--endpoints", server.endpoint, "--cert", "tls.crt", "--key", "tls.key", code=None)

        connect("pay", 9)
        connect("shop", -1)
        for words in "'pay' connected expires in 8 days", "'shop' connected has expired":
            wait_until(words, lambda words=words: words in self.conclave("doctor", code=None))
        self.assertIn("certificate has expired (that of 'shop')", server.log.read_text())
        connect("shop", 300)
        wait_until("the new one ends the finding", lambda: "shop" not in self.conclave("doctor", code=None))

        self.conclave("user", "add", "tester", "--no-password")
        (self.directory / "password").write_text("a long password")
        self.conclave("auth", "init", "--new-password-file", "password")
        self.assertNotIn("pay", self.conclave("status", "-o", "json", code=None), "another team learns no name")

    def test_advice_for_certificate_expired(self):
        tls, server = self.start_with_tls()
        (tls.directory / "names").write_text(f"subjectAltName=IP:{HOST}\n")
        # `conclave cert` issues none that lasts less than a day.
        for arguments in ("req -new -key server-n2.key -subj /CN=n2 -out request",
                          "x509 -req -in request -CA ca.pem -CAkey ca.key -set_serial 7 -days 0 -extfile names -out server-n2.pem"):
            subprocess.run(["openssl", *arguments.split()], check=True, capture_output=True, timeout=30, cwd=tls.directory)
        server.process.send_signal(signal.SIGHUP)
        self.renew("certificate_expired", tls, server)
        self.conclave("kv", "put", "clients", "trust it", "--endpoints", server.endpoint)


class Limits(Advice):
    @staticmethod
    def put(server, key, size):
        call(server.endpoint, "/v3/kv/put", key=encoded(key), value=encoded(bytes(size)))

    def raise_quota(self, name, size):
        server = self.start_alone()
        self.put(server, "logs/1", size)
        self.conclave("setting", "quota", "1MiB")
        raise_it, look = self.advice_for(name)
        self.assertIn("logs/1", self.type(look, PREFIX="logs/"))
        self.type(raise_it, SIZE="16MiB")
        self.wait_healed(name)
        self.put(server, "logs/2", size)

    def test_advice_for_quota_nearly_used(self):
        self.raise_quota("quota_nearly_used", 980_000)

    def test_advice_for_quota_used_up(self):
        self.raise_quota("quota_used_up", 1_100_000)

    def test_advice_for_quota_exceeds_memory(self):
        self.start_alone("--memory-mib", "2048")
        lower_it, = self.advice_for("quota_exceeds_memory")
        self.type(lower_it, SIZE="64MiB")
        self.wait_healed("quota_exceeds_memory")

    def test_advice_for_memory_short(self):
        # By default AddressSanitizer keeps the last 256 MiB that were freed.
        frees_at_once = {"ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":quarantine_size_mb=0"}
        server = self.start_alone("--memory-mib", "256", environment=frees_at_once)
        with self.assertRaises(Refused):
            for number in range(400):
                self.put(server, f"large/{number}", 1_000_000)
        compact, = self.advice_for("memory_short")
        call(server.endpoint, "/v3/kv/deleterange", key=encoded("large/1"), range_end=encoded("large0"))
        deleted = call(server.endpoint, "/v3/kv/deleterange", key=encoded("large/0"))
        self.type(compact, REVISION=deleted["header"]["revision"])
        self.wait_healed("memory_short")


class Operations(Advice):
    def test_advice_for_feature_level_held(self):
        self.start_alone()
        self.conclave("setting", "feature-level", "hold")
        raise_it, = self.advice_for("feature_level_held")
        self.type(raise_it)
        self.wait_healed("feature_level_held")

    @unittest.skipUnless(cluster.program("etcd"), "there is no etcd to import from")
    def test_advice_for_import_unfinished(self):
        source = self.enterContext(cluster.Cluster("etcd", 1, cluster.program("etcd")))
        for number in range(4):
            call(source.endpoints, "/v3/kv/put", key=encoded(f"large/{number}"), value=encoded(bytes(900_000)))
        call(source.endpoints, "/v3/kv/put", key=encoded("moved"), value=encoded("yes"))
        destination = self.make_cluster(1)
        self.conclave("import", "prepare", "--name", "n1", "--data", str(destination.servers[0].data))
        destination.start()
        self.conclave("setting", "quota", "2MiB")
        self.assertIn("quota", self.refusal("import", "--from", source.endpoints, code=None))
        self.conclave("setting", "quota", "64MiB")
        start_over, = self.advice_for("import_unfinished")
        self.type(start_over, SOURCE=source.endpoints)
        self.wait_healed("import_unfinished")
        self.assertEqual(self.conclave("kv", "get", "moved", "-o", "value").strip(), "yes")


class Work(Advice):
    def test_advice_for_long_wait(self):
        self.start_alone()
        self.hold("it's stuck")
        waiter = self.queue_up("it's stuck")
        break_it, = self.advice_for("long_wait", "--long-wait", "1s")
        self.type_and_confirm(break_it)
        self.wait_healed("long_wait", "--long-wait", "1s")
        waiter.wait_for("my turn")

    def test_advice_for_retired_session(self):
        server = self.start_alone()
        self.hold("report", "--ttl", "10m")
        backup = self.directory / "backup.db"
        self.conclave("snapshot", "save", backup)
        server.kill()
        shutil.rmtree(server.data)
        self.conclave("snapshot", "restore", backup, "--name", server.name, "--data", server.data)
        server.start()
        kill, = self.advice_for("retired_session")
        self.type_and_confirm(kill)
        self.wait_healed("retired_session")
        self.conclave("lock", "report", "--wait", "1m", "--", "true")

    def keep_alive(self, server, lease):
        job = Child(["etcdctl", "--endpoints", server.endpoint, "lease", "keep-alive", f"{lease:x}"], env=self.environment)
        self.addCleanup(job.stop)

    def test_advice_for_deadlock(self):
        server = self.start_alone()
        for lease, name in (1, "a"), (2, "b"):
            # `locks break` waits for one TTL, which is longer than the timeout of its call.
            call(server.endpoint, "/v3/lease/grant", ID=lease, TTL=8)
            self.keep_alive(server, lease)
            call(server.endpoint, "/v3/lock/lock", name=encoded(name), lease=lease)
        with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.ExitStack() as at_end:
            at_end.callback(server.kill)  # ends the wait that is left
            waits = {name: pool.submit(call, server.endpoint, "/v3/lock/lock", name=encoded(name), lease=lease)
                     for lease, name in ((1, "b"), (2, "a"))}
            break_it, = self.advice_for("deadlock")
            self.type_and_confirm(break_it)
            self.wait_healed("deadlock")
            self.assertIn("key", waits["a"].result(timeout=30))

    def test_advice_for_items_without_owner(self):
        self.start_alone()
        self.conclave("pool", "create", "shards", "--shards", "2")
        serve, = self.advice_for("items_without_owner")
        self.type_in_background(serve, COMMAND="sleep 600")
        self.wait_healed("items_without_owner")

    def test_advice_for_worker_set_aside(self) -> None:
        server = self.start_alone()
        repaired = server.data.parent / "repaired"
        self.conclave("pool", "create", "shards", "--shards", "10")
        self.start("pool", "serve", "shards", "--name", "good", "--", "sleep", "600")
        self.start("pool", "serve", "shards", "--name", "bad", "--", "sh", "-c", 'test -e "$0" && exec sleep 600', str(repaired))
        retry, = self.advice_for("worker_set_aside")
        repaired.touch()
        self.type(retry)
        self.assertEqual(self.json("pool", "status", "shards", code=None)["pool"]["set_aside"], [])
        wait_until("it has its share", lambda: [int(each["items"]) for each in self.json("pools", "shards")["workers"]] == [5, 5])
        self.wait_healed("worker_set_aside")

    def test_advice_for_tasks_wait(self):
        self.start_alone()
        self.conclave("queue", "put", "emails", "text")
        work, = self.advice_for("tasks_wait")
        self.type_in_background(work, COMMAND="true")
        self.wait_healed("tasks_wait")

    def test_advice_for_queue_paused(self):
        self.start_alone()
        self.conclave("queue", "create", "emails", "--paused")
        self.type(*self.advice_for("queue_paused"))
        self.wait_healed("queue_paused")

    def test_advice_for_queue_open_by_default(self):
        servers = self.make_cluster(1)
        server = servers.servers[0]
        server.arguments = ["--name", "n1", "--join", f"n1={HOST}:{server.peer_port}"]
        with tarfile.open(ROOT / "tests/formats/upgrade/archives/0.7.0.tar.xz") as archive:
            archive.extractall(servers.directory / "old")
        self.conclave("snapshot", "restore", servers.directory / "old/backup.db", "--data", server.data, *server.arguments,
                      "--above", "1000000")
        servers.start()
        self.environment |= {"CONCLAVE_USER": "root", "CONCLAVE_PASSWORD": "saved-data"}
        self.conclave("setting", "feature-level", "raise")
        queues = [queue["name"] for queue in self.json("queue", "status", code=None)]
        for _ in queues:
            close, _ = self.advice_for("queue_open_by_default")
            self.type(close)
        self.wait_healed("queue_open_by_default")
        self.conclave("kv", "put", f"{queues[0]}/stray", "data", code=FALSE)

    def test_advice_for_schedule_paused(self):
        self.start_alone()
        self.conclave("schedule", "create", "report", "@daily", "--queue", "emails", "--paused")
        self.type(*self.advice_for("schedule_paused"))
        self.wait_healed("schedule_paused")

    def test_advice_for_queue_failing(self):
        self.start_alone()
        self.conclave("queue", "create", "emails", "--backoff", "5m")
        for _ in range(10):
            self.conclave("queue", "put", "emails", "text")
        self.start("queue", "work", "emails", "--", "false")
        wait_until("they have failed for a minute", lambda: "have failed for" in self.conclave("queue", "status", "emails", code=None))
        look, pause = self.advice_for("queue_failing")
        self.assertIn("exit code 1", self.type(look))
        self.type(pause)
        self.wait_healed("queue_failing")

    def test_advice_for_results_filling(self):
        self.start_alone()
        self.conclave("setting", "quota", "1MiB")
        self.conclave("queue", "create", "reports", "--keep-result", "1h")
        for number in range(10):
            self.conclave("queue", "put", "reports", "monthly", "--task", str(number))
            ticket = self.conclave("queue", "take", "reports", "--for", "1m").splitlines()[0]
            self.conclave("queue", "done", ticket, "--result", "x" * 16000)
        lower, usage = self.advice_for("results_filling")
        self.assertIn("results", self.type(usage))
        self.type(lower, DURATION="1ms")
        self.wait_healed("results_filling")

    def test_advice_for_tasks_in_a_cycle(self):
        self.start_alone()
        self.conclave("queue", "create", "steps", "--keep-result", "1h")
        self.conclave("queue", "put", "steps", "", "--task", "first")
        for task, other in ("second", "first"), ("first", "second"):
            self.conclave("queue", "put", "steps", "", "--task", task, "--after", f"steps/{other}", "--after-failures")
        (cancel,) = self.advice_for("tasks_in_a_cycle")
        self.type(cancel, QUEUE="steps", TASK="first")
        self.wait_healed("tasks_in_a_cycle")

    def test_advice_for_on_dead_suspended(self):
        self.start_alone()
        self.conclave("queue", "create", "team/emails", "--on-dead", "failures")
        self.conclave("namespace", "create", "team")
        (set_again,) = self.advice_for("on_dead_suspended")
        self.type(set_again, QUEUE="team/failures")
        self.wait_healed("on_dead_suspended")

    def test_advice_for_dead_tasks(self):
        self.start_alone()
        self.conclave("queue", "create", "emails", "--open")
        self.conclave("kv", "put", "emails.dead/old", "text")
        look, retry = self.advice_for("dead_tasks")
        self.assertIn("1 dead", self.type(look, code=FALSE))
        self.type(retry)
        self.wait_healed("dead_tasks")


if __name__ == "__main__":
    suite.main()
