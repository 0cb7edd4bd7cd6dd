#!/usr/bin/env python3
"""The name of a new directory is synced, so that a power cut cannot take it with its files. It needs strace.

new_directories_test.py [--conclave BINARY] [unittest's arguments]
"""
import pathlib
import re
import subprocess
import tempfile
import unittest

from harness import HOST, suite
from harness.child import Child
from harness.suite import OPTIONS
from harness.wait import wait_until

LIMIT = 120


class NewDirectories(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()

    def traced(self, *arguments):
        # With -D the server, not strace, is our child.
        return ["strace", "-D", "-f", "-y", "-e", "trace=fsync", "-o", self.root / "trace", OPTIONS.conclave, *arguments]

    def wait_for_syncs(self, *names):
        def missing():
            return {str(self.root / name) for name in names} - set(re.findall(r"fsync\(\d+<(.*?)>", (self.root / "trace").read_text()))

        wait_until(lambda: f"these are synced: {missing()}", lambda: not missing(), limit=20)

    def test_the_parents_of_data_backups_and_restored_data_are_synced(self):
        (self.root / "home").mkdir()
        # An earlier process may have created it and died.
        (self.root / "backups/of/n1").mkdir(parents=True)
        start = self.traced("start", f"--client-listen={HOST}:0", f"--peer-listen={HOST}:0", f"--data={self.root}/home/data",
                            f"--backup-dir={self.root}/backups/of/n1")
        with Child(start, LIMIT) as server:
            server.wait_for("backup_saved")
            self.wait_for_syncs("home", "backups", "backups/of")
        backup = next((self.root / "backups/of/n1").glob("*.db"))
        subprocess.run(self.traced("snapshot", "restore", backup, f"--data={self.root}/new/home/data"), check=True, timeout=LIMIT)
        self.wait_for_syncs("", "new", "new/home")


if __name__ == "__main__":
    suite.main()
