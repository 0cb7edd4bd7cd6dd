"""Servers that listen beyond loopback, in a network namespace that nobody else reaches."""
import os
import subprocess
import sys

from harness import HOST, SKIPPED, cluster

_ENTERED = "TEST_HAS_OWN_NETWORK"


def enter_own_network() -> None:
    """Runs this script again in a new network namespace, and returns there. Skips the script if there can be none."""
    if _ENTERED in os.environ:
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True, timeout=30)
        return
    unshare = ["unshare", "--net", *(["--map-root-user"] if os.geteuid() else [])]
    probe = subprocess.run([*unshare, "ip", "link"], capture_output=True, text=True, timeout=30, check=False)
    if probe.returncode != 0:
        print(f"skipped: no network namespace can be made here: {probe.stderr.strip()}")
        sys.exit(SKIPPED)
    os.execvpe(unshare[0], [*unshare, sys.executable, *sys.argv], os.environ | {_ENTERED: "1"})


class ExposedCluster(cluster.Cluster):
    """Its client ports are on every address. They have TLS, but ask for no certificate unless `flags` says so."""

    def __init__(self, nodes: int, binary: str, *flags: str) -> None:
        super().__init__("conclave", nodes, binary, tls=True)
        self.flags = list(flags)

    def command(self, server: cluster.Server) -> list[str]:
        words = super().command(server)
        words[words.index("--client-listen") + 1] = f"0.0.0.0:{server.client_port}"
        at = words.index("--client-ca")
        return [*words[:at], *words[at + 2:], "--client-advertise", f"https://{HOST}:{server.client_port}", *self.flags]


def admin_socket(server: cluster.Server) -> str:
    return f"unix:{server.data}/admin"
