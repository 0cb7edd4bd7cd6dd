#!/usr/bin/python3
"""Runs a cluster for cluster.js: servers.py BINARY NODES [OPTION OF `conclave start` ...]

Prints the servers' addresses as JSON, and then obeys the lines "kill NAME" and "start NAME", answering each with "done".
The servers end with the standard input.
"""
import json
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "interop"))
import cluster  # noqa: E402


class ConsoleCluster(cluster.Cluster):
    def command(self, server):
        return super().command(server) + sys.argv[3:]


def main():
    with ConsoleCluster("conclave", int(sys.argv[2]), sys.argv[1]) as running:
        servers = {server.name: server for server in running.servers}
        print(json.dumps({name: server.endpoint for name, server in servers.items()}), flush=True)
        for line in sys.stdin:
            verb, name = line.split()
            if verb == "kill":
                servers[name].kill()
            else:
                servers[name].start()
                cluster.wait_until(f"{name} listens", servers[name].listening)
            print("done", flush=True)


if __name__ == "__main__":
    main()
