"""What the tests of access control share: a new cluster for each test, and the command line as root or as the user app."""
import conclave_cli

from harness import cluster, suite

PASSWORDS = {"root": "root-Zq81 Vb:73Lm0t", "app": "app-Xk47-Rd92Hs5w"}
DENIED = 77


class AccessCli(conclave_cli.Cli):
    @classmethod
    def setUpClass(cls):
        """Access control is a state of the whole cluster, so tests cannot share one."""

    @classmethod
    def tearDownClass(cls):
        pass

    def setUp(self):
        super().setUp()
        self.cluster = self.enterContext(cluster.make(suite.OPTIONS, self.NODES, tls=self.TLS))
        self.server = self.cluster.servers[0]
        for user, password in PASSWORDS.items():
            self.file(user).write_text(password + "\n")

    def cli(self, *arguments, **more):
        return super().cli(*self.cluster.client_arguments(), *arguments, **more)

    def login(self, user):
        return "--user", user, "--password-file", str(self.file(user))

    def root(self, *arguments, **more):
        return self.out(*self.login("root"), *arguments, **more)

    def app(self, *arguments, **more):
        return self.out(*self.login("app"), *arguments, **more)

    def enable(self):
        self.cli("role", "add", "web")
        self.cli("role", "grant", "web", "readwrite", "orders/")
        self.cli("user", "add", "app", "--new-password-file", "-", stdin=PASSWORDS["app"])
        self.cli("user", "grant", "app", "web")
        self.cli("auth", "init", "--new-password-file", self.file("root"))

    def restart(self):
        for server in self.cluster.servers:
            server.stop()
            server.start()
            self.cluster.wait_healthy()
