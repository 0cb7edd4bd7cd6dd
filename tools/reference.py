#!/usr/bin/env python3
"""Writes the pages of docs/reference on configuration, metrics, log events, JSON and etcd's flags, from a server and the sources.

With --check it changes nothing, and fails if a page is out of date.
"""
import argparse
import difflib
import json
import re
import subprocess
import sys

import log_events

from harness import HOST, ROOT, cluster
from harness.calls import fetch
from harness.wait import wait_until

NOTICE = "<!-- tools/reference.py writes this page. -->"


def page(title: str, *parts: str) -> str:
    return "\n\n".join([f"# {title}", NOTICE, *parts]) + "\n"


def table(header: list[str], rows: list[list[str]]) -> str:
    assert rows, f"nothing was found for the table of {header[0]}"
    lines = [" | ".join(cell.replace("|", "\\|") for cell in row) for row in [header, *rows]]
    return "\n".join([f"| {lines[0]} |", "|---" * len(header) + "|", *(f"| {line} |" for line in lines[1:])])


def configuration(conclave: str) -> str:
    def output(*arguments: str) -> str:
        return subprocess.run([conclave, *arguments], env={}, capture_output=True, text=True, check=True).stdout
    help_text = output("start", "--help")
    rows = []
    for setting in json.loads(output("config", "show", "--effective", "-o", "json")):
        flag = "--" + setting["name"].replace("_", "-")
        # The description begins in column 30, on the flag's line or on the next.
        found = re.search(rf"^(?=  {flag}\s)(?:.*\n {{30}}(?=\S)|.{{29}} )(.*)", help_text, re.MULTILINE)
        assert found, f"the help does not describe {flag}"
        rows.append([f"`{setting['name']}`", f"`{setting['value']}`" if setting["value"] else "", found[1]])
    return page(
        "Configuration",
        "These are the settings of `conclave start`. The key `client_listen` of the TOML file is also the flag `--client-listen` and the\n"
        "variable `CONCLAVE_CLIENT_LISTEN`. Flags override the environment, which overrides the file that `--config` names.\n"
        "In the file, `join`, `client_advertise`, `allowed_hosts` and `workload_ca` can also be lists of strings.",
        table(["key", "default", "meaning"], rows),
        "The quota, the election timeout, clock-lease reads and the hold on the feature level apply to the whole cluster.\n"
        "`conclave setting ls` shows them, and `conclave setting NAME VALUE` changes one.")


def leader_metrics(conclave: str) -> str:
    """Some metrics exist only on a leader that has peers, a certificate, backups and a namespace."""
    servers = cluster.Cluster("conclave", 3, conclave, tls=True)
    for server in servers.servers:
        join = ",".join(f"{each.name}={HOST}:{each.peer_port}" for each in servers.servers)
        server.arguments = ["--name", server.name, "--join", join, "--backup-dir", str(servers.directory / "backups")]
    try:
        servers.start()
        subprocess.run([conclave, "namespace", "create", "example", "--endpoints", servers.endpoints, *servers.client_arguments()],
                       stdout=subprocess.DEVNULL, timeout=60, check=True)

        def scrape() -> str:
            text: str = fetch(servers.leader(), "/metrics", limit=10).checked()
            return text if all(f"conclave_{name}" in text for name in ("pool_items", "failures_tolerated", "namespace_keys")) else ""
        return str(wait_until("the leader's metrics", scrape))
    finally:
        servers.close()


def metrics(conclave: str) -> str:
    text = leader_metrics(conclave)
    meanings = dict(re.findall(r"^# HELP (\S+) (.*)", text, re.MULTILINE))
    kinds = sorted(re.findall(r"^# TYPE (\S+) (\S+)", text, re.MULTILINE))
    return page(
        "Metrics",
        "Each server has `/metrics` in Prometheus' format. Only the leader reports those of pools and queues, `failures_tolerated` and\n"
        "`entries_behind`, so sums over all servers are right. Tasks are counted by the leader of the moment, for 200 queues;\n"
        "further ones share the label `/.conclave/others`.\n"
        "[monitoring.md](../operate/monitoring.md) has alerts and a dashboard.",
        table(["metric", "type", "meaning"], [[f"`{name}`", kind, meanings[name]] for name, kind in kinds if name.startswith("conclave_")]),
        "## With etcd's names",
        "These have the same meaning as in etcd, so its dashboards and alerts keep working.\n"
        "[Differences from etcd](etcd.md#metrics) lists the metrics of etcd that have no equivalent.",
        table(["metric", "type"], [[f"`{name}`", kind] for name, kind in kinds if not name.startswith("conclave_")]))


def events() -> str:
    return page(
        "Log events",
        "Each line on stderr has a time, a level, a sentence, an `event=` name and its fields. The names are stable and the sentences are\n"
        "not, so match on names. `--log-format json` writes one object per line. In the text format, `cannot_start`, `single_node`,\n"
        "`unknown_variable` and `disk_failed` are plain lines that begin with `conclave:`.",
        "A slow reader never blocks the server: beyond 8,192 lines the oldest are dropped, and counted in\n"
        "`conclave_log_lines_dropped_total`. `POST /v1/cluster/log` returns the last 1,000 lines.",
        *(f"## {topic}\n\n{table(['event', 'level', 'meaning'], rows)}" for topic, rows in log_events.rows_by_topic().items()))


def etcd_flags() -> str:
    source = (ROOT / "src/cli/operate/etcd_flags.cc").read_text()
    rows = []
    # Each half of a row may be split into several string literals.
    for literals in re.findall(r'\{((?:"--[^"]*"\s*)+),\s*((?:"[^"]*"\s*)+)\}', source):
        flags, answer = ("".join(re.findall(r'"([^"]*)"', half)) for half in literals)
        rows.append([", ".join(f"`{flag}`" for flag in flags.split()), answer])
    return page(
        "etcd's flags",
        "Use this page to translate an etcd's flags into the [configuration](configuration.md) of `conclave start`. Listen and peer\n"
        "addresses are `HOST:PORT`, without a scheme, and variables begin with `CONCLAVE_` instead of `ETCD_`.",
        "These flags keep their names: `--name`, `--log-level` (`warning` for etcd's `warn`), `--log-format` (`text` for etcd's\n"
        "`console`), `--watch-progress-notify-interval`, `--grpc-keepalive-min-time`, `--grpc-keepalive-interval` and\n"
        "`--grpc-keepalive-timeout`.",
        "Given one of the flags below, `conclave start` prints the answer and exits with 64. The variable of such a flag, such as\n"
        "`ETCD_DATA_DIR`, is ignored, and the answer is logged as a warning.",
        table(["etcd", "Conclave"], rows))


def snake_case(name: str) -> str:
    return re.sub(r"(?<!^)([A-Z])", r"_\1", name).lower()


def is_served(url: str) -> bool:
    """A route answers a GET with 405, and anything else is not found."""
    return bool(fetch(url, "").status == 405)


def routes(server_url: str) -> list[str]:
    parts = []
    for path in sorted((ROOT / "proto/conclave/v1").glob("*.proto")):
        service = re.search(r"^service (\w+) \{\n(.*?)^\}", path.read_text(), re.MULTILINE | re.DOTALL)
        if not service:
            continue
        rows = []
        for method, request, response in re.findall(r"rpc (\w+)\(([\w ]+)\) returns \(([\w ]+)\)", service[2]):
            route = f"/v1/{service[1].lower().removesuffix('s')}/{snake_case(method)}"
            if is_served(server_url + route):
                rows.append([f"`{route}`", *(re.sub(r"(stream )?(\w+)", r"\1`\2`", name) for name in (request, response))])
        if service[1] == "Moves":  # only the command line calls it, with gRPC
            continue
        parts += [f"## {service[1]}", f"The fields and errors are in [{path.name}](../../{path.relative_to(ROOT)}).",
                  table(["route", "request", "response"], rows)]
    return parts


def json_api(conclave: str) -> str:
    servers = cluster.Cluster("conclave", 1, conclave)
    try:
        servers.start()
        own_routes = routes(f"http://{servers.servers[0].endpoint}")
    finally:
        servers.close()
    etcd_routes = re.findall(r'"([a-z/-]+)"\},', (ROOT / "src/api/methods.cc").read_text())
    return page(
        "The JSON API",
        "Every call is a POST to the client port, over HTTP/1.1 or HTTP/2. [protocol.md](../clients/protocol.md) has examples.",
        "- Responses use the field names of the protocol files, and requests may also use camelCase.\n"
        "- Zero values are omitted, 64-bit numbers are strings, and bytes are base64.\n"
        "- Unknown fields are ignored, but unknown enum names are refused.\n"
        '- A response stream is one `{"result":...}` per line. A request stream is several objects in one body.\n'
        "- `Grpc-Timeout`, `Grpc-Metadata-*` and `Authorization` work as in gRPC.\n"
        '- An [error](errors.md) is `{"error","code","message","details"}`. In a stream it is\n'
        '  `{"error":{"grpc_code","http_code","message","http_status","code","details"}}`. Old and new etcd clients can read both.\n'
        "- A request may have 4 MiB, and a response 8 MiB before its conversion to JSON. Use gRPC for more.\n"
        "- `/v1/batch` carries [many calls in one request](../clients/protocol.md#many-calls-in-one-request).\n"
        "- There is no WebSocket and no CORS.",
        *own_routes,
        "## etcd's routes",
        "These are served below `/v3/` and `/v3beta/`, as by etcd's gateway:",
        ", ".join(f"`{route}`" for route in etcd_routes) + ".",
        "`lease/revoke`, `lease/timetolive` and `lease/leases` are also served below `kv/`.")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--conclave", default=str(ROOT / "build/release/conclave"))
    parser.add_argument("--check", action="store_true")
    options = parser.parse_args()
    pages = {"configuration.md": configuration(options.conclave), "metrics.md": metrics(options.conclave),
             "log-events.md": events(), "json.md": json_api(options.conclave), "etcd-flags.md": etcd_flags()}
    is_current = True
    for name, text in pages.items():
        path = ROOT / "docs/reference" / name
        if not options.check:
            path.write_text(text)
        elif path.read_text() != text:
            is_current = False
            print("\n".join(difflib.unified_diff(path.read_text().splitlines(), text.splitlines(), name, "what it should be", lineterm="")))
    if not is_current:
        print("reference: run tools/reference.py, and commit the result")
    return 0 if is_current else 1


if __name__ == "__main__":
    sys.exit(main())
