"""A Kubernetes control plane on loopback: the API server, the controller manager and the scheduler, without any kubelet."""
import json
import pathlib
import ssl
import subprocess
import urllib.error
import urllib.request
from http.client import HTTPResponse
from typing import Any

from harness import HOST, cluster
from harness.child import popen
from harness.wait import wait_until

PROGRAMS = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
TOKEN = "token-of-the-test"
LIMIT = 120.0


class ControlPlane:
    """Keeps its keys and its port across restarts, as a real one does."""

    def __init__(self, directory: pathlib.Path, conclave: str) -> None:
        self.directory = directory
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        (self.port,) = cluster.free_ports(1)
        self.url = f"https://{HOST}:{self.port}"
        self.tls = cluster.Certificates(conclave, directory / "tls")
        self.tls.issue("api", "--host", HOST)
        context = ssl.create_default_context(cafile=self.tls.path("ca.pem"))
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
        (directory / "tokens.csv").write_text(f"{TOKEN},admin,admin,system:masters\n")
        (directory / "kubeconfig").write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": self.url, "certificate-authority": self.tls.path("ca.pem")}}],
            "users": [{"name": "admin", "user": {"token": TOKEN}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}]}))

    def start(self, store: cluster.Cluster, controllers: str = "deployment,replicaset,serviceaccount,garbagecollector",
              elect: bool = True) -> None:
        """Without `elect`, the controller manager and the scheduler hold no lease, and so do not exit when a busy machine stalls them."""
        scheme = "https" if store.tls else "http"
        storage = ["--etcd-servers=" + ",".join(f"{scheme}://{server.endpoint}" for server in store.servers)]
        if store.tls:
            storage += [f"--etcd-cafile={store.tls.path('ca.pem')}", f"--etcd-certfile={store.tls.path('client-tester.pem')}",
                        f"--etcd-keyfile={store.tls.path('client-tester.key')}"]
        certificate, key = self.tls.path("server-api.pem"), self.tls.path("server-api.key")
        self.spawn("kube-apiserver", *storage, f"--bind-address={HOST}", f"--secure-port={self.port}",
                   # The service `kubernetes` may not have a loopback address as its endpoint.
                   f"--advertise-address={HOST}", "--endpoint-reconciler-type=none",
                   f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}",
                   "--token-auth-file=tokens.csv", "--authorization-mode=RBAC", "--service-cluster-ip-range=10.96.0.0/24",
                   f"--service-account-issuer={self.url}", f"--service-account-key-file={certificate}",
                   f"--service-account-signing-key-file={key}")
        wait_until("the API server is ready", self.is_ready, LIMIT, pause=0.5)
        common = "--kubeconfig=kubeconfig", "--secure-port=0", f"--leader-elect={elect}"
        self.spawn("kube-controller-manager", *common, f"--controllers={controllers}")
        self.spawn("kube-scheduler", *common)

    def spawn(self, program: str, *arguments: str) -> None:
        # Without the caller's environment, no proxy and no surrounding Kubernetes cluster is used.
        with (self.directory / f"{program}.log").open("ab") as log:
            self.processes[program] = popen([cluster.program(program), *arguments], cwd=self.directory, env={},
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def stop(self) -> None:
        # An orderly end of the API server can take a minute, and it has no state to save.
        for process in self.processes.values():
            process.kill()
            process.wait(timeout=LIMIT)
        self.processes.clear()

    def check_running(self) -> None:
        for program, process in self.processes.items():
            assert process.poll() is None, f"{program} has ended: {(self.directory / f'{program}.log').read_text()[-2000:]}"

    def is_ready(self) -> bool:
        self.check_running()
        with self.open("GET", "/readyz") as response:
            return response.read() == b"ok"

    def open(self, method: str, path: str, body: object = None) -> HTTPResponse:
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        request = urllib.request.Request(self.url + path, None if body is None else json.dumps(body).encode(), method=method,
                                         headers={"Authorization": f"Bearer {TOKEN}", "Content-Type": content_type})
        try:
            return self.opener.open(request, timeout=LIMIT)
        except urllib.error.HTTPError as error:
            error.close()
            raise

    def call(self, method: str, path: str, body: object = None) -> Any:
        with self.open(method, path, body) as response:
            return json.load(response)
