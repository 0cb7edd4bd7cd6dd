"""Runs Spin on a model in this folder."""
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import unittest


class SpinTest(unittest.TestCase):
    MODEL = ""
    # A search breadth first gives the shortest counterexample, but Spin refuses it for a model with hidden variables.
    ORDER = ("-DBFS",)

    def verify(self, *definitions):
        """Returns the verifier's report."""
        with tempfile.TemporaryDirectory(prefix="conclave-test-model-") as directory:
            def run(*command):
                return subprocess.run(command, cwd=directory, check=True, stdout=subprocess.PIPE, text=True, timeout=800).stdout
            shutil.copy(pathlib.Path(__file__).resolve().parent / self.MODEL, directory)
            run("spin", *(f"-D{name}" for name in definitions), "-a", self.MODEL)
            run("cc", "-w", "-O0" if definitions else "-O1", "-DSAFETY", *self.ORDER, "-DNOREDUCE", "-DMEMLIM=4096", "-o", "pan", "pan.c")
            return run("./pan", "-w24", "-m100000")

    def assert_holds(self, states_min):
        report = self.verify()
        self.assertIn("errors: 0", report)
        self.assertNotRegex(report, "Search not completed|too small|out of memory|reached -DMEMLIM")
        states = int(float(re.search(r"(\S+) states, stored", report)[1]))
        self.assertGreater(states, states_min, "the model has become trivial")
        print(f"{self.MODEL}: {states} states")

    def assert_violates(self, definition, assertion):
        self.assertRegex(self.verify(definition), f"assertion violated.*({assertion})")


def main():
    if not shutil.which("spin"):
        print("skipped: spin is not installed")
        sys.exit(77)
    unittest.main()
