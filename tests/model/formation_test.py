#!/usr/bin/python3
"""Checks formation.pml exhaustively with Spin, and checks that each older rule in it leads to its violation."""
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import unittest

MODEL = pathlib.Path(__file__).resolve().parent / "formation.pml"


def verify(*definitions):
    """Returns the verifier's report. It searches breadth first, so a counterexample is as short as possible."""
    with tempfile.TemporaryDirectory(prefix="conclave-test-model-") as directory:
        def run(*command):
            return subprocess.run(command, cwd=directory, check=True, stdout=subprocess.PIPE, text=True, timeout=800).stdout
        shutil.copy(MODEL, directory)
        run("spin", *(f"-D{name}" for name in definitions), "-a", MODEL.name)
        run("cc", "-w", "-O0" if definitions else "-O1", "-DSAFETY", "-DBFS", "-DNOREDUCE", "-DMEMLIM=4096", "-o", "pan", "pan.c")
        return run("./pan", "-w22")


class Formation(unittest.TestCase):
    def test_no_sequence_of_steps_breaks_a_rule(self):
        report = verify()
        self.assertIn("errors: 0", report)
        self.assertNotRegex(report, "Search not completed|too small|out of memory|reached -DMEMLIM")
        states = int(float(re.search(r"(\S+) states, stored", report)[1]))
        self.assertGreater(states, 100_000, "the model has become trivial")
        print(f"{states} states")

    def test_two_restores_without_generations_mix_their_histories(self):
        self.assertRegex(verify("RESTORES_HAVE_NO_GENERATION"), r"assertion violated.*history==")

    def test_a_wiped_founder_that_ignores_its_cluster_serves_as_a_second_one(self):
        self.assertRegex(verify("CLAIMS_ARE_IGNORED"), r"assertion violated.*is_alone")

    def test_a_prepared_server_that_simply_joins_has_forgotten_votes(self):
        self.assertRegex(verify("PREPARED_SERVERS_JOIN"), r"assertion violated.*founders")


if __name__ == "__main__":
    if not shutil.which("spin"):
        print("skipped: spin is not installed")
        sys.exit(77)
    unittest.main()
