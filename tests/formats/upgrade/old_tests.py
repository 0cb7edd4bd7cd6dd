#!/usr/bin/env python3
"""Runs the last release's own tests of its commands and of its Python, Go and Java libraries, with today's binary in the place of its own.

They stand for the programs that users have written, and old_tests.patch applies the changelog's upgrade steps to them.
Arguments go to ctest, such as `--rerun-failed`.
"""
import os
import re
import subprocess
import sys
from xml.etree import ElementTree

from harness import ROOT
from harness.releases import LAST_RELEASE

RELEASE = LAST_RELEASE.commit
TREE = ROOT / "build" / RELEASE / "tests"
BUILD = TREE / "build/release"
PATCH = ROOT / "tests/formats/upgrade/old_tests.patch"
TESTS = r"^(commands|python_client|go_client|java_client)\."

# The cases that may fail, each with the words of the changelog that say why.
CHANGED: dict[str, dict[str, str]] = {}

# A failed case, as unittest, pytest, Go and Maven name it.
FAILED_CASE = re.compile(r"^(?:FAIL: |ERROR: |(?:FAILED|ERROR) \S+::|--- FAIL: |\[ERROR\] +\w+Test\.)(\w+)", re.MULTILINE)


def prepare():
    """The release's build is configured, so that ctest knows its tests, but none of its C++ is compiled."""
    if not TREE.exists():
        subprocess.run(["git", "clone", "--quiet", "--no-checkout", ROOT, TREE], check=True)
    subprocess.run(["git", "checkout", "--quiet", "--force", "--detach", RELEASE], cwd=TREE, check=True)
    subprocess.run(["git", "apply", "--unidiff-zero", "--allow-empty", PATCH], cwd=TREE, check=True)
    subprocess.run([TREE / "tools/configure.sh", "release"], check=True)
    for name in "release/conclave", "release/client_each_call", "etcd":
        (TREE / "build" / name).unlink(missing_ok=True)
        (TREE / "build" / name).symlink_to(ROOT / "build" / name)


def problems_in(results):
    changelog = (ROOT / "CHANGELOG.md").read_text()
    for test in ElementTree.parse(results).iter("testcase"):
        name = test.get("name")
        expected = CHANGED.get(name, {})
        failed = set() if test.get("status") == "run" else set(FAILED_CASE.findall(test.findtext("system-out"))) or {"all of it"}
        yield from (f"{name}: {case} has failed, or was skipped" for case in sorted(failed - expected.keys()))
        yield from (f"{name}: {case} passes, so take it off the list" for case in sorted(expected.keys() - failed))
        yield from (f"{name}: the changelog does not say '{words}'" for words in expected.values() if words not in changelog)


def main():
    prepare()
    results = BUILD / "tests.xml"
    results.unlink(missing_ok=True)
    done = subprocess.run(["ctest", "--test-dir", BUILD, "-R", TESTS, "-LE", "^nightly$", "-j", str(4 * os.cpu_count()), "--no-tests=error",
                           "--output-on-failure", "--output-junit", results, *sys.argv[1:]], check=False)
    if not results.exists() or ElementTree.parse(results).find("testcase") is None:
        sys.exit(f"no test has run, and ctest has ended with {done.returncode}")
    sys.exit("\n".join(problems_in(results)) or 0)


if __name__ == "__main__":
    main()
