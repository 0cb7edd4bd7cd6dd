"""TLS, against a server that asks for a client certificate."""
import subprocess

from scenario import LIMIT, Scenario, wait_until

from harness import cluster
from harness.proxy import Recorder

# Each command writes a key in a form that the command line accepts, and its first line shows the form.
KEYS = {
    "ec": (("ecparam", "-genkey", "-name", "prime256v1", "-noout"), "EC PRIVATE KEY"),
    "ec-with-parameters": (("ecparam", "-genkey", "-name", "secp384r1"), "EC PARAMETERS"),
    "traditional-rsa": (("genrsa", "-traditional"), "RSA PRIVATE KEY"),
    "pkcs8-rsa": (("genpkey", "-algorithm", "RSA"), "PRIVATE KEY"),
}


def openssl(*arguments):
    return subprocess.run(["openssl", *arguments], check=True, timeout=LIMIT, capture_output=True, text=True).stdout


class Tls(Scenario):
    TLS = True

    def setUp(self):
        super().setUp()
        self.wait_for_features()
        path = self.cluster.tls.path
        self.files = {"cacert": path("ca.pem"), "cert": path("client-tester.pem"), "key": path("client-tester.key")}

    def issue(self, name, command, label):
        tls = self.cluster.tls
        key, cert = tls.directory / f"{name}.key", tls.directory / f"{name}.pem"
        key.touch(mode=0o600)
        key.write_text(openssl(*command))
        self.assertTrue(key.read_text().startswith(f"-----BEGIN {label}-----"))
        cert.write_text(openssl("req", "-x509", "-key", key, "-subj", f"/CN={name}", "-days", "1", "-CA", tls.path("ca.pem"),
                                "-CAkey", tls.path("ca.key"), "-addext", "basicConstraints=CA:FALSE",
                                "-addext", "extendedKeyUsage=clientAuth"))
        return {"cert": cert, "key": key}

    def test_everything_is_kept_through_a_restart(self):
        driver = self.driver(**self.files)
        self.start_everything(driver)
        self.restart_leader()
        self.assertEqual(driver.answer_to("enqueue", name="queue", task="t", value="hold").get("result"), "ENQUEUED")
        driver.expect("granted", name="queue/t")
        self.assertEqual(driver.events("ended"), [])
        driver.unlock()
        wait_until("the task is done", lambda: not self.tasks("queue"))

    def test_each_form_of_key(self):
        for name, form in KEYS.items():
            with self.subTest(name):
                driver = self.driver(**self.files | self.issue(name, *form))
                driver.lock(times=1)
                wait_until("it takes the lock or exits", lambda driver=driver: driver.events("ended") or driver.process.poll())
                self.assertEqual([hold["reason"] for hold in driver.events("ended")], [""], driver.lines[-10:])

    def test_no_password_is_sent_if_the_ca_was_forgotten(self):
        for count in 1, 2:
            with self.subTest(endpoints=count):
                taps = [self.enterContext(Recorder(self.cluster.servers)) for _ in range(count)]
                driver = self.driver(endpoints=",".join(tap.endpoint for tap in taps), timeout=1, password="SECRET-password")
                self.assertEqual(driver.answer_to("put")["event"], "failed")
                self.assertIn(driver.answer_to("lock", wait_ms=0, times=1)["event"], ("failed", "not_acquired"))
                self.assertTrue(any(tap.requests for tap in taps))
                self.assertEqual([bytes(tap.requests) for tap in taps if b"SECRET" in tap.requests], [])

    def test_nothing_is_written_without_trust_on_both_sides(self):
        foreign = cluster.Certificates(self.cluster.binary, self.cluster.directory / "foreign")
        mistakes = {"no certificate": {"cacert": self.files["cacert"]},
                    "a foreign certificate": self.files | {"cert": foreign.path("client-tester.pem"),
                                                           "key": foreign.path("client-tester.key")},
                    "a foreign CA": self.files | {"cacert": foreign.path("ca.pem")}}
        drivers = {mistake: self.driver(timeout=1, **files) for mistake, files in mistakes.items()}
        for driver in drivers.values():
            driver.do("put")
        for mistake, driver in drivers.items():
            with self.subTest(mistake):
                refusal = driver.expect("failed")
                self.assertEqual((refusal["kind"], refusal["reason"]), ("not_applied", "NO_SERVER"))
        self.assertFalse(self.exists(self.name))
