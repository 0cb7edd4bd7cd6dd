"""What the tests of this folder share: one server that speaks TLS to everybody who trusts its CA, or plaintext."""
import ssl

from harness import cluster, suite
from harness.calls import fetch
from harness.wait import wait_until


class Served:
    """One server for all tests of a class. Beside unittest.TestCase among the bases of what is run."""

    TLS = False
    MORE = ()  # arguments of `conclave start`

    @classmethod
    def setUpClass(cls):
        options = suite.OPTIONS
        cls.cluster = cluster.Cluster("conclave", 1, options.conclave)
        cls.server = cls.cluster.servers[0]
        command = cls.cluster.command
        more = list(cls.MORE)
        try:
            if cls.TLS:
                # No --client-ca: clients show nothing.
                tls = cluster.Certificates(options.conclave, cls.cluster.directory / "tls")
                tls.issue_server("n1")
                cls.ca = tls.path("ca.pem")
                more += ["--client-cert", tls.path("server-n1.pem"), "--client-key", tls.path("server-n1.key")]
            cls.cluster.command = lambda server: [*command(server), *more]
            cls.server.start()
            cls.url = f"{'https' if cls.TLS else 'http'}://{cls.server.endpoint}"
            wait_until("it is healthy", cls.healthy)
        except BaseException:
            cls.cluster.close()
            raise

    @classmethod
    def healthy(cls):
        context = ssl.create_default_context(cafile=cls.ca) if cls.TLS else None
        return fetch(cls.url, "/health", context=context, limit=2).checked()

    @classmethod
    def tearDownClass(cls):
        cls.cluster.close()
