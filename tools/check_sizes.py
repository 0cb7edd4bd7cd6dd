#!/usr/bin/python3
"""Fails if a file or a class in src/ has grown too large to have one job.

The code is formatted by clang-format, so indentation tells which lines declare the members of a class. Constructors and
destructors count as functions, unless they are defaulted or deleted.
"""
import pathlib
import re
import sys
from collections.abc import Iterator

ROOT = pathlib.Path(__file__).resolve().parents[1]
LINES_MAX = 699
FUNCTIONS_MAX = 39

CLASS = re.compile(r"^( *)(?:class|struct) (?:\[\[\w+\]\] )?([\w:]+)[^;{]*\{$", re.MULTILINE)
TEMPLATE_ARGUMENTS = re.compile(r"<[^<>]*>")


def declares_function(line: str) -> bool:
    while TEMPLATE_ARGUMENTS.search(line):
        line = TEMPLATE_ARGUMENTS.sub("", line)
    if line.startswith((" ", "static_assert", "friend ")) or line.endswith(("= default;", "= delete;")):
        return False
    return re.match(r"[^={]*(operator\W+|\w)\(", line) is not None


def classes(text: str) -> Iterator[tuple[str, int]]:
    """Yields the name of each class and the number of its functions."""
    text = re.sub(r"(^| +)//.*", "", text, flags=re.MULTILINE)
    for match in CLASS.finditer(text):
        indent, name = match.groups()
        body = text[match.end():text.index(f"\n{indent}}}", match.end())]
        yield name, sum(declares_function(line.removeprefix(indent + "  ")) for line in body.splitlines())


def main() -> int:
    problems = []
    for path in sorted((ROOT / "src").rglob("*")):
        if path.suffix not in (".cc", ".h"):
            continue
        text, shown = path.read_text(), path.relative_to(ROOT)
        if (lines := text.count("\n")) > LINES_MAX:
            problems.append(f"{shown} has {lines} lines; the limit is {LINES_MAX}.")
        problems += [f"{shown}: {name} has {functions} functions; the limit is {FUNCTIONS_MAX}."
                     for name, functions in classes(text) if functions > FUNCTIONS_MAX]
    print("\n".join(problems) or "All files and classes are within their limits.")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
