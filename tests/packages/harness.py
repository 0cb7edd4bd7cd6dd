"""What the tests of the packages share: their options, the packages' files, and skipping when a tool is missing."""
import argparse
import pathlib
import shutil
import subprocess
import sys
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[1:1] = [str(ROOT / "tests/interop"), str(ROOT / "tests/start")]
import cluster  # noqa: E402
import machines  # noqa: E402

LIMIT = 120
OPTIONS = argparse.Namespace()
wait_until = cluster.wait_until


def attempt(*command, **more):
    return subprocess.run([str(part) for part in command], capture_output=True, text=True, timeout=4 * LIMIT, check=False, **more)


def run(*command, **more):
    """Returns the output of a command that must succeed."""
    done = attempt(*command, **more)
    if done.returncode != 0:
        raise AssertionError(f"{command} ended with {done.returncode}:\n{done.stdout[-4000:]}{done.stderr[-4000:]}")
    return done.stdout


def package(suffix):
    (found,) = (OPTIONS.build / "dist").glob(f"*{suffix}")
    return found


def tool(name, unpacked_in=None):
    """Finds a program on PATH, or in the directory below build/ where tools/setup.sh has put it. Skips the test otherwise."""
    found = shutil.which(name) or shutil.which(name, path=ROOT / "build" / (unpacked_in or f"{name}/usr/bin"))
    if not found:
        raise unittest.SkipTest(f"{name} is missing; tools/setup.sh installs it")
    return found


def documented(page, beginning):
    """The commands in a page of the manual that begin with these words."""
    lines = (ROOT / "docs" / page).read_text().splitlines()
    found = [line.removeprefix("$ ") for line in lines if line.startswith(f"$ {beginning}")]
    assert found, f"docs/{page} has no command that begins with '{beginning}'"
    return found


class Case(unittest.TestCase):
    """Gives each test a directory, and on request machines of its own."""

    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="conclave-packages-")))

    def unpack_tarball(self):
        """Returns the tarball's top directory."""
        run("tar", "-xzf", package(".tar.gz"), "-C", self.directory)
        return self.directory / package(".tar.gz").name.removesuffix(".tar.gz")

    def network(self):
        if reason := machines.why_not():
            self.skipTest(reason)
        return self.enterContext(machines.Network(OPTIONS.build / "conclave"))


def on(machine, *command):
    """The command line that runs a command on one of the test's machines."""
    return ["ip", "netns", "exec", machine.namespace, *command]


class Background:
    """A process on one of the test's machines. It ends with the network at the latest."""

    def __init__(self, machine, *command):
        with tempfile.NamedTemporaryFile(dir=machine.network.directory, delete=False) as log:
            self._log = pathlib.Path(log.name)
            self.process = machine.popen(*map(str, command), stdout=log, stderr=log)

    def output(self):
        return self._log.read_text()

    def wait_for(self, text):
        def has_printed():
            has_ended = self.process.poll() is not None
            found = text in self.output()
            assert found or not has_ended, f"ended with {self.process.returncode} before printing '{text}':\n{self.output()}"
            return found

        wait_until(f"'{text}' is printed", has_printed, LIMIT)

    def stop(self):
        self.process.terminate()
        return self.process.wait(timeout=LIMIT)


def main():
    parser = argparse.ArgumentParser(description=sys.modules["__main__"].__doc__)
    parser.add_argument("--build", type=lambda path: pathlib.Path(path).resolve(), default=ROOT / "build/release")
    parser.add_argument("--version", required=True, help="the version that the packages must have")
    _, rest = parser.parse_known_args(namespace=OPTIONS)
    result = unittest.main(argv=[sys.argv[0], *rest], verbosity=2, exit=False).result
    sys.exit(1 if not result.wasSuccessful() else 77 if result.skipped else 0)
