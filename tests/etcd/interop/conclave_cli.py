"""The command line `conclave` against a cluster, for tests of it."""
import json
import os
import pathlib
import subprocess
import tempfile
import unittest

from harness import suite
from harness.child import running
from harness.suite import LIMIT
from harness.wait import wait_until


class Cli(suite.Clustered, unittest.TestCase):
    def setUp(self):
        super().setUp()
        self.directory = tempfile.TemporaryDirectory()
        self.addCleanup(self.directory.cleanup)

    def environment(self):
        return {**os.environ, "CONCLAVE_ENDPOINTS": self.cluster.endpoints}

    def cli(self, *arguments, code=0, stdin=None):
        done = subprocess.run([suite.OPTIONS.conclave, *arguments], capture_output=True, text=True, timeout=LIMIT,
                              input=stdin, stdin=subprocess.DEVNULL if stdin is None else None,
                              env=self.environment(), check=False)
        if code is not None:
            self.assertEqual(done.returncode, code, f"conclave {arguments}: {done.stdout}{done.stderr}")
        return done

    def out(self, *arguments, **more):
        return self.cli(*arguments, **more).stdout

    def start(self, *arguments, stdin=subprocess.DEVNULL, **variables):
        return self.enterContext(running([suite.OPTIONS.conclave, *arguments], stdin=stdin, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                         text=True, env=self.environment() | variables))

    def file(self, name):
        return pathlib.Path(self.directory.name) / name

    def wait_file(self, name):
        path = self.file(name)
        return wait_until(f"{name} is written", lambda: path.exists() and path.read_text().endswith("\n")
                                  and path.read_text().strip(), LIMIT)

    def claims(self, name):
        return json.loads(self.cli("kv", "get", name + "/", "--prefix", "-o", "json", code=None).stdout)["kvs"]

    def wait_claims(self, name, count):
        return wait_until(f"{count} claims on {name}", lambda: (self.claims(name),) if len(self.claims(name)) == count
                                  else None, LIMIT)[0]
