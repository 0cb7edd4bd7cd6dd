#!/usr/bin/python3
"""Runs the conformance suite's upgrade with servers that begin as the latest release, under the C++ and Python libraries.

Then the fleet test runs the other libraries against servers of that release.
"""
import subprocess

from upgrade import build_of

from harness import ROOT

LATEST_RELEASE = "32a7e8ae"
PYTHON = f"env PYTHONPATH={ROOT}/clients/python/src /usr/bin/python3 {ROOT}/clients/python/tests/driver.py"

for driver in ROOT / "build/release/client_conformance_driver", f"{PYTHON} threads":
    subprocess.run([ROOT / "clients/conformance/runner.py", "--driver", driver, "--old-conclave", build_of(LATEST_RELEASE), "Upgrade"],
                   check=True)
# That release allows a session fewer claims than a burst makes.
subprocess.run([ROOT / "tests/fleet/languages_test.py", "--without", "c++", "--build", ROOT / "build/release",
                "--without-fault", "burst", "--conclave", build_of(LATEST_RELEASE)], check=True)
