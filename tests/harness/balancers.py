"""Three servers behind HAProxy or nginx. The configurations are the manual's, apart from addresses and paths."""
import contextlib
import os
import shutil
import socket

from harness import HOST, ROOT, cluster
from harness.child import Child


def program(name):
    return shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin:{ROOT}/build/{name}/usr/sbin")


def configuration(name, servers, changes):
    text = (ROOT / "deploy/proxies" / name).read_text()
    for old, new in changes.items():
        assert old in text, f"{name} no longer has {old!r}"
        text = text.replace(old, new)
    (servers.directory / name).write_text(text)
    return servers.directory / name


@contextlib.contextmanager
def listening(command, port):
    def is_listening():
        with socket.socket() as probe:
            return probe.connect_ex((HOST, port)) == 0

    unpacked = ":".join(map(str, ROOT.glob("build/haproxy/usr/lib/*-linux-*")))
    with Child(command, env=os.environ | {"LD_LIBRARY_PATH": unpacked}) as balancer:
        balancer.wait_until("the balancer listens", is_listening)
        yield f"{HOST}:{port}"


@contextlib.contextmanager
def haproxy(options):
    servers = cluster.make(options, 3)
    port, *others = cluster.free_ports(4)
    ops_ports, usual = dict(zip(servers.servers, others, strict=True)), servers.command
    servers.command = lambda server: [*usual(server), "--ops-listen", f"{HOST}:{ops_ports[server]}"]
    changes = {f"10.0.0.{number}:2379": f"{server.endpoint} port {ops_ports[server]}" for number, server in enumerate(servers.servers, 1)}
    path = configuration("haproxy.cfg", servers, changes | {"bind :2379": f"bind {HOST}:{port}"})
    with servers, listening([program("haproxy"), "-db", "-n", "1000", "-f", path], port) as endpoint:
        yield servers, endpoint


def nginx_command(servers, port, changes):
    paths = "".join(f" {kind}_temp_path {servers.directory}/{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    own = {"listen 2379": f"listen {HOST}:{port}", "/etc/nginx/tls": str(servers.tls.directory), "http {": "http { access_log off;" + paths}
    path = configuration("nginx.conf", servers, changes | own)
    return [program("nginx"), "-e", "stderr", "-c", path, "-g", f"daemon off; master_process off; pid {servers.directory}/nginx.pid;"]


@contextlib.contextmanager
def nginx(options):
    servers = cluster.make(options, 3, tls=True)
    tls, usual, (port,) = servers.tls, servers.tls.server_arguments, cluster.free_ports(1)
    tls.issue("proxy", "--host", HOST)
    tls.issue("upstream", "--host", HOST, "--host", "conclave")

    def server_arguments(name):
        flags = usual(name)
        return ["--client-cert", tls.path("server-upstream.pem"), "--client-key", tls.path("server-upstream.key"),
                *flags[flags.index("--peer-cert"):]]

    tls.server_arguments = server_arguments
    changes = {f"10.0.0.{number}:2379": server.endpoint for number, server in enumerate(servers.servers, 1)}
    with servers, listening(nginx_command(servers, port, changes), port) as endpoint:
        yield servers, endpoint


ALL = {"haproxy": haproxy, "nginx": nginx}
