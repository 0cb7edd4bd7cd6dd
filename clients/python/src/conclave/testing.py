"""A throw-away server for your own tests.

    with conclave.testing.Server() as server:
        client = server.connect()

The server is the program that CONCLAVE_BINARY names, or else `conclave` on the PATH. It listens on free ports of loopback, and keeps
36 MiB in the directory for temporary files. Under pytest, ask for the fixture `conclave_client` or `conclave_server` instead.
"""
import contextlib
import os
import pathlib
import shutil
import subprocess
import sys
from typing import Self, Unpack

from . import aio
from ._options import Arguments
from ._threads import Client

__all__ = ["Server"]

_NO_ENVIRONMENT: Arguments = {"cacert": "", "cert": "", "key": "", "user": "", "password": "", "cluster_id": "", "learn_addresses": False}


class Server:
    """A cluster of one, which is ready when this returns. The flags are further ones of `conclave start`."""

    def __init__(self, *flags: str) -> None:
        wanted = os.environ.get("CONCLAVE_BINARY") or "conclave"
        binary = shutil.which(wanted)
        if not binary:
            raise FileNotFoundError(f"there is no program {wanted!r}: install conclave, or set CONCLAVE_BINARY")
        self._pid = os.getpid()
        self._clients = contextlib.ExitStack()
        # The server would take these for flags.
        environment = {name: value for name, value in os.environ.items() if not name.startswith("CONCLAVE_")}
        # Older servers ignore this variable, but would refuse its flag.
        environment["CONCLAVE_LOG_SEGMENT_MIB"] = "9"
        # In a session of its own, it outlasts Ctrl-C for long enough to clean up.
        self._keeper = subprocess.Popen([sys.executable, "-I", str(pathlib.Path(__file__).with_name("_server_keeper.py")), binary, *flags],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment, start_new_session=True)
        assert self._keeper.stdout
        self.endpoint = self._keeper.stdout.readline().decode().strip()
        if not self.endpoint:
            log = self._keeper.stdout.read().decode(errors="replace")
            self.stop()
            raise RuntimeError(f"{binary} has ended, or was not ready within a minute:\n{log}")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self._clients.close()
        finally:
            self.stop()

    def connect(self, **options: Unpack[Arguments]) -> Client:
        """Returns a client of this server, whatever the environment says. The end of the `with` block closes it."""
        return self._clients.enter_context(Client(self.endpoint, **(_NO_ENVIRONMENT | options)))

    def connect_async(self, **options: Unpack[Arguments]) -> aio.Client:
        """Returns a client for asyncio. Use it in `async with`."""
        return aio.Client(self.endpoint, **(_NO_ENVIRONMENT | options))

    def stop(self) -> None:
        """Kills the server and deletes its files. A test may call it early, to see what its code does in an outage."""
        if self._keeper.returncode is None and os.getpid() == self._pid:
            # Closing the pipe would not do, since a forked child may have it open too.
            self._keeper.communicate(b"\n")
