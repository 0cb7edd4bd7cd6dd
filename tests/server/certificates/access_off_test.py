#!/usr/bin/env python3
"""What an operator is told when clients expect access control and it is off: at a start, by `doctor`, and by a restore.

access_off_test.py [--conclave BINARY] [unittest's arguments]
"""
import json
import shutil

from mesh import PASSWORD, WORKLOAD, Mesh, showing

from harness import suite
from harness.calls import encoded, fetch
from harness.codes import FALSE, PERMISSION, USAGE
from harness.shell import CONCLAVE

NEW_PASSWORD = "--new-password-file password"


class AccessOff(Mesh):
    def test_advice_for_clients_refused_of_workloads(self):
        self.restart(*self.client_ca)
        self.admin("kv", "put", "payments/key", "value")
        self.restart(*self.client_ca, *self.workload_ca)
        pod = self.mesh.issue("pod", [WORKLOAD])
        self.assertIn("only names a user", self.refusal("kv", "get", "payments/key", *showing(pod), code=PERMISSION))
        root = showing(self.client_certificate("root"))
        self.admin("namespace", "create", "payments")
        self.admin("user", "add", WORKLOAD, "--namespace", "payments", "--no-password")
        (command,) = self.advice_for("clients_refused", *root)
        self.type(f"{self.fill(command, {})} {NEW_PASSWORD} {' '.join(root)}")
        self.wait_healed("clients_refused", *root)
        self.assertTrue(self.may_write(pod))

    def test_a_refused_proxy_is_named(self):
        self.restart(*self.client_ca)
        self.assertNotIn("clients_refused", self.findings())
        answer = fetch(self.server, "/v3/kv/range", {"key": encoded("a")}, headers={"X-Forwarded-For": "192.0.2.1"})
        self.assertIn("behind a proxy needs a login", answer.text)
        self.assertIn("behind a proxy", self.findings()["clients_refused"]["text"])

    def test_only_the_admin_socket_disables_access_control_under_workloads_and_that_ends_their_watches(self):
        self.restart(*self.client_ca, *self.workload_ca)
        self.enable_access_control(WORKLOAD)
        watch = self.start("kv", "watch", "payments/key", *showing(self.mesh.issue("pod", [WORKLOAD])))
        watch.wait_until("it watches", lambda: self.admin("kv", "put", "payments/key", "before") and "before" in watch.output())
        root = showing(self.client_certificate("root"))
        self.assertIn("would refuse all workloads", self.refusal("auth", "disable", *root, code=FALSE))
        self.admin("auth", "disable")
        self.admin("kv", "put", "payments/key", "afterwards")
        self.assertEqual(watch.wait(), PERMISSION)
        self.assertNotIn("afterwards", watch.output())

    def test_an_upgrade_stops_before_it_turns_workloads_away(self):
        self.restart(*self.client_ca)
        self.admin("kv", "put", "payments/key", "value")
        self.stop_as_earlier_release()
        self.launch(*self.client_ca, *self.workload_ca)
        self.assertEqual(self.server.process.wait(timeout=60), USAGE)
        self.assertIn("give the other clients users too, and run `conclave auth init`", self.server.log_tail())

    def test_advice_for_logins_unchecked_after_a_restore(self):
        self.restart()
        self.admin("kv", "put", "payments/key", "value")
        self.admin("snapshot", "save", "before.db")
        self.enable_access_control()
        self.admin("snapshot", "save", "after.db")
        self.assertNotIn("logins_unchecked", self.findings())
        self.server.stop()
        for file, is_off in ("after.db", False), ("before.db", True):
            shutil.rmtree(self.server.data)
            said = self.run_command(CONCLAVE, "snapshot", "restore", file, "--data", self.server.data).stderr
            self.assertEqual("access control is off" in said, is_off, said)
        recovery = "recover", "apply", "--from", self.server.data, "--data", "new", "--name", "n1", "--join", "n1=127.0.0.1:1"
        self.restart()
        self.assertNotIn("logins_unchecked", self.findings())
        self.server.stop()
        self.assertIn("access control is off", self.run_command(CONCLAVE, *recovery).stderr)

        login = json.dumps({"name": "app", "password": PASSWORD}).encode()
        for path, body, headers in (("/v3/auth/authenticate", login, {}), ("/v3/kv/range", {"key": "YQ=="}, {"Authorization": "a token"}),
                                    ("/v3/kv/range", {"key": "YQ=="}, {"Authorization": f"Basic {encoded(f'app:{PASSWORD}')}"})):
            with self.subTest(path=path, headers=headers):
                self.restart()
                fetch(self.server, path, body, headers=headers)
                self.assertEqual(self.findings()["logins_unchecked"]["severity"], "warning")
        (command,) = self.advice_for("logins_unchecked")
        self.type(f"{self.fill(command, {})} {NEW_PASSWORD}")
        self.wait_healed("logins_unchecked", *self.on_socket)


if __name__ == "__main__":
    suite.main()
