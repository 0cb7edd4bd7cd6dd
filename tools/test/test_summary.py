#!/usr/bin/python3
"""What a test run came to, from ctest's JUnit file: the slowest tests, why tests were skipped, and one line of counts at the end."""
import argparse
import re
import sys
import xml.etree.ElementTree as ET

# How unittest and pytest close a run that passed without some of its cases. To ctest, such a script has passed.
SKIPPED_CASES = re.compile(r"^OK \(.*\bskipped=(\d+)|^\d+ passed, (\d+) skipped", re.MULTILINE)
SLOWEST_SHOWN = 10


def reason_of(test: ET.Element) -> str:
    """The last line that a skipped test printed."""
    lines = [line.strip() for line in (test.findtext("system-out") or "").splitlines()]
    # GoogleTest says why, and closes with lines of its own.
    said = [line for line in lines if line and not line.startswith("[")]
    return said[-1] if said else "it said nothing"


def why_skipped(test: ET.Element) -> str | None:
    """None if the test ran whole, whether it passed or failed."""
    if test.get("status") == "fail":
        return None
    if test.get("status") != "run":
        return reason_of(test)
    cases = SKIPPED_CASES.search(test.findtext("system-out") or "")
    return f"the script skipped {cases[1] or cases[2]} of its cases; ctest's -V shows which" if cases else None


def print_slowest(tests: list[ET.Element]) -> None:
    times = sorted(((float(test.get("time", 0)), test.get("name", "?")) for test in tests), reverse=True)
    print("\nSlowest:")
    for seconds, name in times[:SLOWEST_SHOWN]:
        print(f"  {seconds:6.1f} s  {name}")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("results", help="the JUnit file")
    parser.add_argument("--no-skips", action="store_true", help="exit with 1 if a test or one of its cases was skipped")
    options = parser.parse_args()
    tests = ET.parse(options.results).getroot().findall("testcase")
    if tests:
        print_slowest(tests)
    failed = sum(test.get("status") == "fail" for test in tests)
    skipped: dict[str, list[str]] = {}
    for test in tests:
        if reason := why_skipped(test):
            skipped.setdefault(reason, []).append(test.get("name", "?"))
    if skipped:
        print("\nSkipped, which counts as a failure here:" if options.no_skips else "\nSkipped:")
    for reason, names in sorted(skipped.items()):
        print(f"  {', '.join(names)}: {reason}")
    skips = sum(map(len, skipped.values()))
    print(f"\n{len(tests) - failed - skips} passed, {failed} failed, {skips} skipped")
    return 1 if skipped and options.no_skips else 0


if __name__ == "__main__":
    sys.exit(main())
