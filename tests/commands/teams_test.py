#!/usr/bin/python3
"""Access control in daily life, for a team that has only its own prefix."""
import shell
from shell import FALSE, PERMISSION, wait_until

ANN = ("--user", "ann")


class Teams(shell.Shell):
    def setUp(self):
        super().setUp()
        self.start_cluster()
        (self.directory / "password").write_text("a long password\n")
        self.environment["CONCLAVE_PASSWORD"] = "a long password"
        self.conclave("role", "add", "a")
        self.conclave("role", "grant", "a", "readwrite", "a/")
        self.conclave("user", "add", "ann", "--new-password-file", "password")
        self.conclave("user", "grant", "ann", "a")

    def enable(self):
        self.conclave("auth", "init", "--new-password-file", "password")
        self.environment["CONCLAVE_USER"] = "root"

    def test_enabling_restarts_no_command_of_a_pool(self):
        self.conclave("pool", "create", "a/p", "--shards", "2")
        worker = self.start("pool", "serve", "a/p", *ANN, "--", "sh", "-c", "echo began; exec sleep 600")
        worker.wait_for("began", 2)
        tokens = [item["token"] for item in self.json("pools", "a/p")["items"]]
        self.enable()
        self.conclave("kv", "put", "a/p/new", "")
        worker.wait_for("began", 3)
        self.assertEqual([item["token"] for item in self.json("pools", "a/p")["items"][:2]], tokens)

    def test_workers_without_permission_are_not_called_full(self):
        self.enable()
        self.conclave("pool", "create", "a/p", "--shards", "1")
        self.start("pool", "serve", "a/p", *ANN, "--", "sh", "-c", "echo began; exec sleep 600").wait_for("began")
        self.conclave("user", "revoke", "ann", "a")
        wait_until("it is explained", lambda: "no worker has the permission" in self.conclave("pool", "status", "a/p", code=None))
        self.assertIn("no worker has the permission", self.conclave("doctor", code=FALSE))

    def test_a_waiter_whose_permission_is_revoked_does_not_get_the_lock(self):
        self.enable()
        self.hold("a/l")
        waiter = self.start("lock", "a/l", *ANN, "--", "echo", "my turn")
        wait_until("it waits", lambda: self.json("locks", "a/l")["waiters"] == "1")
        self.conclave("user", "revoke", "ann", "a")
        self.assertEqual(waiter.wait(), PERMISSION, waiter.output())
        self.assertNotIn("my turn", waiter.output())

    def test_lists_show_what_the_team_may_see_and_say_so(self):
        self.enable()
        self.hold("b/l")
        self.assertIn("there are no locks that your user may see", self.refusal("locks", *ANN, code=0))
        self.hold("a/l")
        self.assertEqual(self.conclave("locks", "-o", "value", *ANN), "a/l\n")
        self.assertEqual(self.conclave("locks", "-o", "value"), "a/l\nb/l\n")
        self.conclave("locks", "--prefix", "b/", *ANN, code=PERMISSION)
        for noun in ("elections", "groups", "pools", "queues", "sessions"):
            self.assertIn("your user may see", self.refusal(noun, *ANN, code=0))
            self.assertNotIn("your user may see", self.refusal(noun, code=0))
        self.assertIn("only what your user may see", self.conclave("doctor", *ANN))

    def test_the_permission_for_a_queue_covers_its_dead_letters(self):
        self.enable()
        for queue in ("a", "b"):
            self.conclave("queue", "create", queue)
            self.conclave("kv", "put", f"{queue}.dead/letter", "text")
        self.assertIn("letter", self.conclave("queue", "status", "a", *ANN, code=FALSE))
        self.assertIn("dead", self.conclave("queue", "show", "a", "letter", *ANN))
        self.conclave("queue", "status", "b", *ANN, code=PERMISSION)
        self.conclave("queue", "show", "b", "letter", *ANN, code=PERMISSION)


if __name__ == "__main__":
    shell.main()
