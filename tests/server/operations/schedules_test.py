#!/usr/bin/env python3
"""The advice that `doctor` gives about schedules.

schedules_test.py [--conclave BINARY] [unittest's arguments]
"""
import time

from harness import suite
from harness.advice import Advice
from harness.shell import wait_until


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def sized(data):
    return varint(len(data)) + data


def field(number, data):
    return varint(number << 3 | 2) + sized(data)


class Schedules(Advice):
    def setUp(self):
        super().setUp()
        self.server = self.start_alone()

    def wait_for_run(self):
        before = self.json("schedules", "s")["runs"]
        wait_until("it fires", lambda: self.json("schedules", "s")["runs"] != before, pause=0.2)

    def test_advice_for_schedule_blocked(self):
        (self.directory / "password").write_text("secret")
        self.conclave("auth", "init", "--new-password-file", "password")
        self.environment |= {"CONCLAVE_USER": "root", "CONCLAVE_PASSWORD": "secret"}
        self.conclave("user", "add", "creator", "--new-password-file", "password")
        self.conclave("user", "grant", "creator", "root")
        self.conclave("schedule", "create", "s", "@every 1s", "--queue", "q", "--overlap", "allow", "--user", "creator")
        self.conclave("user", "delete", "creator")
        take_over, = self.advice_for("schedule_blocked")
        self.type(take_over)
        self.wait_healed("schedule_blocked")
        self.wait_for_run()

    def test_advice_for_schedule_failing(self):
        self.conclave("queue", "create", "q", "--attempts", "1")
        self.conclave("schedule", "create", "s", "0 0 29 2 *", "--queue", "q")
        self.start("queue", "work", "q", "--", "test", "-e", "repaired")
        for _ in range(2):
            self.conclave("schedule", "run", "s")
            wait_until("it dies", lambda: self.json("schedules", "s")["last_run"] == "dead", pause=0.2)
        history, run = self.advice_for("schedule_failing")
        self.type(history)
        (self.directory / "repaired").touch()
        self.type(run)
        self.wait_healed("schedule_failing")

    def test_advice_for_schedule_skipped(self):
        self.conclave("schedule", "create", "s", "@every 1s", "--queue", "q")
        wait_until("it keeps skipping", lambda: self.json("schedules", "s")["state"] == "skipping", pause=0.2)
        history, = self.advice_for("schedule_skipped")
        self.type(history)
        self.start("queue", "work", "q", "--", "true")
        self.wait_healed("schedule_skipped")

    def test_advice_for_schedule_ahead(self):
        # No test may set a clock. So this imports what a cluster whose clocks were a day ahead would have stored.
        definition = b"\1\1" + sized(b"@every 1s") + sized(b"UTC") + sized(b"q") + bytes(3)
        progress = b"\1\0" + varint(int(time.time()) + 86_400) + bytes(14)
        request = field(1, field(1, b"no-such-key")) + field(2, field(1, b"s") + field(60, field(1, definition) + field(2, progress)))
        (self.directory / "request").write_bytes(b"\0" + len(request).to_bytes(4) + request)
        self.run_command("curl", "--silent", "--noproxy", "*", "--http2-prior-knowledge", "--header", "content-type: application/grpc",
                         "--data-binary", "@request", "--output", "answer", f"http://{self.server.endpoint}/conclave.v1.Moves/Import")
        reset, = self.advice_for("schedule_ahead")
        self.type(reset)
        self.wait_healed("schedule_ahead")
        self.wait_for_run()


if __name__ == "__main__":
    suite.main()
