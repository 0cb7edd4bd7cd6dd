#!/usr/bin/python3
"""Which steps a nightly run repeats, and which it leaves out."""
import contextlib
import io
import pathlib
import subprocess
import tempfile
import unittest

import nightly


class Runs(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        subprocess.run(["git", "init", "-q", self.root], check=True)
        (self.root / ".gitignore").write_text("build\n")
        for folder in ("one", "two"):
            (self.root / folder).mkdir()
            (self.root / folder / "code").write_text("first")

    def started(self, one="true", two="true", toolchain="12", exit_code=0):
        """Runs two steps with these commands, and returns the names of those that were started."""
        record = self.root / "build/started"
        steps = [nightly.Step(name, f"echo {name} >> {record}; {command}", (f"{name}/",)) for name, command in (("one", one), ("two", two))]
        record.unlink(missing_ok=True)
        with contextlib.redirect_stdout(io.StringIO()):
            self.assertEqual(nightly.run(steps, self.root, toolchain), exit_code)
        return record.read_text().split() if record.exists() else []

    def test_only_affected_steps_run_again(self):
        self.assertEqual(self.started(), ["one", "two"])
        self.assertEqual(self.started(), [])
        (self.root / "two/code").write_text("second")
        self.assertEqual(self.started(), ["two"])
        (self.root / "one/new").write_text("")
        self.assertEqual(self.started(), ["one"])
        (self.root / "one/code").unlink()
        self.assertEqual(self.started(), ["one"])
        self.assertEqual(self.started(toolchain="14"), ["one", "two"])

    def test_a_failed_step_stops_no_other_and_runs_again(self):
        self.assertEqual(self.started(one="false", exit_code=1), ["one", "two"])
        self.assertEqual(self.started(one="false", exit_code=1), ["one"])

    def test_a_step_without_its_program_is_skipped_and_stays_due(self):
        def output_with(program):
            with contextlib.redirect_stdout(io.StringIO()) as output:
                self.assertEqual(nightly.run([nightly.Step("one", "true", ("one/",), (program,))], self.root, "12"), 0)
            return output.getvalue()
        self.assertIn("skipped, because these are not on PATH: no-such-program", output_with("no-such-program"))
        self.assertIn("1 passed, 0 failed, 0 skipped", output_with("sh"))

    def test_an_interrupted_run_resumes_at_its_step(self):
        interrupts_once = "test -e build/seen || { touch build/seen; kill -INT $PPID; sleep 60; }"
        with self.assertRaises(KeyboardInterrupt):
            self.started(two=interrupts_once)
        self.assertEqual(self.started(two=interrupts_once), ["two"])

    def test_a_pass_does_not_count_if_the_files_changed_meanwhile(self):
        edits_once = "test -e build/seen || { touch build/seen; echo second > one/code; }"
        self.started(one=edits_once)
        (self.root / "one/code").write_text("first")
        self.assertEqual(self.started(one=edits_once), ["one"])


class Inputs(unittest.TestCase):
    def affected_by(self, file):
        self.assertTrue((nightly.ROOT / file).exists(), file)
        return {step.name for step in nightly.all_steps() if file.startswith(step.inputs)}

    def test_the_manual_affects_nothing(self):
        self.assertEqual(self.affected_by("docs/start/concepts.md"), set())

    def test_the_log_affects_what_stands_on_it_and_not_raft(self):
        affected = self.affected_by("src/wal/log.cc")
        self.assertLessEqual({"asan.wal", "asan.node", "asan.api", "asan.sim", "tsan.server", "digests", "fuzz.wal_record"}, affected)
        self.assertNotIn("asan.raft", affected)

    def test_the_command_line_does_not_affect_the_core(self):
        affected = self.affected_by("src/cli/main.cc")
        self.assertLessEqual({"asan.cli", "asan.tests.1", "upgrade"}, affected)
        self.assertFalse(affected & {"asan.node", "asan.sim", "digests", "fuzz.wal_record"})

    def test_the_build_affects_everything(self):
        self.assertEqual(self.affected_by("cmake/Conclave.cmake"), {step.name for step in nightly.all_steps()})

    def test_every_step_names_a_target_of_the_makefile(self):
        for command in {" ".join(step.command.split()[:2]) for step in nightly.all_steps()}:
            with self.subTest(command):
                done = subprocess.run([*command.split(), "--dry-run"], cwd=nightly.ROOT, capture_output=True, text=True, check=False)
                self.assertEqual(done.returncode, 0, done.stderr)


if __name__ == "__main__":
    unittest.main()
