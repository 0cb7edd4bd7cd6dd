#!/usr/bin/env python3
"""What the command line shows of a suspended `on_dead` or schedule, and of the error of a child in another team's queue.

redirects_test.py [--conclave BINARY] [unittest's arguments]
"""
from harness import shell, suite
from harness.codes import FALSE, OK, PERMISSION
from harness.shell import wait_until

SHOP = "--user", "shop"


class Redirects(shell.Shell):
    def setUp(self) -> None:
        super().setUp()
        self.start_cluster()
        (self.directory / "password").write_text("secret")
        self.conclave("auth", "init", "--new-password-file", "password")
        self.environment |= {"CONCLAVE_USER": "root", "CONCLAVE_PASSWORD": "secret"}
        self.conclave("user", "add", "shop", "--new-password-file", "password")
        self.conclave("role", "add", "shop")
        self.conclave("user", "grant", "shop", "shop")
        for prefix in "shop/", "mail/":
            self.conclave("role", "grant", "shop", "readwrite", prefix)
        self.conclave("queue", "create", "mail", "--keep-result", "1h")
        wait_until("setters are stored", lambda: int(self.json("settings")["feature_level"]) >= 14)

    def remarks(self, *arguments: str) -> str:
        return self.refusal(*arguments, code=OK)

    def let_die(self, task: str) -> None:
        self.conclave("queue", "put", "mail", "value", "--task", task)
        self.conclave("queue", "failed", self.json("queue", "take", "mail")["ticket"], "--no-retry", "--error", "no such address")

    def test_a_revocation_suspends_on_dead_and_every_view_says_so(self) -> None:
        self.conclave("queue", "set", "mail", "--on-dead", "shop/failures", *SHOP)
        self.assertIn("with the permissions of 'shop'", self.conclave("queue", "status", "mail"))
        self.assertEqual(self.json("queue", "status", "mail")["queue"]["on_dead_suspended"], "")
        cure = "`conclave queue set --on-dead=shop/failures mail`"
        self.assertIn(cure, self.remarks("role", "revoke", "shop", "mail/"))
        self.let_die("first")
        status = self.json("queue", "status", "mail", code=FALSE)["queue"]
        self.assertEqual((status["dead"], status["on_dead_setter"]), ("1", "shop"))
        self.assertEqual(self.json("queue", "status", "shop/failures")["queue"]["waiting"], "0")
        for shown in (status["on_dead_suspended"], self.json("queue", "status")[0]["on_dead_suspended"],
                      self.conclave("queue", "status", "mail", code=FALSE), self.remarks("queues"), self.remarks("queues", "mail"),
                      " ".join(self.conclave("doctor", code=FALSE).split())):
            self.assertIn(cure, shown)

    def test_a_restore_of_tasks_leaves_on_dead_suspended(self) -> None:
        self.conclave("queue", "set", "mail", "--on-dead", "shop/failures", *SHOP)
        self.conclave("queue", "put", "mail", "value", "--task", "saved")
        self.conclave("snapshot", "save", "backup.db")
        self.conclave("queue", "cancel", "mail", "saved")
        self.conclave("role", "revoke", "shop", "mail/")
        self.conclave("kv", "restore", "backup.db", "mail/", "--tasks", "--yes")
        status = self.json("queue", "status", "mail")["queue"]
        self.assertEqual((status["waiting"], status["on_dead_setter"]), ("1", "shop"))

    def test_a_restore_of_a_deleted_queue_names_a_users_on_dead_and_leaves_it_out(self) -> None:
        self.conclave("queue", "set", "mail", "--on-dead", "shop/failures", *SHOP)
        self.conclave("queue", "put", "mail", "value", "--task", "saved")
        self.conclave("snapshot", "save", "backup.db")
        self.conclave("role", "revoke", "shop", "mail/")
        self.conclave("queue", "cancel", "mail", "saved")
        self.conclave("queue", "delete", "mail")
        self.assertIn("set by 'shop', and is not restored", self.conclave("kv", "restore", "backup.db", "mail/", "--tasks", "--yes"))
        self.conclave("queue", "resume", "mail")
        self.let_die("later")
        self.assertEqual(self.json("queue", "status", "mail", code=FALSE)["queue"]["dead"], "1")
        self.assertEqual(self.json("queue", "status", "shop/failures")["queue"]["waiting"], "0")

    def test_a_namespace_around_one_queue_says_that_it_suspends_on_dead(self) -> None:
        self.conclave("queue", "set", "mail", "--on-dead", "team/failures")
        self.conclave("queue", "create", "orders", "--on-dead", "team/failures")
        self.assertEqual(self.remarks("namespace", "create", "team").count("different namespaces"), 2)

    def test_a_schedule_names_the_user_who_may_no_longer_read_it(self) -> None:
        self.conclave("schedule", "create", "mail/daily", "@daily", "--queue", "mail", "--value", "private")
        self.conclave("schedule", "set", "mail/daily", "--queue", "shop/daily", *SHOP)
        self.assertIn("suspended", self.remarks("role", "grant", "shop", "write", "mail/"))
        self.assertIn("if that queue's readers should get the value", self.refusal("schedule", "run", "mail/daily", *SHOP, code=PERMISSION))
        # An operator who has just revoked a permission must not be told to undo its effect.
        warning = self.remarks("role", "revoke", "shop", "mail/")
        self.assertIn("suspended, because the user who chose their queue may not read them: mail/daily", warning)
        self.assertNotIn("--take-over", warning)
        self.assertIn("'shop', who chose that queue, may not read", self.remarks("schedules", "mail/daily"))
        self.assertIn("schedule_blocked", [finding["name"] for finding in self.json("doctor", code=FALSE)["findings"]])
        self.conclave("schedule", "set", "--take-over", "--queue=shop/daily", "mail/daily")
        self.conclave("schedule", "run", "mail/daily")

    def test_the_history_of_a_parent_lacks_the_error_of_its_child(self) -> None:
        self.conclave("role", "revoke", "shop", "mail/")
        self.let_die("child")
        self.conclave("queue", "put", "shop/orders", "value", "--task", "parent", "--after", "mail/child")
        for command in ("history", "shop/orders"), ("queue", "status", "shop/orders"), ("queue", "show", "shop/orders", "parent"):
            def shown(command: tuple[str, ...] = command) -> str:
                return self.conclave(*command, *SHOP, code=None)
            wait_until(f"{command} names the child", lambda: "child of mail has died" in shown())
            self.assertNotIn("no such address", shown())
        self.assertIn("has died: no such address", self.conclave("queue", "show", "shop/orders", "parent"))


if __name__ == "__main__":
    suite.main()
