"""The wheel `conclave-server`, with which pip installs the static binary among an environment's scripts."""
import base64
import hashlib
import pathlib
import stat
import time
import zipfile

import archives

MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
# A static binary needs no C library, so these are the oldest platforms that both architectures have.
PLATFORMS = ("manylinux2014", "musllinux_1_1")
# 1980-01-01
ZIP_TIME_MIN = 315532800


def text_of(*lines: str) -> bytes:
    return "".join(f"{line}\n" for line in lines).encode()


def record_of(path: str, data: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
    return f"{path},sha256={digest},{len(data)}"


def write(tree: pathlib.Path, version: str, architecture: str, directory: pathlib.Path) -> None:
    name = f"conclave_server-{version}"
    binary, info = f"{name}.data/scripts/conclave", f"{name}.dist-info"
    platforms = [f"{platform}_{MACHINES[architecture]}" for platform in PLATFORMS]
    folder = tree / "share/doc/conclave/licences"
    licences = sorted(file.relative_to(folder) for file in folder.rglob("*") if file.is_file())

    files = {binary: (tree / "bin/conclave").read_bytes()}
    files |= {f"{info}/licenses/{licence}": (folder / licence).read_bytes() for licence in licences}
    files[f"{info}/METADATA"] = text_of(
        "Metadata-Version: 2.4", "Name: conclave-server", f"Version: {version}",
        "Summary: The server and command line of Conclave, as one static binary",
        "License: Apache-2.0, and the licences of the libraries that licenses/README lists",
        *(f"License-File: {licence}" for licence in licences))
    files[f"{info}/WHEEL"] = text_of(
        "Wheel-Version: 1.0", "Generator: conclave", "Root-Is-Purelib: false", *(f"Tag: py3-none-{platform}" for platform in platforms))
    files[f"{info}/RECORD"] = text_of(*(record_of(path, data) for path, data in files.items()), f"{info}/RECORD,,")

    date = time.gmtime(max(archives.source_time(), ZIP_TIME_MIN))[:6]
    with zipfile.ZipFile(directory / f"{name}-py3-none-{'.'.join(platforms)}.whl", "w") as wheel:
        for path, data in files.items():
            entry = zipfile.ZipInfo(path, date)
            # pip keeps a file executable only if its mode also says that it is a regular file.
            entry.external_attr = (stat.S_IFREG | (0o755 if path == binary else 0o644)) << 16
            wheel.writestr(entry, data, zipfile.ZIP_DEFLATED)
