"""What the tests of certificates share: one server that is started again with other flags, and the CA of a mesh."""
import contextlib

from harness import HOST, cluster
from harness.advice import Advice
from harness.calls import fetch
from harness.codes import OK
from harness.exposed import admin_socket
from harness.shell import CONCLAVE, wait_until
from harness.workloads import WorkloadAuthority

WORKLOAD = "spiffe://corp.example/ns/payments/sa/checkout"
PASSWORD = "a long enough password"


def showing(files):
    """Returns the flags for a certificate, which are the same for etcdctl and conclave."""
    return "--cert", str(files["cert"]), "--key", str(files["key"])


class Mesh(Advice):
    def setUp(self):
        super().setUp()
        self.servers = self.enterContext(contextlib.closing(cluster.Cluster("conclave", 1, CONCLAVE, tls=True)))
        self.servers.environment = {name: value for name, value in self.environment.items() if name != "CONCLAVE_ENDPOINTS"}
        self.server, self.tls = self.servers.servers[0], self.servers.tls
        (self.ops_port,) = cluster.free_ports(1)
        self.tls.issue("upstream", "--host", HOST, "--host", "conclave")
        self.client_ca = "--client-ca", self.tls.path("ca.pem")
        self.mesh = WorkloadAuthority(self.directory / "mesh")
        self.workload_ca = "--workload-ca", str(self.mesh.bundle)
        self.environment |= {"CONCLAVE_ENDPOINTS": self.server.endpoint, "CONCLAVE_CACERT": self.tls.path("ca.pem")}
        (self.directory / "password").write_text(PASSWORD)

    def launch(self, *flags, host=HOST, has_tls=True):
        self.server.stop()
        tls = ["--client-cert", self.tls.path("server-upstream.pem"), "--client-key", self.tls.path("server-upstream.key")]
        self.servers.command = lambda server: [
            CONCLAVE, "start", "--data", str(server.data), "--client-listen", f"{host}:{server.client_port}", "--peer-listen", f"{HOST}:0",
            "--ops-listen", f"{HOST}:{self.ops_port}", *(tls if has_tls else []), *flags]
        self.server.start()

    def restart(self, *flags, **more):
        self.launch(*flags, **more)
        wait_until("it listens", self.server.listening)
        wait_until("it is ready", lambda: fetch(f"{HOST}:{self.ops_port}", "/readyz").status == 200)

    def stop_as_earlier_release(self):
        # Until a server has recorded that it has caught up, it counts as one that joins.
        wait_until("it has caught up", lambda: not (self.server.data / "never-caught-up").exists())
        self.server.stop()
        (self.server.data / "workloads-checked").unlink()

    @property
    def on_socket(self):
        return "--endpoints", admin_socket(self.server)

    def admin(self, *arguments):
        return self.conclave(*arguments, *self.on_socket)

    def enable_access_control(self, *workloads):
        """The user app and the workloads may use the keys below payments/."""
        self.admin("namespace", "create", "payments")
        self.admin("user", "add", "app", "--namespace", "payments", "--new-password-file", "password")
        for name in workloads:
            self.admin("user", "add", name, "--namespace", "payments", "--no-password")
        self.admin("auth", "init", "--new-password-file", "password")

    def client_certificate(self, name):
        self.tls.issue(name, "--client", "--force")
        return {"cert": self.tls.path(f"client-{name}.pem"), "key": self.tls.path(f"client-{name}.key")}

    def may_write(self, files):
        return self.run_command(CONCLAVE, "kv", "put", "payments/key", "value", *showing(files), code=None).returncode == OK

    def findings(self):
        return {each["name"]: each for each in self.json("doctor", *self.on_socket, code=None)["findings"]}
