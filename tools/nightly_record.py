"""The committed record of the nightly steps: when and at which commit each last passed, and how long it took."""
import csv
import dataclasses
import pathlib
import subprocess

FILE = ".ci/nightly.tsv"


@dataclasses.dataclass(frozen=True)
class Pass:
    step: str
    commit: str
    time: str  # in UTC and ISO 8601, so that an earlier time sorts first
    seconds: int
    compilers: str


def read(root: pathlib.Path) -> dict[str, Pass]:
    path = root / FILE
    rows = csv.DictReader(path.read_text().splitlines() if path.exists() else [], delimiter="\t")
    try:
        return {row["step"]: Pass(row["step"], row["commit"], row["time"], int(row["seconds"]), row["compilers"]) for row in rows}
    except (KeyError, TypeError, ValueError):
        raise SystemExit(f"{path}, line {rows.line_num}: expected step, commit, time, seconds and compilers, with tabs between") from None


def add(root: pathlib.Path, passed: Pass) -> None:
    passes = read(root) | {passed.step: passed}
    rows = [[field.name for field in dataclasses.fields(Pass)], *(dataclasses.astuple(passes[step]) for step in sorted(passes))]
    # A run that is killed here must not lose the other steps' lines.
    draft = root / "build/nightly/record"
    draft.write_text("".join("\t".join(map(str, row)) + "\n" for row in rows))
    (root / FILE).parent.mkdir(exist_ok=True)
    draft.replace(root / FILE)


def changed_since(root: pathlib.Path, commit: str) -> set[str] | None:
    """The files that differ from that commit's, whether they are committed or not. None if this clone lacks the commit."""
    changed, added = (subprocess.run(["git", *words], cwd=root, capture_output=True, text=True, check=False) for words in (
        ("diff", "-z", "--name-only", "--no-renames", commit, "--"), ("ls-files", "-z", "--others", "--exclude-standard")))
    return None if changed.returncode or added.returncode else set((changed.stdout + added.stdout).split("\0")) - {""}
