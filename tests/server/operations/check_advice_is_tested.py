#!/usr/bin/env python3
"""Fails if a finding has a command in docs/operate/on-call.md, and no test named test_advice_for_FINDING (see harness.advice)."""
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]


def findings_with_commands(page):
    """Reads the rows of all tables whose first column holds names of findings."""
    rows = re.findall(r"^\| ((?:`[a-z_]+`(?:, )?)+) \|(.*)$", page, re.MULTILINE)
    return {name for names, rest in rows if re.search(r"`(conclave|etcdctl|export) ", rest) for name in re.findall(r"[a-z_]+", names)}


def main():
    findings = findings_with_commands((ROOT / "docs/operate/on-call.md").read_text())
    if not findings:
        return "on-call.md has no table of findings that this check can read"
    tests = [name for file in ROOT.glob("tests/**/*_test.py") for name in re.findall(r"def test_advice_for_(\w+)", file.read_text())]
    untested = sorted(name for name in findings if not any(f"{test}_".startswith(f"{name}_") for test in tests))
    return "\n".join(f"the advice for {name} has a command, but there is no test_advice_for_{name}" for name in untested) or None


if __name__ == "__main__":
    sys.exit(main())
