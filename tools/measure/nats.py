"""Three NATS servers with JetStream, built once from the Go module proxy."""
import contextlib
import json
import os
import pathlib
from collections.abc import Iterator

from harness import HOST, ROOT, current_go
from harness import cluster as clusters
from harness.wait import wait_until
from measure.system import output_of, run, server

VERSION = "v2.15.3"


def build() -> pathlib.Path:
    program = ROOT / f"build/nats-{VERSION}/nats-server"
    if not program.exists():
        run([current_go.find(ROOT / "bench/go"), "install", f"github.com/nats-io/nats-server/v2@{VERSION}"], 1800,
            os.environ | {"GOBIN": str(program.parent)})
    return program


@contextlib.contextmanager
def nodes(directory: pathlib.Path, syncs_each_write: bool) -> Iterator[tuple[list[int], list[int]]]:
    """Yields the servers' ports and their pids. By default, JetStream acknowledges a write up to two minutes before it syncs it."""
    program, ports = build(), clusters.free_ports(6)
    with contextlib.ExitStack() as stack:
        servers = {}
        for i in range(3):
            home = directory / f"n{i + 1}"
            home.mkdir()
            (home / "nats.conf").write_text(json.dumps({
                "server_name": home.name, "listen": f"{HOST}:{ports[i]}",
                "jetstream": {"store_dir": str(home)} | ({"sync_interval": "always"} if syncs_each_write else {}),
                "cluster": {"name": "bench", "listen": f"{HOST}:{ports[3 + i]}", "routes": [f"nats://{HOST}:{port}" for port in ports[3:]]},
            }, indent=2))
            servers[home] = stack.enter_context(server([str(program), "--config", "nats.conf"], home))
        wait_until("all NATS servers know JetStream's leader",
                   lambda: all("metadata leader" in output_of(started, home) for home, started in servers.items()), 60, 0.2)
        yield ports[:3], [each.pid for each in servers.values()]
