#!/usr/bin/python3
"""Fresh seeds for a while: runs the simulator's suites over seeds nobody has run, and sums up in docs/internals/soak.md.

The seeds begin where the suite's sum ends. Every failing seed is printed and ends the soak with 1; it belongs
into sim/corpus with its fix.
"""
import argparse
import dataclasses
import json
import pathlib
import re
import subprocess
import sys
import time

ROOT = pathlib.Path(__file__).resolve().parent.parent
TABLE = ROOT / "docs" / "internals" / "soak.md"
# Seeds between two looks at the clock.
SLICE = 100


def seconds(text: str) -> int:
    match = re.fullmatch(r"(\d+)(s|m|h)", text)
    if not match:
        raise argparse.ArgumentTypeError("a duration is 90s, 45m or 2h")
    return int(match[1]) * {"s": 1, "m": 60, "h": 3600}[match[2]]


@dataclasses.dataclass
class Sum:
    first_seed: int
    last_seed: int
    core_hours: float = 0
    simulated_hours: float = 0
    operations: int = 0
    faults: int = 0
    violations: int = 0


def read_sums() -> dict[str, Sum]:
    rows = re.findall(r"^\| (\S+) \| (\d+)-(\d+)" + r" \| ([\d.]+)" * 5, TABLE.read_text().replace(",", ""), re.M)
    return {row[0]: Sum(int(row[1]), int(row[2]), float(row[3]), float(row[4]), *map(int, row[5:])) for row in rows}


def write_sums(sums: dict[str, Sum]) -> None:
    text = TABLE.read_text()
    head = text[:text.index("\n", text.index("|---")) + 1]
    TABLE.write_text(head + "".join(
        f"| {suite} | {each.first_seed}-{each.last_seed} | {each.core_hours:.2f} | {each.simulated_hours:.1f} | "
        f"{each.operations:,} | {each.faults:,} | {each.violations} |\n" for suite, each in sums.items()))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--for", dest="duration", type=seconds, default=seconds("45m"))
    parser.add_argument("--jobs", type=int, default=2)
    parser.add_argument("--suite", default="node")
    parser.add_argument("--seconds", type=int, default=120, help="simulated, per seed")
    parser.add_argument("--first", type=int, default=1_000_001, help="the first seed of a suite that has no sum yet")
    arguments = parser.parse_args()
    sums = read_sums()
    total = sums.setdefault(arguments.suite, Sum(arguments.first, arguments.first - 1))
    first = seed = total.last_seed + 1
    begin = time.monotonic()
    simulated = operations = 0
    fired: dict[str, int] = {}
    failed = False
    while time.monotonic() - begin < arguments.duration and not failed:
        last = seed + SLICE - 1
        result = subprocess.run(
            [str(ROOT / "build/release/simulate"), arguments.suite, "--seeds", f"{seed}-{last}", "--seconds",
             str(arguments.seconds), "--jobs", str(arguments.jobs), "--json"], capture_output=True, text=True)
        lines = result.stdout.strip().splitlines()
        failed = result.returncode != 0
        if failed:
            print(result.stdout + result.stderr)
        try:
            summary = json.loads(lines[-1])
        except (IndexError, json.JSONDecodeError):
            failed = True
            break
        simulated += summary["simulated_ms"] / 1000
        operations += summary["operations"]
        for fault, (times, _) in summary["faults"].items():
            fired[fault] = fired.get(fault, 0) + times
        seed = last + 1
        print(f"seeds {first}-{last}: {int(time.monotonic() - begin)} s", flush=True)
    hours = (time.monotonic() - begin) / 3600
    print("faults: " + ", ".join(f"{fault} {times}" for fault, times in sorted(fired.items()) if times))
    total.last_seed = seed - 1
    total.core_hours += hours * arguments.jobs
    total.simulated_hours += simulated / 3600
    total.operations += operations
    total.faults += sum(fired.values())
    total.violations += failed
    write_sums(sums)
    print(TABLE.read_text())
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
