#!/usr/bin/python3
"""Runs each adapter of the Go client inside its real framework, in several processes, through a killed leader and a killed holder."""
import pathlib
import signal
import tempfile
import unittest

from go_tools import CLIENT, QUICKLY, go, require

# isort: split
import programs
import suite


def tokens_of(contender):
    return [int(line.split()[1]) for line in contender.lines if line.startswith("works ")]


class Adapter(suite.Clustered):
    NODES = 3
    MODULE = ""

    @classmethod
    def setUpClass(cls):
        require(CLIENT / cls.MODULE)
        super().setUpClass()

    def check(self, argument):
        binary = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())) / self.MODULE
        go(CLIENT / self.MODULE, "build", QUICKLY, "-ldflags=-w", "-o", binary, "./internal/contender")

        def start():
            contender = programs.Program(self, binary, self.cluster.endpoints, argument)
            contender.wait_line("started")
            return contender

        first = start()
        first.wait_line("works")
        second = start()
        self.kill_leader()
        self.cluster.leader()
        first.wait_line("works", len(tokens_of(first)) + 20)
        self.assertEqual(tokens_of(second), [])

        first.signal(signal.SIGKILL)
        second.wait_line("works")
        third = start()
        second.wait_line("works", len(tokens_of(second)) + 10)
        self.assertEqual(tokens_of(third), [])

        second.signal(signal.SIGINT)
        self.assertEqual(second.end(), 0, second.lines[-10:])
        third.wait_line("works")
        (a,), (b,), (c,) = (set(tokens_of(contender)) for contender in (first, second, third))
        self.assertTrue(0 < a < b < c, (a, b, c))


class ClientGo(Adapter, unittest.TestCase):
    MODULE = "kubelock"

    def test_leader_election(self):
        self.check("controller")


class Gocron(Adapter, unittest.TestCase):
    MODULE = "gocronlock"

    def test_locker(self):
        self.check("locker")

    def test_elector(self):
        self.check("elector")


if __name__ == "__main__":
    suite.main(__doc__)
