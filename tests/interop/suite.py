"""Shared unittest support: a cluster per class, a key prefix per test, and main(). For clients in other languages
see driven.py."""
import sys
import time
import unittest

import cluster

OPTIONS = None  # the parsed command line
LIMIT = 30


class Clustered:
    """A mixin for unittest.TestCase that starts one cluster for all tests of a class."""

    NODES = 1
    TLS = False

    @classmethod
    def setUpClass(cls):
        cls.cluster = cluster.make(OPTIONS, cls.NODES, tls=cls.TLS)
        try:
            cls.cluster.start()
        except BaseException:
            cls.cluster.close()
            raise

    @classmethod
    def tearDownClass(cls):
        cls.cluster.close()

    def setUp(self):
        self.prefix = self.id().rpartition(".")[2] + "/"

    def key(self, name):
        return self.prefix + name

    def kill_leader(self):
        """Kills the leader, and restarts it after the test."""
        leader = self.cluster.leader()
        leader.kill()

        def back():
            leader.start()
            self.cluster.wait_healthy()

        self.addCleanup(back)
        return leader


def main(description):
    """Exits with 0 if all tests passed."""
    global OPTIONS
    OPTIONS, rest = cluster.parse_known(description)
    begin = time.monotonic()
    program = unittest.main(argv=[sys.argv[0], *rest], exit=False, verbosity=2)
    print(f"{OPTIONS.system}: {program.result.testsRun} tests in {time.monotonic() - begin:.0f} s")
    sys.exit(0 if program.result.wasSuccessful() else 1)
