"""What the Python tests, benchmarks and tools share. README.md says what is where."""
import os
import pathlib

ROOT = pathlib.Path(__file__).resolve().parents[2]
HOST = "127.0.0.1"
# The exit code of a script that cannot run on this machine.
SKIPPED = 77
# With this in its environment, a client stays with the endpoints that a test gives it, and so finds no way round a fault.
GIVEN_ADDRESSES_ONLY = {"CONCLAVE_LEARN_ADDRESSES": "off"}
# With this in its environment, a new server writes 36 MiB of log instead of 256. Servers before 0.5 ignore it.
SMALL_SERVERS = {"CONCLAVE_LOG_SEGMENT_MIB": "9"}


def use_full_size_servers() -> None:
    """For a test that measures a server or fills its disk, and so needs the defaults."""
    for name in SMALL_SERVERS:
        os.environ.pop(name, None)


# Benchmarks and tools reach this package through a link in their own folder, and keep the defaults.
if not any(pathlib.Path(__file__).parent.parent.resolve().is_relative_to(ROOT / folder) for folder in ("bench", "tools")):
    os.environ.update(SMALL_SERVERS)
