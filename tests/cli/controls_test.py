#!/usr/bin/env python3
"""The settings of queues and pools, the operators' commands, restarts of workers, and `lock --once-per`.

controls_test.py [--conclave BINARY] [unittest's arguments]
"""
import collections
import contextlib
import json
import random
import re
import signal
import subprocess
import threading
import time

from call_relay import Relay

from harness import shell, suite
from harness.calls import call, encoded
from harness.child import TIED
from harness.codes import FALSE, LOCAL_IO, LOST, NOT_ACQUIRED, OK, UNAVAILABLE, UNKNOWN, USAGE
from harness.shell import CONCLAVE, wait_until


class OnOneServer(shell.Shell):
    def setUp(self):
        super().setUp()
        self.cluster = self.start_cluster()
        self.conclave("queue", "create", "q")


class Queues(OnOneServer):
    def put(self, task, *flags, code=OK):
        return self.run_command(CONCLAVE, "queue", "put", "q", "value", "--task", task, *flags, code=code)

    def wait_for_state(self, task, state):
        wait_until(f"{task} is {state}", lambda: self.json("queue", "show", "q", task)["state"] == state)
        return self.json("queue", "show", "q", task)

    def test_a_bad_setting_is_named_and_changes_nothing(self):
        self.assertIn("--attempts 3 --starts-per-second 0.5",
                      self.conclave("queue", "set", "q", "--attempts", "3", "--starts-per-second", "0.5"))
        for flag, value in (("--attempts", "0"), ("--backoff", "31d"), ("--running-max", "-1"), ("--starts-per-second", "nan"),
                            ("--running-per-key-max", "two"), ("--unique-for", "5")):
            self.assertIn(flag, self.refusal("queue", "set", "q", "--backoff-max", "1h", flag, value, code=USAGE))
        self.assertIn("--backoff-max", self.refusal("queue", "set", "q", "--backoff", "1m", "--backoff-max", "1s", code=USAGE))
        self.assertIn("queue set", self.refusal("queue", "create", "q", "--attempts", "4", code=FALSE))
        self.refusal("queue", "set", "q", code=USAGE)
        self.refusal("queue", "set", "other", "--attempts", "3", code=FALSE)
        self.assertEqual(self.json("queue", "status", "q")["queue"]["settings"], {"attempts": "3", "starts_per_second": "0.5"})

    def test_waiting_tasks_without_a_worker_are_a_finding_unless_the_queue_is_paused(self):
        self.put("a")
        self.conclave("queue", "status", "q", code=FALSE)
        self.assertIn("no worker", self.conclave("doctor", code=FALSE))
        self.conclave("queue", "pause", "q")
        for command in ("queue", "status", "q"), ("queue", "status"), ("queues",):
            self.assertIn("paused", self.conclave(*command))
        self.assertNotIn("no worker", self.conclave("doctor", code=None))
        self.refusal("queue", "take", "q", "--wait", "100ms", code=FALSE)
        self.conclave("queue", "resume", "q")
        self.assertEqual(self.json("queue", "take", "q")["task"], "a")

    def test_put_says_why_it_has_skipped_a_task(self):
        self.assertEqual(self.put("a", "--unique-for", "1h").stdout, "a\n")
        self.assertIn("already in the queue", self.put("a", "--if-absent", code=FALSE).stderr)
        self.conclave("queue", "done", self.json("queue", "take", "q")["ticket"])
        self.assertEqual(json.loads(self.put("a", "--if-absent", "-o", "json", code=FALSE).stdout)["result"], "RECENTLY_DONE")
        self.assertIn("done;", self.conclave("queue", "show", "q", "a"))
        self.assertRegex(self.conclave("queue", "put", "q", "value", "--prefix", "acme:"), "^acme:[0-9a-f]{24}\n$")

    def test_a_postponed_task_spends_no_attempt(self):
        self.conclave("queue", "set", "q", "--attempts", "1")
        self.put("a")
        self.conclave("queue", "postpone", self.json("queue", "take", "q")["ticket"], "--by", "10ms")
        self.start("queue", "work", "q", "--postpone", "75=1d", "--", "sh", "-c", "echo began; exit 75").wait_for("began")
        task = self.wait_for_state("a", "LATER")
        self.assertEqual(task["attempts"], "0")
        self.assertAlmostEqual(int(task["due_in_ms"]), 86_400_000, delta=120_000)

    def test_status_says_why_tasks_wait_beside_free_places(self):
        self.conclave("queue", "set", "q", "--running-max", "1")
        for task in "a", "b":
            self.put(task)
        self.start("queue", "work", "q", "--capacity", "2", "--", "sleep", "600")
        self.wait_for_state("a", "RUNNING")
        self.assertIn("limit of running tasks", self.conclave("queue", "status", "q"))
        self.assertEqual(self.json("queue", "status", "q")["queue"]["wait_reason"], "RUNNING_MAX")

    def test_a_repeated_declaration_keeps_what_an_operator_has_done(self):
        queue = "queue", "create", "q", "--attempts", "3", "--paused"
        schedule = "schedule", "create", "s", "@daily", "--queue", "q", "--paused"
        for noun, name, declaration in ("queue", "q", queue), ("schedule", "s", schedule):
            self.conclave(*declaration)
            self.assertIn(f"the {noun} '{name}' is paused", self.conclave("doctor", code=None))
            self.conclave(noun, "resume", name)
            self.conclave("queue", "set", "q", "--running-max", "5")
            self.conclave(*declaration)
            self.assertNotIn("is paused", self.conclave("doctor", code=None))
        self.assertEqual(self.json("queue", "status", "q")["queue"]["settings"], {"attempts": "3", "running_max": "5"})

    def test_an_error_that_ends_in_a_blank_reaches_the_user(self):
        self.assertIn("NO_QUEUE", self.refusal("queue", "status", "other ", code=FALSE))

    def test_only_an_open_queue_takes_plain_puts(self) -> None:
        self.assertIn("queue set q --open", self.refusal("kv", "put", "q/a", "value", code=FALSE))
        self.assertIs(self.json("queue", "status", "q")["queue"]["open"], False)
        self.refusal("queue", "set", "q", "--open", "--closed", code=USAGE)
        self.assertIn("--open", self.conclave("queue", "set", "q", "--open"))
        self.conclave("kv", "put", "q/a", "value")
        self.wait_for_state("a", "WAITING")
        self.assertIn("queue set", self.refusal("queue", "create", "q", "--closed", code=FALSE))
        self.assertIn("--closed", self.conclave("queue", "set", "q", "--closed"))
        self.refusal("kv", "put", "q/b", "value", code=FALSE)
        self.assertEqual(self.json("queue", "take", "q")["task"], "a")

    def test_only_an_open_queue_is_deleted_with_tasks_left(self) -> None:
        self.put("a")
        self.assertIn("`conclave queue purge q`", self.refusal("queue", "delete", "q", code=FALSE))
        self.conclave("queue", "failed", self.json("queue", "take", "q")["ticket"], "--no-retry")
        self.assertIn("`conclave queue purge q --dead`", self.refusal("queue", "delete", "q", code=FALSE))
        self.conclave("queue", "purge", "q", "--dead")
        self.assertEqual(self.conclave("queue", "delete", "q"), "deleted queue 'q'\n")

        self.conclave("queue", "create", "q", "--open")
        self.put("a")
        self.assertIn("keys are kept", self.conclave("queue", "delete", "q"))
        for verb in ("purge", "q"), ("cancel", "q", "a"), ("create", "q"):
            self.assertIn("'q/a'", self.refusal("queue", *verb, code=FALSE))
        self.assertEqual(self.conclave("kv", "get", "q/a"), "value\n")

    def test_a_failure_can_choose_its_retry(self):
        for task in "65", "75":
            self.put(task)
        worker = self.start("queue", "work", "q", "--no-retry", "65", "--retry-after", "75=1h", "--", "sh", "-c", "exit $CONCLAVE_TASK")
        self.assertEqual(self.wait_for_state("65", "DEAD")["error"], "exit code 65")
        self.assertGreater(int(self.wait_for_state("75", "LATER")["due_in_ms"]), 600_000)
        worker.stop()
        for task, flags, state in ("a", ["--no-retry"], "DEAD"), ("b", ["--retry-after", "1h"], "LATER"):
            self.put(task)
            self.conclave("queue", "failed", self.json("queue", "take", "q")["ticket"], *flags)
            self.wait_for_state(task, state)
        self.put("a")
        self.assertIn("skipped 1 dead task:", self.conclave("queue", "retry", "q", "--all"))
        self.assertIn("deleted 1 dead task\n", self.conclave("queue", "purge", "q", "--dead"))
        self.assertIn("deleted 4 tasks", self.conclave("queue", "purge", "q"))
        for flags in ("--no-retry", "0"), ("--retry-after", "75"), ("--retry-after", "75=1s", "--no-retry", "75"):
            self.assertIn(flags[-2], self.refusal("queue", "work", "q", *flags, "--", "true", code=USAGE))

    def test_dead_tasks_of_a_key_are_retried_in_their_order(self):
        self.conclave("queue", "set", "q", "--running-per-key-max", "1")
        tasks = ["order:created", "order:paid", "order:shipped", "order:closed", "order:archived"]
        for task in tasks:
            self.put(task)
        for flags in ["failed", "--no-retry"], ["done"]:
            for task in tasks:
                ticket = self.json("queue", "take", "q")["ticket"]
                self.wait_for_state(task, "RUNNING")
                self.conclave("queue", *flags, ticket)
            self.conclave("queue", "retry", "q", "--all", code=None)

    def test_a_pass_that_is_cut_short_says_how_far_it_came(self):
        self.conclave("queue", "set", "q", "--open")
        server = self.cluster.servers[0]
        for first in range(0, 5000, 100):
            call(server, "/v3/kv/txn", success=[{"request_put": {"key": encoded(f"q.dead/{first + n}")}} for n in range(100)])
        relay = Relay()
        self.addCleanup(relay.close)
        for verb, flags, code in ("retry", ["--all"], -signal.SIGTERM), ("purge", ["--timeout", "3s"], UNKNOWN):
            relay.allow(10)
            with subprocess.Popen([CONCLAVE, "queue", verb, "q", *flags, "--endpoints", relay.to(server.endpoint)],
                                  stderr=subprocess.PIPE, text=True) as command:
                if code < 0:
                    wait_until("a part is held up", relay.is_holding)
                    command.terminate()
                done = int(re.search(r"at least (\d+) of the tasks are done", command.stderr.read())[1])
            self.assertEqual(command.returncode, code)
            rest = self.conclave("queue", verb, "q", *(["--all"] if verb == "retry" else []))
            self.assertGreater(done, 0)
            self.assertLessEqual(done + int(re.sub(r"\D", "", rest)), 5000)
            self.assertEqual(call(server, "/v1/queue/describe", name="q").get("waiting"), "5000" if verb == "retry" else None)

    def test_cancel_stops_a_running_task(self):
        self.put("a")
        worker = self.start("queue", "work", "q", "--", "sh", "-c", "trap 'echo stopped; exit' TERM; echo began; sleep 600 & wait")
        worker.wait_for("began\n")
        self.assertIn("kept 1 running task\n", self.conclave("queue", "purge", "q"))
        self.conclave("queue", "cancel", "q", "a")
        worker.wait_for("stopped")
        self.refusal("queue", "show", "q", "a", code=FALSE)

    def test_a_take_that_fails_keeps_no_task(self):
        self.put("a")
        self.run_command("sh", "-c", "conclave queue take q --for 1h > /dev/full", code=LOCAL_IO)
        self.assertEqual(self.json("queue", "take", "q")["attempt"], "1")

    def test_take_waits_longer_than_its_session_would_live(self):
        self.put("a", "--delay", "2500ms")
        self.conclave("queue", "done", self.json("queue", "take", "q", "--for", "2s", "--wait", "1m")["ticket"], code=None)
        self.assertEqual(self.conclave("sessions", "-o", "value"), "")


class Pools(OnOneServer):
    def test_weights_and_paces_are_typed_like_other_numbers_and_rates(self):
        self.conclave("pool", "create", "p", "--shards", "1")
        for typed, pace in (" +30 ", 30), ("2/s", 120), ("600 / hour", 10), ("None", 0):
            self.assertIn(f"--moves-per-minute {pace}\n", self.conclave("pool", "set", "p", "--moves-per-minute", typed))
        for typed in "1/h", "-1", "1e6", "fast", "010":
            self.assertIn("--moves-per-minute", self.refusal("pool", "set", "p", f"--moves-per-minute={typed}", code=USAGE))
        for typed in "+20", " 20\r", "20.0":
            self.assertEqual(self.json("pool", "weigh", "p", f"0={typed}"), [{"item": "0", "weight": "20"}])
        self.refusal("pool", "weigh", "p", "0=2.5", code=USAGE)

    def test_set_and_retry(self):
        self.conclave("pool", "create", "p", "--shards", "16", "--delay", "1s")
        self.assertIn("--delay 1s --rejoin 30s", self.conclave("pool", "set", "p", "--rejoin", "30s"))
        self.assertIn("--delay", self.refusal("pool", "set", "p", "--rejoin", "1s", "--delay", "2m", code=USAGE))
        self.assertEqual(self.json("pool", "status", "p", code=FALSE)["pool"]["rejoin_ms"], "30000")
        self.assertIn("NOT_HELD_BACK", self.refusal("pool", "retry", "p", "07", code=FALSE))
        self.assertIn("released 0 held-back items", self.conclave("pool", "retry", "p", "--all"))
        self.assertIn("--name", self.refusal("pool", "serve", "p", "--keep", "1m", "--", "true", code=USAGE))

    def test_a_rolling_deploy_starts_each_shard_once(self):
        def serve(name):
            return self.start("pool", "serve", "p", "--name", name, "--keep", "5m", "--", "sh", "-c", "echo began; exec sleep 600")

        self.conclave("pool", "create", "p")
        old = {name: serve(name) for name in ("w1", "w2", "w3")}
        for worker in old.values():
            worker.wait_for("serving")
        self.conclave("pool", "create", "p", "--shards", "30")
        wait_until("the shards are spread", lambda: [each["items"] for each in self.json("pools", "p")["workers"]] == ["10"] * 3)
        for worker in old.values():
            worker.wait_for("began", times=10)
        before, new = [worker.output().count("began") for worker in old.values()], []
        for name, worker in old.items():
            self.assertEqual(worker.stop(), OK)
            new.append(serve(name))
            new[-1].wait_for("began", times=10)
        self.assertEqual([worker.output().count("began") for worker in [*old.values(), *new]], [*before, 10, 10, 10])

    def test_a_changed_value_reaches_the_command_as_asked(self):
        script = "trap 'echo hung up' HUP; echo \"${CONCLAVE_VALUE%%x*} $CONCLAVE_TOKEN\"; while :; do sleep 0.1; done"
        workers = {}
        for mode in "ignore", "restart", "hup":
            self.conclave("pool", "create", mode)
            self.conclave("kv", "put", f"{mode}/a", "old")
            workers[mode] = self.start("pool", "serve", mode, "--on-change", mode, "--", "sh", "-c", script)
            workers[mode].wait_for("old ")
            self.conclave("kv", "put", f"{mode}/a", "new" + "x" * 5000)
        token = workers["restart"].output().split("old ")[1].split()[0]
        workers["restart"].wait_for(f"new {token}\n")
        self.assertNotIn("new ", workers["hup"].wait_for("hung up"))
        self.assertNotRegex(workers["ignore"].output(), "new |hung up")
        self.assertEqual([worker.stop() for worker in workers.values()], [OK] * 3)


class OncePer(OnOneServer):
    LOCK = ("lock", "job", "--once-per", "366d")

    def test_the_first_success_counts(self):
        self.conclave(*self.LOCK, "--", "sh", "-c", "exit 3", code=3)
        self.assertEqual(int(self.conclave(*self.LOCK, "--", "sh", "-c", "echo $CONCLAVE_PERIOD_MS")) % (366 * 86_400_000), 0)
        # etcd's clients wait for every older key below the name, so the record must not be one.
        self.refusal("kv", "ls", "job/", code=FALSE)
        self.hold("job")
        self.assertIn("has already succeeded", self.refusal(*self.LOCK, "--try", "--", "false", code=OK))

    def test_a_run_that_was_stopped_or_lost_does_not_count(self):
        script = "trap 'exit 0' TERM; echo began; sleep 600 & wait"
        job = self.start(*self.LOCK, "--", "sh", "-c", script)
        job.wait_for("began\n")
        self.refusal(*self.LOCK, "--try", "--", "true", code=NOT_ACQUIRED)
        job.stop()
        self.assertIn("does not count", job.output())
        self.conclave(*self.LOCK, "--", "sh", "-c", "conclave sessions kill --now --yes $CONCLAVE_SESSION", code=LOST)
        self.assertEqual(self.conclave(*self.LOCK, "--", "echo", "ran"), "ran\n")

    def test_mistakes(self):
        self.conclave("kv", "put", "job.once/last", "99999999999999")
        self.assertRegex(self.refusal(*self.LOCK, "--", "true", code=FALSE), "future.*job.once/last")
        for words in ("--once-per", "0", "--", "true"), ("--once-per", "1h"), ("--once-per", "1h", "--shared", "--", "true"):
            self.assertIn("--once-per", self.refusal("lock", "job", *words, code=USAGE))


class FiveMachines(shell.Shell):
    PERIOD_MS, SECONDS = 2000, 60

    def test_each_period_has_one_success_while_callers_and_leaders_are_killed(self):
        servers = self.start_cluster(3)
        history = self.start("kv", "watch", "job.once/last", "-o", "value")
        calls, running, end = [], {}, time.time() + self.SECONDS

        def machine(number):
            while time.time() < end:
                began = time.time()
                running[number] = caller = subprocess.Popen(
                    [*TIED, CONCLAVE, "lock", "job", "--once-per", f"{self.PERIOD_MS}ms", "--ttl", "2s", "--", "sleep", "0.2"],
                    env=self.environment, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
                code = caller.wait()
                calls.append((int(began * 1000) // self.PERIOD_MS, int(time.time() * 1000) // self.PERIOD_MS, code))
                time.sleep(random.uniform(0.1, 0.5))

        machines = [threading.Thread(target=machine, args=(number,)) for number in range(5)]
        for each in machines:
            each.start()
        leaders_killed, next_leader_at = 0, time.time() + 5
        while time.time() < end:
            time.sleep(random.uniform(0, 0.3))
            with contextlib.suppress(KeyError):
                running[random.randrange(5)].kill()
            if time.time() > next_leader_at:
                leader = servers.leader()
                leader.kill()
                time.sleep(1)
                leader.start()
                servers.wait_healthy()
                leaders_killed, next_leader_at = leaders_killed + 1, time.time() + 5
        for each in machines:
            each.join()
        history.wait_for(self.conclave("kv", "get", "job.once/last").strip())

        # A caller writes its record again if the answer was lost with the leader. Each record is the millisecond of its call.
        records = {int(line) for line in history.output().splitlines() if line.isdigit()}
        successes = collections.Counter(record // self.PERIOD_MS for record in records)
        periods = range(min(successes), max(successes) + 1)
        killed = sum(code == -signal.SIGKILL for _, _, code in calls)
        print(f"{len(calls)} calls, {killed} killed, {leaders_killed} leaders killed; {len(successes)} of {len(periods)} periods succeeded")
        self.assertEqual(set(successes.values()), {1}, sorted(records))
        self.assertTrue(killed and leaders_killed)
        # A slow machine may have no caller in some period. But a call that began and ended within one proves that it had a caller and a
        # quorum, and one that ended later was satisfied by a success of a period that it lived in.
        for first, last, code in calls:
            if code == OK:
                self.assertTrue(any(period in successes for period in range(first, last + 1)), (first, last))
        self.assertLessEqual({code for _, _, code in calls}, {OK, -signal.SIGKILL, UNAVAILABLE, LOST, 79})


if __name__ == "__main__":
    suite.main()
