"""A program that runs the server of testing.py until a line or the end of its input, so that a test that is killed leaves nothing behind.

It prints the server's address, or else an empty line and the server's log.
"""
import pathlib
import signal
import subprocess
import sys
import tempfile
import threading

START_TIMEOUT = 60


def keep(directory: pathlib.Path, binary: str, *flags: str) -> None:
    command = [binary, "start", "--data", str(directory / "data"), "--client-listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0", *flags]
    with (directory / "log").open("wb") as log, subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log) as server:
        timer = threading.Timer(START_TIMEOUT, server.kill)
        try:
            timer.start()
            ready = next((line for line in server.stdout or () if line.startswith(b"ready client=")), None)
            timer.cancel()
            address = ready.split()[1].removeprefix(b"client=") if ready else b""
            sys.stdout.buffer.write(address + b"\n" + (b"" if ready else (directory / "log").read_bytes()))
            sys.stdout.buffer.flush()
            if ready:
                sys.stdin.readline()
        finally:
            timer.cancel()
            server.kill()


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with tempfile.TemporaryDirectory(prefix="conclave-testing-") as name:
        keep(pathlib.Path(name), *sys.argv[1:])
