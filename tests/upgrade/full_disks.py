#!/usr/bin/python3
"""Servers of 0.5 fill their disks with log, and this build must free them. Needs root.

full_disks.py [--conclave BINARY]
"""
import subprocess
import sys

from upgrade import build_of

from harness import ROOT

if __name__ == "__main__":
    sys.exit(subprocess.call([ROOT / "tests/oncall/low_space_test.py", "--filled-by", build_of("d147ce02"), "-k", "full_of_log",
                              *sys.argv[1:]]))
