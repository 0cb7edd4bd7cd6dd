"""Where a client goes when its server fails, and how many connections it takes to get there."""
import asyncio

from conclave._cluster import Cluster
from conclave._options import read_options

IDENTITY = b'{"cluster_id":"1","generation":"2","has_leader":true}'


def test_the_clients_of_a_server_spread_and_try_each_other_once() -> None:
    async def visits() -> str:
        cluster = Cluster(read_options("a,b,c,d", {}))
        failover, hosts = cluster.new_failover(), ""
        for _ in range(4):
            hosts += failover.server.endpoint.host
            failover.on_failure(failover.server, OSError())
        cluster.close()
        return hosts

    orders = {asyncio.run(visits()) for _ in range(300)}
    assert all(sorted(order) == list("abcd") for order in orders)
    assert {order[1] for order in orders if order[0] == "a"} == set("bcd")


def test_the_first_call_uses_the_connection_of_the_discovery() -> None:
    connections: list[asyncio.StreamWriter] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connections.append(writer)
        while data := await reader.read(1 << 16):
            if data.endswith(b"{}"):
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(IDENTITY), IDENTITY))
        writer.close()

    async def call() -> None:
        servers = [await asyncio.start_server(serve, "127.0.0.1") for _ in range(2)]
        cluster = Cluster(read_options(",".join(f"127.0.0.1:{each.sockets[0].getsockname()[1]}" for each in servers), {}))
        try:
            await cluster.post(cluster._failover.server, "/v3/kv/range", {}, 10, is_alone=True)
            assert len(connections) == 2
        finally:
            cluster.close()
            for each in (*servers, *connections):
                each.close()

    asyncio.run(call())
