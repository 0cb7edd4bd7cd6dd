"""Certificates and passwords as people save them, and as agents renew them."""
import pathlib
import time

from scenario import PASSWORD, IsolatedScenario, make_cluster, wait_until

from harness import cluster
from harness.calls import metrics
from harness.proxy import Proxy

FILES = {"cacert": "ca.pem", "cert": "client-tester.pem", "key": "client-tester.key"}


def texts_of(certificates):
    return {setting: pathlib.Path(certificates.path(name)).read_text() for setting, name in FILES.items()}


class Settings(IsolatedScenario):
    def own_cluster_with_tls(self):
        """Returns the certificates of another CA."""
        self.cluster = self.enterContext(make_cluster(1, tls=True))
        return cluster.Certificates(self.cluster.binary, self.cluster.directory / "other")

    def save(self, folder, texts):
        """Returns the path for each setting."""
        paths = {setting: self.cluster.directory / folder / setting for setting in texts}
        for setting, path in paths.items():
            path.parent.mkdir(exist_ok=True)
            path.touch(mode=0o600)
            path.write_bytes(texts[setting].encode())
        return paths

    def test_a_holder_uses_renewed_files_and_ignores_half_renewed_ones(self):
        renewed = self.own_cluster_with_tls()
        (server,) = self.cluster.servers
        old, new = texts_of(self.cluster.tls), texts_of(renewed)
        link = self.cluster.directory / "current"

        def swap_to(folder, texts):
            """This is how Kubernetes renews a Secret."""
            self.save(folder, texts)
            link.with_name("next").symlink_to(folder)
            link.with_name("next").replace(link)

        swap_to("first", old)
        proxy = self.enterContext(Proxy([server]))
        driver = self.driver(endpoints=proxy.endpoint, **{setting: link / setting for setting in FILES})
        driver.lock()
        driver.expect("granted")
        for folder, texts in ("mixed", old | {"key": new["key"]}), ("empty", dict.fromkeys(FILES, "")), ("absent", {}):
            swap_to(folder, texts)
            proxy.cut()
            driver.insist_on_put(name="key")
            # A grant shows that the session is back. Otherwise two cuts could hit both tries of its stream and cause a fall-back.
            driver.lock(name=folder)
            driver.expect("granted", name=folder)

        swap_to("second", new)
        renewed.issue_server(server.name)
        self.cluster.tls = renewed
        server.kill()
        server.start()
        self.cluster.wait_healthy()
        driver.insist_on_put(name="key")
        driver.unlock()
        self.assertEqual(driver.expect("ended", name=self.name)["reason"], "")

    def test_files_from_windows_and_a_list_with_spaces(self):
        self.own_cluster_with_tls()
        texts = texts_of(self.cluster.tls)
        joined = {"cacert": texts["cacert"], "cert": texts["key"] + texts["cert"]}
        files = self.save("windows", {setting: "\ufeff" + text.replace("\n", "\r\n") for setting, text in joined.items()})
        driver = self.driver(endpoints=f" {self.cluster.endpoints} https://{self.cluster.endpoints}/\n", **files)
        self.assertEqual(driver.answer_to("put")["event"], "stored")

    def test_a_key_of_another_certificate_is_named(self):
        other = self.own_cluster_with_tls()
        driver = self.driver(**self.save("mixed", texts_of(self.cluster.tls) | {"key": texts_of(other)["key"]}))
        self.drivers.remove(driver)
        self.assertNotEqual(driver.wait(), 0)
        self.assertIn("does not match", driver.output())

    def test_passwords_with_a_line_end_and_without_a_locale(self):
        self.own_cluster()
        self.enable_access_control()
        self.ask("/v3/auth/user/add", name="odd", password=f"{PASSWORD}\n")
        self.ask("/v3/auth/user/grant", user="odd", role="app")
        for user, line_end in ("app", "\n"), ("app", "\r\n"), ("odd", "\n"):
            driver = self.driver(password=PASSWORD + line_end, user=user, wrapper=["env", "LC_ALL=C"])
            self.assertEqual(driver.answer_to("put")["event"], "stored", (user, line_end, driver.lines[-5:]))

    def wrong_passwords(self):
        return metrics(self.cluster.servers[0])['conclave_auth_logins_total{outcome="wrong"}']

    def test_a_password_file_is_rotated_under_a_running_client(self):
        self.own_cluster()
        self.enable_access_control()
        link = self.cluster.directory / "password"

        def swap_to(folder, text):
            link.with_name("next").symlink_to(self.save(folder, {"password": text})["password"])
            link.with_name("next").replace(link)

        def check_that_it_works(step):
            self.put(f"queue/{step}", "done")
            self.put("watched", step)
            driver.expect("ended", name=f"queue/{step}")
            wait_until("the task is done", lambda: not self.tasks("queue"))
            wait_until("the watch goes on", lambda: step in [change["value"] for change in driver.events("change")])
            self.assertEqual(driver.answer_to("put", name="key")["event"], "stored")

        swap_to("first", f"\ufeff{PASSWORD}\r\n")
        driver = self.driver(ttl=60, user="app", password_file=link)
        self.start_everything(driver)
        driver.answer_to("watch_keys", name="watched")
        driver.do("watch", name="group")
        driver.expect("view")

        link.unlink()
        self.ask("auth/sign_out", name="app")
        check_that_it_works("missing")
        swap_to("second", "second password\n")
        self.ask("auth/sign_out", name="app")
        check_that_it_works("early")
        guesses = self.wrong_passwords()
        self.ask("/v3/auth/user/changepw", name="app", password="second password")
        check_that_it_works("before")
        self.assertEqual(self.wrong_passwords(), guesses)

        link.write_text("")
        self.ask("/v3/auth/user/changepw", name="app", password="third password")
        wait_until("it is refused", lambda: self.wrong_passwords() > guesses)
        driver.lock(name="meanwhile")
        time.sleep(4)  # A client that kept guessing would be refused again after one second and after three.
        self.assertEqual(self.wrong_passwords(), guesses + 1)
        link.write_text("third password")
        check_that_it_works("after")
        driver.expect("granted", name="meanwhile")
        self.assertEqual([hold for hold in driver.events("ended") if hold["reason"]] + driver.events("failed"), [])
        self.assertIn("m", self.members("group"))
        driver.unlock()

    def test_a_password_file_that_is_wrong_from_the_start(self):
        self.own_cluster()
        self.enable_access_control()
        wrong = self.save("wrong", {"password_file": "a typo"})
        self.assertEqual(self.driver(password=PASSWORD, **wrong).answer_to("put")["event"], "stored")
        self.assertEqual(self.driver(user="app", **wrong).answer_to("put")["reason"], "UNAUTHENTICATED")
        anonymous = self.driver(**wrong)
        anonymous.answer_to("put")
        anonymous.wait_for("no user is given")
        driver = self.driver(user="app", **self.save("lines", {"password_file": "app\nsecret\n"}))
        self.drivers.remove(driver)
        self.assertNotEqual(driver.wait(), 0)
        self.assertIn("on one line", driver.output())
