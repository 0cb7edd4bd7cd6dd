"""A real PostgreSQL server on a free loopback port."""
import contextlib
import os
import pathlib
import subprocess
import tempfile

from harness import HOST, cluster
from harness.child import TIED, Child

NOBODY = 65534


def find_programs():
    found = next(iter(pathlib.Path("/usr/lib/postgresql").glob("*/bin/postgres")), None) or cluster.program("postgres")
    return pathlib.Path(found).resolve().parent if found else None


@contextlib.contextmanager
def postgresql():
    """Gives the port. PostgreSQL refuses to run as root, so root becomes another user who keeps the right to read the checkout."""
    with tempfile.TemporaryDirectory(prefix="conclave-test-postgresql-") as directory:
        user = []
        if os.geteuid() == 0:
            os.chown(directory, NOBODY, NOBODY)
            user = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", "--inh-caps=+dac_read_search",
                    "--ambient-caps=+dac_read_search", *TIED[1:]]
        programs, (port,) = find_programs(), cluster.free_ports(1)
        subprocess.run([*user, programs / "initdb", "--no-sync", "--auth=trust", "--username=owner", "--encoding=UTF8", "--locale=C",
                        f"{directory}/data"], cwd=directory, stdout=subprocess.DEVNULL, check=True, timeout=300)
        with Child([*user, programs / "postgres", "-D", f"{directory}/data", "-h", HOST, "-p", port, "-k", directory, "-F"],
                   cwd=directory) as server:
            try:
                server.wait_for("ready to accept connections")
                yield port
            finally:
                server.stop()
