"""Finds the events that a server can log, with their levels, in the sources. tools/reference.py makes a page of them."""
import collections
import pathlib
import re
import tomllib
from collections.abc import Iterator

ROOT = pathlib.Path(__file__).resolve().parents[1]
MEANINGS = ROOT / "tools/log_events.toml"
LEVELS = ("info", "warning", "error")
# The files that log an event whose name is in a variable, and at how many places. `mentions` has a rule for each.
INDIRECT = {"src/server/cluster_formation.cc": 1, "src/server/data/local_storage.cc": 1, "src/server/log/audit.cc": 1}
INDIRECT_CALL = re.compile(r'\blog_(?:info|warning|error)\)?\((?!\s*")|\blog_notice\([^,]*,(?!\s*")')


def sources() -> dict[str, str]:
    """The product's code, without the logger itself."""
    return {str(path.relative_to(ROOT)): path.read_text() for path in sorted((ROOT / "src").rglob("*"))
            if path.suffix in (".cc", ".h") and not path.stem.endswith("_test") and "testing" not in path.relative_to(ROOT).parts
            and path.with_suffix("") != ROOT / "src/server/log/log"}


def startup_waits(files: dict[str, str]) -> Iterator[tuple[str, str]]:
    """What keeps a server from serving is an error if only an operator can end it."""
    condition = re.search(r"needs_operator = ([^;]*);", files["src/server/cluster_formation.cc"])
    assert condition, "cluster_formation.cc no longer says which waits are errors"
    errors = re.findall(r"StartupWait::(\w+)", condition[1])
    for wait, event in re.findall(r'case StartupWait::(\w+):\s*return \{\s*"\w+",\s*"(\w+)"', files["src/server/formation/advice.cc"]):
        yield event, "error" if wait in errors else "info"


def mentions(files: dict[str, str]) -> Iterator[tuple[str, str]]:
    """Yields an event and its level for each place that logs one."""
    for name, text in files.items():
        assert len(INDIRECT_CALL.findall(text)) == INDIRECT.get(name, 0), f"{name} logs in a way that tools/log_events.py cannot follow"
        for level, event in re.findall(r'\blog_(info|warning|error)\(\s*"(\w+)"', text):
            yield event, level
        for level, event in re.findall(r'\blog_notice\([\s\w:]*LogLevel::k(\w+),\s*"(\w+)"', text):
            yield event, level.lower()
        for event in re.findall(r'\bexit_after_failure\(\s*"(\w+)"', text):
            yield event, "error"
        for event in re.findall(r'(?:\blog_forced_action\(\s*\{\.event|\bkOwnerExpiredEvent) = "(\w+)"', text):
            yield event, "warning"
    yield from startup_waits(files)


def rows_by_topic() -> dict[str, list[list[str]]]:
    """Each row has an event, its levels and its meaning."""
    levels = collections.defaultdict(set)
    for event, level in mentions(sources()):
        levels[event].add(level)
    topics: dict[str, dict[str, str]] = tomllib.loads(MEANINGS.read_text())
    described = {event for meanings in topics.values() for event in meanings}
    assert not levels.keys() - described, f"add these events to {MEANINGS}: {sorted(levels.keys() - described)}"
    assert not described - levels.keys(), f"nothing logs these events of {MEANINGS}: {sorted(described - levels.keys())}"
    return {topic: [[f"`{event}`", ", ".join(sorted(levels[event], key=LEVELS.index)), meaning] for event, meaning in meanings.items()]
            for topic, meanings in topics.items()}
