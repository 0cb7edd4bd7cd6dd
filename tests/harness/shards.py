"""Runs the replicas and routers of examples/shards."""
import contextlib
import os
import pathlib

from harness import ROOT, cluster
from harness.calls import call, fetch
from harness.child import Child
from harness.wait import wait_until

EXAMPLE = ROOT / "examples/shards"
SHARDS = 64


class Process(Child):
    def __init__(self, program: pathlib.Path, servers: cluster.Cluster, role: str, load_seconds: float) -> None:
        self.endpoint = f"127.0.0.1:{cluster.free_ports(1)[0]}"
        super().__init__([program, "-address", self.endpoint, "-load", f"{load_seconds}s", role],
                         env=os.environ | {"CONCLAVE_ENDPOINTS": servers.endpoints})


class Shop(contextlib.ExitStack):
    """Kills its processes at the end of the block."""

    def __init__(self, program: pathlib.Path, servers: cluster.Cluster, load_seconds: float) -> None:
        super().__init__()
        self.program, self.servers, self.load_seconds = program, servers, load_seconds

    def start(self, role: str) -> Process:
        process = Process(self.program, self.servers, role, self.load_seconds)
        self.callback(process.close)
        if role == "replica":
            wait_until("the replica is ready", lambda: fetch(process.endpoint, "/ready").status == 200)
        else:
            wait_until("the router listens", lambda: fetch(process.endpoint, "/").status == 404)
        return process

    def wait_for_balance(self, replicas: int) -> None:
        def is_balanced() -> bool:
            pool = call(self.servers.servers[0], "/v1/pool/describe", name="carts")
            counts = [int(worker.get("items", 0)) for worker in pool.get("workers", ())]
            is_moving = int(pool.get("offered", 0)) or int(pool.get("asked_back", 0))
            return len(counts) == replicas and sum(counts) == SHARDS and max(counts) - min(counts) <= 1 and not is_moving
        wait_until(f"{replicas} replicas have equal shares", is_balanced, limit=120, pause=0.1)
