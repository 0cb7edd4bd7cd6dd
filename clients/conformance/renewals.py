"""Client certificates that end under a running client. A server ends each connection with the certificate that has opened it."""
import pathlib
import threading
import time

from scenario import Driver, IsolatedScenario, make_cluster, wait_until

from harness.proxy import Proxy
from harness.renewal import Authority, MountedCertificates

HOUR = 3600
# The locks must outlast an outage of several seconds, also on a busy machine.
TTL = 120


def sleep_until(moment: float) -> None:
    time.sleep(max(0, moment - time.time()))


class Renewals(IsolatedScenario):
    def setUp(self) -> None:
        super().setUp()
        self.cluster = make_cluster(1)
        self.tls = self.cluster.tls = MountedCertificates(self.cluster.directory / "tls", life=HOUR)
        self.tls.renew("n1")
        self.enterContext(self.cluster)
        self.wait_for_features()
        self.files = dict(zip(("cert", "key", "cacert"), self.tls.files("pod"), strict=True))

    def lasting(self, issuer: Authority | None = None) -> dict[str, str]:
        now = int(time.time())
        return (issuer or self.tls.issuer).issue("pod", now, now + HOUR)

    def mount(self, issued: dict[str, str]) -> None:
        self.tls.mount("pod", issued)
        pathlib.Path(self.files["key"]).chmod(0o644)  # as Istio writes it

    def mount_ending(self, overdue_in: int, last_tenth: int) -> int:
        """The certificate is dated back, so that the last tenth of its lifetime is long enough for a test. Returns its end."""
        end = int(time.time()) + overdue_in + last_tenth
        self.mount(self.tls.issuer.issue("pod", end - 10 * last_tenth, end))
        return end

    def complaint(self, verb: str, end: int) -> str:
        moment = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(end))
        return f"the client certificate {self.files['cert']} {verb} at {moment} and has not been renewed"

    def logged(self, driver: Driver, text: str) -> list[str]:
        return [line for line in driver.lines if text in line and not line.startswith("{")]

    def start_work(self, driver: Driver) -> None:
        self.start_everything(driver)
        driver.do("watch_keys", name="watched")
        driver.expect("watching")
        self.put("queue/held", "hold")
        driver.expect("granted", name="queue/held")

    def check_that_nothing_was_lost(self, driver: Driver, written: list[str]) -> None:
        self.put("watched", "last")
        driver.expect("change", count=len(written) + 1)
        self.assertEqual([change["value"] for change in driver.events("change")], [*written, "last"])
        self.assertIn("m", self.members("group"))
        self.assertEqual(driver.events("ended"), [])
        driver.unlock()
        self.put("queue/later", "done")
        wait_until("both tasks are done", lambda: not self.tasks("queue"))
        self.assertEqual(len(driver.events("granted", name="queue/held")), 1)
        self.assertEqual([hold for hold in driver.events("ended") if hold["reason"]], [])

    def test_a_certificate_that_is_renewed_in_time_ends_unnoticed(self) -> None:
        # A driver can take longer to start than the short certificate lasts. So it starts with one that opens no connection.
        self.mount(self.lasting(Authority(self.cluster.directory / "foreign")))
        driver = self.driver(ttl=TTL, **self.files)
        driver.do("heal")
        driver.expect("healed")
        renewed, last_tenth = self.lasting(), 3
        end = self.mount_ending(overdue_in=4, last_tenth=last_tenth)
        renewed_at = []

        def renew() -> None:
            self.mount(renewed)
            renewed_at.append(time.time())

        agent = threading.Timer(end - last_tenth - 1 - time.time(), renew)
        agent.start()
        self.addCleanup(agent.join)
        self.start_work(driver)
        agent.join()

        # Writes follow each other closely, so that one would meet its connection just as the server closes it.
        sleep_until(end - 0.5)
        written = []
        while time.time() < end + 1 or not written:
            for _ in range(10):
                written.append(str(len(written)))
                driver.do("put", name=f"key/{written[-1]}")
                self.put("watched", written[-1])
            wait_until("all puts have ended", lambda: len(driver.events("stored") + driver.events("failed")) == len(written))
        self.assertEqual(driver.events("failed"), [])
        self.check_that_nothing_was_lost(driver, written)
        # On a busy machine, this test's own renewal can be overdue.
        if renewed_at[0] < end - last_tenth:
            self.assertEqual(self.logged(driver, "has not been renewed"), [])

    def test_an_overdue_renewal_is_announced_and_named_and_can_be_made_up_for(self) -> None:
        self.mount(self.lasting())
        proxy = self.enterContext(Proxy(self.cluster.servers))
        driver = self.driver(ttl=TTL, timeout=4, endpoints=proxy.endpoint, **self.files)
        driver.insist_on_put(name="key")  # A process that is still starting may need longer than the timeout.
        self.start_work(driver)

        # A busy machine may let the first certificate end before the driver has had its turn.
        for last_tenth in 3, 30:
            end = self.mount_ending(overdue_in=2, last_tenth=last_tenth)
            warning, cause = self.complaint("expires", end), self.complaint("expired", end)
            proxy.cut()
            wait_until("it warns", lambda texts=(warning, cause): any(self.logged(driver, text) for text in texts))
            if self.logged(driver, warning):
                break
        self.assertGreaterEqual(time.time(), end - last_tenth)

        # After this answer, a library sends its next write without trying the server first.
        sleep_until(end - 0.3)
        driver.answer_to("put", name="early")
        sleep_until(end)
        # A library that was slow to read its files may still have a connection with the lasting certificate.
        proxy.cut()
        wait_until("its log names the cause", lambda: self.logged(driver, cause))
        self.put("watched", "meanwhile")
        refusal = driver.answer_to("put", name="refused")
        self.assertEqual((refusal.get("kind"), refusal.get("reason")), ("not_applied", "NO_SERVER"), refusal)
        self.assertIn(cause, refusal["message"])
        self.assertEqual(len(self.logged(driver, warning)), 1)

        self.mount(self.lasting())
        driver.insist_on_put(name="key")
        self.check_that_nothing_was_lost(driver, ["meanwhile"])
