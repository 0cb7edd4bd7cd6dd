#!/usr/bin/python3
"""Runs the checks that take hours: sanitizers, planted bugs, digests, fuzzing, the upgrade test, Kubernetes and the arm64 binary.

The work is cut into steps, and each step names the files that can affect it. When a step passes, a hash of those files
is saved in build/nightly. A later run leaves out every step whose hash is unchanged. That is also how an interrupted run
resumes. A step that fails does not stop the others, and runs again next time. So does one that
is skipped for lack of a program.
"""
import argparse
import contextlib
import dataclasses
import fcntl
import hashlib
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator

from check_dependencies import ALLOWED

ROOT = pathlib.Path(__file__).resolve().parent.parent
BUILD_FILES = ("CMakeLists.txt", "CMakePresets.json", "Makefile", "cmake/", "proto/", "tools/configure.sh")
ALL_CODE = (*BUILD_FILES, "clients/", "deploy/", "examples/", "packaging/", "sim/", "src/", "tests/", "tools/")
# The tests of tests/ take about an hour under a sanitizer. They run in slices, so that an interruption loses little.
SLICES = 8
LOG_LINES_SHOWN = 30


@dataclasses.dataclass(frozen=True)
class Step:
    name: str
    command: str  # for the shell, at the root of the tree
    inputs: tuple[str, ...]  # files, and folders with a slash at the end
    programs: tuple[str, ...] = ()  # what must be on PATH, and is not installed by tools/setup.sh


def code_below(folder: str) -> tuple[str, ...]:
    """The folder and all that it may include, directly or not. tools/check_dependencies.py keeps that table true."""
    # The tests of the command line run the whole product on files of tests/.
    if folder == "cli" or folder not in ALLOWED:
        return ALL_CODE
    reached, unvisited = set(), {folder}
    while unvisited:
        reached |= unvisited
        unvisited = {below for each in unvisited for below in ALLOWED.get(each, ())} - reached
    if "server" in reached:
        reached.add("console")
    return (*BUILD_FILES, *sorted("sim/" if each == "sim" else f"src/{each}/" for each in reached))


def sanitizer_steps(preset: str) -> Iterator[Step]:
    # The simulator and the fuzzers have one thread, so the thread sanitizer's build leaves them out.
    folders = {f"src/{path.parent.name}": code_below(path.parent.name) for path in sorted(ROOT.glob("src/*/CMakeLists.txt"))}
    if preset == "asan":
        folders |= {"sim": code_below("sim"), "fuzz": (*code_below("server"), "fuzz/")}
    for folder, inputs in folders.items():
        yield Step(f"{preset}.{folder.removeprefix('src/')}", f"make {preset} FOLDER={folder}", inputs)
    for number in range(1, SLICES + 1):
        yield Step(f"{preset}.tests.{number}", f"make {preset} FOLDER=tests CTEST='-I {number},,{SLICES}'", ALL_CODE)


def all_steps() -> Iterator[Step]:
    yield from sanitizer_steps("asan")
    yield from sanitizer_steps("tsan")
    for group in sorted(ROOT.glob("tests/planted/*.toml")):
        yield Step(f"planted.{group.stem}", f"make planted ONLY={group.stem}", ALL_CODE)
    yield Step("digests", "make digests", (*code_below("sim"), "tools/digests.sh"))
    for target in sorted(ROOT.glob("fuzz/fuzz_*.cc")):
        yield Step(target.stem.replace("_", ".", 1), f"make fuzz ONLY={target.stem}", (*code_below("server"), "fuzz/", "tools/fuzz.sh"))
    yield Step("upgrade", "make upgrade", ALL_CODE)
    yield Step("control-plane", "make control-plane", ALL_CODE, ("kube-apiserver", "kube-controller-manager", "kube-scheduler"))
    yield Step("btrfs", "make btrfs", ALL_CODE)
    yield Step("arm64", "make arm64-test", ALL_CODE)
    yield Step("plain", "make plain", (*ALL_CODE, "bench/", "fuzz/"))


def hash_files(root: pathlib.Path) -> dict[str, str]:
    """The hash of each file of the tree as it is now, committed or not."""
    listed = subprocess.run(["git", "ls-files", "-zco", "--exclude-standard"], cwd=root, check=True, capture_output=True, text=True)
    return {name: hashlib.sha256((root / name).read_bytes()).hexdigest()
            for name in sorted(listed.stdout.split("\0")) if (root / name).is_file()}


def fingerprint(step: Step, files: dict[str, str], toolchain: str) -> str:
    read = [f"{name} {digest}" for name, digest in files.items() if name.startswith(step.inputs)]
    return hashlib.sha256("\n".join([step.command, toolchain, *read]).encode()).hexdigest()


def describe_toolchain() -> str:
    """A new compiler can affect every step."""
    return subprocess.run("g++ --version; clang++-19 --version", shell=True, capture_output=True, text=True, check=False).stdout


def passes(step: Step, root: pathlib.Path, log: pathlib.Path) -> bool:
    # make hands its variables down, and the ONLY of `make nightly` means something else to the targets of the steps.
    environment = {name: value for name, value in os.environ.items() if name not in ("MAKEFLAGS", "ONLY")}
    with log.open("w") as output, subprocess.Popen(step.command, shell=True, cwd=root, env=environment, stdin=subprocess.DEVNULL,
                                                   stdout=output, stderr=subprocess.STDOUT, start_new_session=True) as process:
        try:
            return process.wait() == 0
        except KeyboardInterrupt:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGTERM)
            process.wait()
            raise


def run(steps: list[Step], root: pathlib.Path, toolchain: str, is_dry_run: bool = False) -> int:
    state = root / "build/nightly"
    state.mkdir(parents=True, exist_ok=True)
    with (state / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            print("nightly: another run is using this tree", file=sys.stderr)
            return 1
        passed = failed = skipped = unchanged = 0
        files = hash_files(root)
        for step in steps:
            stamp, log = state / f"{step.name}.passed", state / f"{step.name}.log"
            before = fingerprint(step, files, toolchain)
            if stamp.exists() and stamp.read_text() == before:
                unchanged += 1
                continue
            if missing := [program for program in step.programs if not shutil.which(program)]:
                skipped += 1
                print(f"{step.name} ... skipped, because these are not on PATH: {', '.join(missing)}", flush=True)
                continue
            if is_dry_run:
                print(f"{step.name}: {step.command}")
                continue
            print(f"{step.name} ... ", end="", flush=True)
            began = time.monotonic()
            has_passed = passes(step, root, log)
            print(f"{'passed' if has_passed else 'FAILED'} in {time.monotonic() - began:.0f} s", flush=True)
            files = hash_files(root)
            if has_passed:
                passed += 1
                # If someone edited the files meanwhile, nobody knows which version was checked.
                if fingerprint(step, files, toolchain) == before:
                    stamp.write_text(before)
            else:
                failed += 1
                ending = log.read_text(errors="replace").splitlines()[-LOG_LINES_SHOWN:]
                print("\n".join(f"  {line}" for line in [*ending, f"To repeat it: {step.command}", f"The whole output: {log}"]), flush=True)
    if not is_dry_run:
        print(f"nightly: {passed} passed, {failed} failed, {skipped} skipped, {unchanged} unchanged since they last passed")
    return 1 if failed else 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", help="only the steps whose names begin like this, such as asan or planted.raft")
    parser.add_argument("--list", action="store_true", help="print the steps that are due, and run nothing")
    options = parser.parse_args()
    steps = list(all_steps())
    for name in options.names:
        if not any(step.name.startswith(name) for step in steps):
            parser.error(f"no step is called '{name}'; --list prints those that are due")
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    try:
        return run([step for step in steps if step.name.startswith(tuple(options.names) or "")], ROOT, describe_toolchain(), options.list)
    except KeyboardInterrupt:
        print("interrupted. The same command goes on from this step.")
        return 130


if __name__ == "__main__":
    sys.exit(main())
