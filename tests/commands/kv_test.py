#!/usr/bin/python3
"""`conclave kv` in a terminal, and a watch that outlives its server."""
import time

import shell
from shell import FALSE, OK, call, encoded, wait_until


class Keys(shell.Shell):
    def test_deleting_every_key_asks_in_a_terminal(self):
        self.start_cluster()
        self.conclave("kv", "put", "key", "value")
        for answer, code_of_get in ("n", OK), ("y", FALSE):
            terminal = self.terminal("kv", "del", "", "--prefix")
            terminal.wait_for("Delete every key")
            terminal.type(answer + "\n")
            self.assertEqual(terminal.wait() == OK, answer == "y")
            self.conclave("kv", "get", "key", code=code_of_get)

    def test_scripts_and_narrower_deletes_are_not_asked(self):
        self.start_cluster()
        for arguments in ("k", "--prefix"), ("", "--prefix", "--yes"):
            self.conclave("kv", "put", "key", "value")
            self.assertEqual(self.terminal("kv", "del", *arguments).wait(), OK)
        self.conclave("kv", "put", "key", "value")
        self.conclave("kv", "del", "", "--prefix")

    def test_the_watch_of_a_quiet_key_survives_a_compaction_and_a_restart(self):
        server, = self.start_cluster().servers
        watch = self.start("kv", "watch", "quiet")
        wait_until("the watch reports", lambda: self.conclave("kv", "put", "quiet", "before") is not None and "before" in watch.output())
        for _ in range(3):
            revision = call(server.endpoint, "kv/put", key=encoded("busy"))["header"]["revision"]
        time.sleep(4)  # The command asks for progress once a second, and prints nothing about it.
        call(server.endpoint, "kv/compaction", revision=revision)
        server.stop()
        server.start()
        wait_until("the server serves", server.healthy)
        self.conclave("kv", "put", "quiet", "after")
        watch.wait_for("after")


if __name__ == "__main__":
    shell.main()
