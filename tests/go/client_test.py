#!/usr/bin/python3
"""The Go client: its own tests, its checkers, other systems, and a project outside the checkout."""
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import unittest

from harness import ROOT, cluster, suite
from harness.go_tools import CLIENT, environment, go, require

HERE = ROOT / "tests/go"

# isort: split


class Library(unittest.TestCase):
    def test_its_own_tests_pass_under_the_race_detector(self):
        go(CLIENT, "test", "-race", "-count=1", "./...", CONCLAVE_BINARY=os.path.abspath(suite.OPTIONS.conclave))

    def test_vet_and_staticcheck_find_nothing(self):
        with tempfile.TemporaryDirectory() as directory:
            go(HERE, "build", "-o", directory, "honnef.co/go/tools/cmd/staticcheck")
            for module in CLIENT, CLIENT / "gocronlock":
                go(module, "vet", "./...")
                subprocess.run([f"{directory}/staticcheck", "./..."], cwd=module, env=environment(HERE), check=True, timeout=1200)

    def test_it_compiles_for_other_systems(self):
        for system, architecture in ("darwin", "arm64"), ("windows", "amd64"):
            go(CLIENT, "build", "-gcflags=all=-N -l -dwarf=false", ".", "./conclavetest", GOOS=system, GOARCH=architecture)

    def test_a_new_project_takes_it_from_git_and_runs_the_first_example(self):
        page = (ROOT / "docs/clients/go.md").read_text()
        directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        repository, project = directory / "conclave.git", directory / "project"
        shutil.copytree(CLIENT, repository / "clients/go")
        for command in "init -q -b main", "add .", "-c user.name=test -c user.email=test@example.com commit -q -m test":
            subprocess.run(["git", *command.split()], cwd=repository, check=True)
        project.mkdir()
        (project / "main.go").write_text(re.search(r"```go\n(.*?)```", page, re.S)[1])
        session = re.search(r"```console\n(.*?)```", page, re.S)[1].splitlines()
        # Git reads the page's address from the local repository, and may use nothing but files.
        (directory / "gitconfig").write_text(f'[url "file://{repository}"]\ninsteadOf = https://git.example.com/conclave\n'
                                             '[protocol]\nallow = never\n[protocol "file"]\nallow = always\n')
        variables = environment(CLIENT, GIT_CONFIG_GLOBAL=str(directory / "gitconfig"), GOPROXY="off",
                                GOMODCACHE=str(directory / "modules"), GOFLAGS="-modcacherw")
        with cluster.make(suite.OPTIONS, 1) as servers:
            done = subprocess.run(["bash", "-ec", "\n".join(line[2:] for line in session if line.startswith("$ "))], cwd=project,
                                  env={**variables, "CONCLAVE_ENDPOINTS": servers.endpoints}, capture_output=True, text=True,
                                  timeout=600, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertEqual(re.sub(r"\d+", "N", done.stdout), re.sub(r"\d+", "N", session[-1]) + "\n")
        self.assertEqual(len((project / "go.sum").read_text().splitlines()), 2, "it has no dependencies")


class Conformance(unittest.TestCase):
    def test_the_whole_suite_passes_under_the_race_detector(self):
        self.run_suite()

    def test_a_part_passes_on_the_fall_back(self):
        """`make streams` runs the rest."""
        self.run_suite("--only-http1", "Path", "Primitives", "Keys")

    def run_suite(self, *arguments):
        with tempfile.TemporaryDirectory() as directory:
            go(CLIENT, "build", "-race", "-o", directory, "./internal/driver")
            subprocess.run([sys.executable, ROOT / "clients/conformance/runner.py", "--conclave", suite.OPTIONS.conclave, "--driver",
                            shlex.join(["env", "GORACE=atexit_sleep_ms=0", f"{directory}/driver"]), *arguments], check=True)


if __name__ == "__main__":
    require(HERE, CLIENT / "gocronlock")
    suite.main()
