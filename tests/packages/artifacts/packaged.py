"""What the tests of the packages share: their options, the packages' files, and skipping when a tool is missing."""
import pathlib
import shutil
import subprocess
import tempfile
import unittest

from harness import ROOT, SKIPPED, machines, suite
from harness.suite import OPTIONS

LIMIT = 120


def attempt(*command, **more):
    return subprocess.run([str(part) for part in command], capture_output=True, text=True, timeout=4 * LIMIT, check=False, **more)


def run(*command, **more):
    """Returns the output of a command that must succeed."""
    done = attempt(*command, **more)
    if done.returncode != 0:
        raise AssertionError(f"{command} ended with {done.returncode}:\n{done.stdout[-4000:]}{done.stderr[-4000:]}")
    return done.stdout


def package(suffix):
    """One of the server's packages. Those of the libraries name no architecture."""
    (found,) = (OPTIONS.build / "dist").glob(f"*[-_]a[mr][dm]64{suffix}")
    return found


def server_wheel() -> pathlib.Path:
    (found,) = (OPTIONS.build / "dist").glob("conclave_server-*.whl")
    return found


def server_for_npm() -> pathlib.Path:
    (found,) = (OPTIONS.build / "dist").glob("conclave-server-*.tgz")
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


def main():
    parser = suite.parser()
    parser.add_argument("--build", type=lambda path: pathlib.Path(path).resolve(), default=ROOT / "build/release")
    parser.add_argument("--version", required=True, help="the version that the packages must have")
    suite.main(parser, code_if_skipped=SKIPPED)
