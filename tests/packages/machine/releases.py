"""The packages of this build and of an earlier release, and the options that choose them."""
import argparse
import pathlib
import shutil
import subprocess

from harness import ROOT, suite
from harness.releases import LAST_RELEASE


class Release:
    """The files that `make package` wrote into a folder."""

    def __init__(self, folder: pathlib.Path) -> None:
        (self.deb,) = folder.glob("*.deb")
        (self.image,) = folder.glob("*.oci.tar")
        self.version = self.deb.name.split("_")[1]


def parser() -> argparse.ArgumentParser:
    made = suite.parser()
    made.add_argument("--from", dest="commit", default=LAST_RELEASE.commit, help="the release to upgrade, built into build/COMMIT/dist")
    return made


def new() -> Release:
    return Release(ROOT / "build/release/dist")


def old() -> Release:
    commit = suite.OPTIONS.commit
    folder, checkout = ROOT / "build" / commit / "dist", ROOT / "build" / commit / "checkout"
    if not folder.exists():
        print(f"building the packages of {commit} into {folder}, once", flush=True)
        # A clone and not an archive, so that the binary names its own commit.
        if not checkout.exists():
            subprocess.run(["git", "clone", "--quiet", "--shared", "--no-checkout", ROOT, checkout], check=True)
        subprocess.run(["git", "-C", checkout, "checkout", "--quiet", commit], check=True)
        subprocess.run(["make", "-C", checkout, "server-packages"], stdout=subprocess.DEVNULL, check=True)
        (checkout / "build/release/dist").rename(folder)
        shutil.rmtree(checkout)
    return Release(folder)
