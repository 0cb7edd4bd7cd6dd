#!/usr/bin/env python3
"""What `conclave pool serve` and `conclave queue work` give their commands, and what they make of an exit.

workers_test.py [--conclave BINARY] [unittest's arguments]
"""
import fcntl
import os
import pathlib
import signal
import time

from harness import shell, suite
from harness.calls import call, encoded
from harness.child import Child, Terminal, children, is_alive
from harness.codes import FALSE, LOST, OK, USAGE
from harness.shell import CONCLAVE, wait_until

VALUES = {"empty": b"", "text": "two\nlines é".encode(), "nul": b"a\0b", "large": b"x" * 70_000, "limit": b"x" * 131_056,
          "huge": b"x" * 131_057}
UNFIT = {"nul", "huge"}
SAVE = {"env": 'printf %s "${CONCLAVE_VALUE-unset}"', "stdin": "cat", "file": 'cat "$CONCLAVE_VALUE_FILE"',
        "none": 'printf %s "${CONCLAVE_VALUE-unset}${CONCLAVE_VALUE_FILE-}"'}


class Workers(shell.Shell):
    def setUp(self):
        super().setUp()
        self.endpoint = self.start_cluster().endpoints
        wait_until("the cluster has pools", lambda: self.run_command(CONCLAVE, "pool", "create", "p", code=None).returncode == OK)
        self.conclave("queue", "create", "q", "--open")

    def put(self, key, value=""):
        call(self.endpoint, "/v3/kv/put", key=encoded(key), value=encoded(value))

    def range(self, key):
        return call(self.endpoint, "/v3/kv/range", key=encoded(key))

    def exists(self, key):
        return "kvs" in self.range(key)

    def file(self, name):
        path = self.directory / name
        wait_until(f"{name} is written", path.exists)
        return path.read_bytes()


class Values(Workers):
    def start_saving(self, verb, name, channel, then=":"):
        """Each command saves its value under the channel's and the value's name."""
        self.environment |= {"CONCLAVE_VALUE": "outer", "CONCLAVE_VALUE_FILE": "outer"}
        for key, value in VALUES.items():
            self.put(f"{name}/{key}", value)
        script = f"to={channel}-$CONCLAVE_TASK$CONCLAVE_ITEM; {SAVE[channel]} >$to.part; mv $to.part $to; {then}"
        return self.start(*verb, name, *([] if channel == "env" else ["--value", channel]), "--", "sh", "-c", script)

    def test_a_task_gets_its_whole_value_or_fails(self):
        for channel in SAVE:
            self.conclave("queue", "create", channel, "--open")
            worker = self.start_saving(["queue", "work"], channel, channel)
            for key, value in VALUES.items():
                with self.subTest(channel=channel, value=key):
                    if channel == "env" and key in UNFIT:
                        self.assertRegex(worker.wait_for(f"'env/{key}' failed"), f"{key}' failed: .* --value ")
                        self.assertTrue(self.exists(f"env/{key}"))
                        self.assertFalse((self.directory / f"env-{key}").exists())
                    else:
                        self.assertEqual(self.file(f"{channel}-{key}"), b"unset" if channel == "none" else value)
        self.assertIn("--value", self.conclave("queues", "env", "-o", "json"), "the task's error names the flag")

    def test_an_item_gets_its_whole_value_or_is_not_started(self):
        for channel in SAVE:
            self.conclave("pool", "create", channel)
            worker = self.start_saving(["pool", "serve"], channel, channel, then="exec sleep 600")
            for key, value in VALUES.items():
                with self.subTest(channel=channel, value=key):
                    if channel == "env" and key in UNFIT:
                        self.assertRegex(worker.wait_for(f"'{key}' cannot be started"), f"{key}' cannot be started: .* --value ")
                        self.assertFalse((self.directory / f"env-{key}").exists())
                    else:
                        self.assertEqual(self.file(f"{channel}-{key}"), b"unset" if channel == "none" else value)

    def test_take_prints_a_large_value(self):
        self.put("q/a", VALUES["large"])
        self.assertEqual(self.conclave("queue", "take", "q").split("\n")[1].encode(), VALUES["large"])
        self.put("q/b", VALUES["huge"])
        self.assertEqual(self.json("queue", "take", "q")["value"].encode(), VALUES["huge"])

    def test_mistakes(self):
        self.assertIn("stdin", self.refusal("queue", "work", "q", "--value", "pipe", "--", "true", code=USAGE))
        self.put("q/a\0b")
        self.start("queue", "work", "q", "--", "true").wait_for("its name has a NUL byte")
        self.assertTrue(self.exists("q/a\0b"))


class Exits(Workers):
    def test_a_command_that_cannot_be_run_ends_the_worker_and_costs_no_attempt(self):
        for key in "q/a", "q/b", "q/c", "p/a":
            self.put(key)
        for command, code in ("/nonexistent", 127), ("/dev/null", 126):
            self.assertIn(command, self.refusal("queue", "work", "q", "--capacity", "2", "--", command, code=code))
            self.assertIn(command, self.refusal("pool", "serve", "p", "--", command, code=code))
            self.assertIn(command, self.refusal("group", "join", "g", "m", "--", command, code=code))
        worker = self.start("queue", "work", "q", "--", "sh", "-c", "echo attempt $CONCLAVE_ATTEMPT")
        self.assertEqual(worker.wait_for("attempt ", times=3).count("attempt 1"), 3)

    def test_a_command_that_exits_with_127_has_only_failed(self):
        self.put("q/a")
        self.start("queue", "work", "q", "--", "sh", "-c", "echo attempt $CONCLAVE_ATTEMPT; exit 127").wait_for("attempt 2")

    def test_a_task_is_done_once_its_daemon_has_been_ended(self):
        self.put("q/a")
        daemon = "import ctypes, os, time; ctypes.CDLL(None).daemon(1, 0); open('pid', 'w').write(str(os.getpid())); time.sleep(600)"
        worker = self.start("queue", "work", "q", "--", "sh", "-c", f"trap '' TERM; python3 -c \"{daemon}\"")
        wait_until("the task is done", lambda: not self.exists("q/a"))
        self.assertFalse(self.exists("q.dead/a"))
        self.assertFalse(is_alive(int(self.file("pid"))))
        self.assertIn("left detached processes behind", worker.output())

    def test_work_under_setsid_runs_to_its_end(self):
        self.put("q/a")
        self.start("queue", "work", "q", "--", "setsid", "sh", "-c", "exit 3").wait_for("exit code 3")

    def test_a_command_that_completes_its_own_task_may_finish(self):
        self.put("q/a")
        script = 'conclave kv del "q/$CONCLAVE_TASK"; sleep 0.5; echo finished'
        self.assertNotIn("terminating", self.start("queue", "work", "q", "--", "sh", "-c", script).wait_for("finished"))

    def test_a_stopped_command_keeps_its_slot_and_nothing_bounces(self):
        script = "exec 9>>slot; flock -n 9 || echo overlap; trap '' TERM; echo has $CONCLAVE_VALUE; [ $CONCLAVE_VALUE != old ] || sleep 600"
        self.put("q/a", "old")
        worker = self.start("queue", "work", "q", "--ttl", "6s", "--", "sh", "-c", script)
        worker.wait_for("has old\n")
        before = int(self.range("q/a")["header"]["revision"])
        self.conclave("kv", "del", "q/a")
        self.put("q/a", "new")
        self.put("q/b", "new")
        self.assertNotIn("overlap", worker.wait_for("has new\n", times=2))
        self.assertLess(int(self.range("q/a")["header"]["revision"]) - before, 12)

    def test_a_signal_to_all_processes_loses_no_task(self):
        """systemd stops a service like this."""
        self.put("q/a")
        worker = self.start("queue", "work", "q", "--", "sh", "-c", "trap 'exit 0' TERM; echo began; while :; do sleep 0.1; done")
        worker.wait_for("began\n")
        pids = [worker.process.pid]
        for _ in "supervisor", "keeper", "command":
            pids += children(pids[-1])
        os.kill(pids[1], signal.SIGSTOP)  # so that none of the processes has exited before its turn
        for pid in pids[1:]:
            os.kill(pid, signal.SIGTERM)
        os.kill(pids[1], signal.SIGCONT)
        self.assertEqual(worker.wait(), OK)
        self.assertEqual(self.json("queue", "take", "q", "--wait", "10s")["attempt"], "1")

    def test_the_items_of_a_killed_worker_are_kept_for_it(self):
        self.conclave("pool", "create", "kept", "--shards", "1", "--rejoin", "1m")
        worker = self.start("pool", "serve", "kept", "--ttl", "4s", "--", "sh", "-c", "echo began; exec sleep 600")
        worker.wait_for("began\n")
        worker.process.kill()
        wait_until("the item is kept", lambda: "reserved for" in self.conclave("pool", "status", "kept", code=None))
        self.conclave("pool", "status", "kept", code=FALSE)

    def test_as_the_first_process_of_a_container(self):
        namespace = ["unshare", "--map-root-user", "--pid", "--mount-proc", "--kill-child"]
        if self.run_command(*namespace, "true", code=None).returncode != OK:
            self.skipTest("no PID namespace can be made")
        self.put("p/a")
        script = "setsid -f sh -c 'trap \"echo told; exit\" TERM; echo began; while :; do sleep 0.1; done'; exec sleep 600"
        worker = Child([*namespace, CONCLAVE, "pool", "serve", "p", "--", "sh", "-c", script], env=self.environment, cwd=self.directory)
        self.addCleanup(worker.process.kill)
        worker.wait_for("began\n")
        os.kill(children(worker.process.pid)[0], signal.SIGTERM)
        self.assertEqual(worker.wait(), OK)
        self.assertIn("told", worker.output())


class Terminals(Workers):
    def test_job_control(self):
        """The command reads from the terminal, outlasts Ctrl-Z, and gets Ctrl-C. Then the script has the terminal again."""
        command = "sh -c 'trap \"exit 3\" INT; while read word; do echo got $word; done'"
        for verb in "lock l", "group join g m":
            with self.subTest(verb):
                terminal = Terminal(["sh", "-c", f"conclave {verb} -- {command}; echo code $?; read word; echo then $word"],
                                          env=self.environment)
                self.addCleanup(terminal.close)
                for keys, answer in ("a\n", "got a"), ("\x1a", "^Z"), ("b\n", "got b"), ("\x03", "code 3"), ("c\n", "then c"):
                    terminal.type(keys)
                    terminal.wait_for(answer)

    def test_ctrl_c_ends_the_calling_script(self):
        for program, verb in ("bash", "lock l"), ("sh", "elect e"), ("bash", "group join g m"):
            with self.subTest(verb):
                script = f"conclave {verb} -- sh -c 'echo running; exec sleep 600'; exit 0"
                terminal = self.enterContext(Terminal([program, "-c", script], env=self.environment))
                terminal.wait_for("running")
                terminal.type("\x03")
                self.assertEqual(terminal.wait(), -signal.SIGINT)
        self.conclave("lock", "l", "--try", "--", "true")

    def test_an_exit_code_of_130_does_not_end_the_calling_script(self):
        terminal = self.enterContext(Terminal(["sh", "-c", "conclave lock l -- sh -c 'exit 130'; echo code $?; read word"],
                                              env=self.environment))
        terminal.wait_for("code 130")

    def test_a_pager_keeps_the_terminal(self):
        pager = "{ read line; echo $line; read key < /dev/tty; echo key $key; }"
        terminal = self.enterContext(Terminal(["sh", "-c", f"conclave lock l -- sh -c 'echo page; exec sleep 600' | {pager}"],
                                              env=self.environment))
        terminal.wait_for("page")
        terminal.type("q\n")
        terminal.wait_for("key q")
        terminal.type("\x03")
        terminal.wait()

    def test_a_command_in_a_pipeline_can_still_ask_for_a_password(self):
        script = "conclave lock l -- sh -c 'echo asks; read word < /dev/tty; echo got $word' | cat; read word"
        terminal = self.enterContext(Terminal(["sh", "-c", script], env=self.environment))
        terminal.wait_for("asks")
        terminal.type("secret\n")
        terminal.wait_for("got secret")

    def test_messages_that_cannot_be_written_are_dropped(self):
        self.hold("held")
        self.run_command("sh", "-c", "conclave lock held --try -- true 2> /dev/full", code=75)
        # The worker prints a message about the first attempt, and another when it is told to end.
        self.put("q/t")
        work = "conclave queue work q -- sh -c '[ $CONCLAVE_ATTEMPT = 2 ] && touch finished' 2> /dev/full"
        self.run_command("sh", "-c", f"{work} & while [ ! -e finished ] && kill -0 $!; do sleep 0.05; done; kill $!; wait $!")
        self.assertTrue((self.directory / "finished").exists())

    def test_a_full_standard_error_delays_no_signal_and_no_task(self):
        reader, writer = os.pipe()
        self.addCleanup(os.close, reader)
        self.addCleanup(os.close, writer)
        os.write(writer, bytes(fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 4096)))

        def start(*arguments):
            job = Child(["sh", "-c", f'exec "$@" 2> /proc/{os.getpid()}/fd/{writer}', "sh", CONCLAVE, *arguments],
                            env=self.environment, cwd=self.directory)
            self.addCleanup(job.stop)
            return job

        # With this TTL, the guardian's own deadline comes too late for the test.
        holder = start("lock", "held", "--ttl", "1h", "--", "sh", "-c", "touch begun; exec sleep 600")
        self.file("begun")
        self.conclave("locks", "break", "held", "--now", "--yes")
        self.assertEqual(holder.wait(), LOST)
        self.put("q/t")
        start("queue", "work", "q", "--", "sh", "-c", "[ $CONCLAVE_ATTEMPT = 2 ]")
        wait_until("the second attempt has finished the task", lambda: not self.exists("q/t"))


class Many(Workers):
    def test_500_commands_cost_no_scan_for_each(self):
        """Reading /proc shows in the supervisor's count of read calls. One scan takes two for each process."""
        self.conclave("pool", "create", "many", "--shards", "500")
        began = time.monotonic()
        worker = Child(["prlimit", "--nofile=64", CONCLAVE, "pool", "serve", "many", "--capacity", "600", "--ttl", "30s", "--value",
                            "file", "--", "sh", "-c", "echo began; exec setsid sleep 600"], env=self.environment, cwd=self.directory)
        self.addCleanup(worker.stop)
        worker.wait_for("began\n", times=500)
        [supervisor] = children(worker.process.pid)
        keepers = children(supervisor)
        memory = sum(int(pathlib.Path(f"/proc/{pid}/smaps_rollup").read_text().split("Pss:")[1].split()[0]) for pid in keepers)
        print(f"started 500 in {time.monotonic() - began:.2f} s; {memory // 500} KiB for each keeper")
        thread = pathlib.Path(f"/proc/{supervisor}/task/{supervisor}")

        def reads_for(what, action, count):
            def reads():
                return int((thread / "io").read_text().split("syscr:")[1].split()[0])
            before, since = reads(), time.monotonic()
            action()
            wait_until(f"{count} commands run", lambda: len(children(supervisor)) == count)
            print(f"{what}: {reads() - before} reads, {time.monotonic() - since:.2f} s")
            return reads() - before

        scan = 0 if (thread / "children").exists() else 2 * len(list(pathlib.Path("/proc").glob("[0-9]*")))
        self.assertLess(reads_for("starting one", lambda: self.put("many/more"), 501), 100)
        self.assertLess(reads_for("stopping one", lambda: self.conclave("kv", "del", "many/more"), 500), 100 + 2 * scan)
        self.assertLess(reads_for("stopping all", lambda: self.conclave("pool", "delete", "many"), 0), 500 * 50 + 100 * scan)


if __name__ == "__main__":
    suite.main()
