"""The file SHA256SUMS, which covers everything beside it."""
import hashlib
import pathlib


def write(directory: pathlib.Path) -> None:
    files = sorted(file for file in directory.iterdir() if file.is_file() and file.name != "SHA256SUMS")
    (directory / "SHA256SUMS").write_text("".join(f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in files))
