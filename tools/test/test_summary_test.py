#!/usr/bin/python3
"""The summary of a run, on what the real ctest writes for a small project."""
import pathlib
import subprocess
import sys
import tempfile
import unittest

SUMMARY = pathlib.Path(__file__).with_name("test_summary.py")
TESTS = """
add_test(passes true)
add_test(fails false)
add_test(skips sh -c "echo 'there is no browser'; exit 77")
set_tests_properties(skips PROPERTIES SKIP_RETURN_CODE 77)
add_test(unittest sh -c "seq 5000; echo 'OK (skipped=2)'")
add_test(pytest sh -c "echo '12 passed, 1 skipped in 3.0s'")
"""


def summarise(names, *flags):
    with tempfile.TemporaryDirectory() as directory:
        (pathlib.Path(directory) / "CTestTestfile.cmake").write_text(TESTS)
        results = f"{directory}/tests.xml"
        subprocess.run(["ctest", "--test-dir", directory, "-R", names, "--output-junit", results, "--test-output-truncation", "head"],
                       capture_output=True, check=False)
        return subprocess.run([sys.executable, SUMMARY, results, *flags], capture_output=True, text=True, check=False)


class Summary(unittest.TestCase):
    def test_it_counts_and_explains_skips(self):
        done = summarise(".")
        self.assertEqual(done.returncode, 0)
        self.assertIn("skips: there is no browser", done.stdout)
        self.assertIn("unittest: the script skipped 2 of its cases", done.stdout)
        self.assertEqual(done.stdout.splitlines()[-1], "1 passed, 1 failed, 3 skipped")

    def test_each_kind_of_skip_fails_a_run_that_allows_none(self):
        for name in ("skips", "unittest", "pytest"):
            with self.subTest(name):
                self.assertEqual(summarise(f"passes|{name}", "--no-skips").returncode, 1)

    def test_it_names_the_ten_slowest(self):
        cases = "".join(f'<testcase name="t{seconds}" time="{seconds}" status="run"/>' for seconds in range(12))
        said = subprocess.check_output([sys.executable, SUMMARY, "/dev/stdin"], input=f"<testsuite>{cases}</testsuite>", text=True)
        self.assertEqual([line.split()[-1] for line in said.splitlines() if " s  " in line], [f"t{each}" for each in range(11, 1, -1)])

    def test_a_run_without_skips_passes(self):
        self.assertEqual(summarise("passes", "--no-skips").returncode, 0)


if __name__ == "__main__":
    unittest.main()
