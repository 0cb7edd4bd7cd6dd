"""Declaring, describing, listing, pausing, running and deleting schedules."""
import datetime
import socket
import zoneinfo

from scenario import Scenario, wait_until


class Schedules(Scenario):
    def declare(self, driver, **settings):
        answer = driver.answer_to("create_schedule", **settings)
        return answer.get("is_new", (answer.get("kind"), answer.get("reason")))

    def test_declaring_a_schedule_again_changes_nothing(self):
        driver = self.driver()
        settings = {"expression": "30 4 29 2 *", "time_zone": "Asia/Kathmandu", "queue": "leap", "value": "zwölf", "late_max_ms": 90_000,
                    "allow_overlap": True}
        self.assertIs(self.declare(driver, **settings), True)
        described = driver.answer_to("describe_schedule")
        self.assertEqual({name: described[name] for name in settings}, settings)
        zone = zoneinfo.ZoneInfo("Asia/Kathmandu")
        self.assertEqual([f"{datetime.datetime.fromtimestamp(run, zone):%m-%d %H:%M}" for run in described["next"]], ["02-29 04:30"] * 3)

        self.ask("schedule/update", name=self.name, settings={"paused": True})
        revision = self.ask("/v3/kv/range", key="AA==")["header"]["revision"]
        self.assertIs(self.declare(driver, **settings), False)
        self.assertEqual(self.declare(driver, expression="@daily", queue="leap"), ("rejected", "SCHEDULE_DIFFERS"))
        self.assertEqual(self.ask("/v3/kv/range", key="AA==")["header"]["revision"], revision)

        self.assertIs(self.declare(driver, expression="@daily", queue="leap", replace=True), False)
        described = driver.answer_to("describe_schedule")
        self.assertEqual([described[name] for name in (*settings, "paused", "next")], ["@daily", "UTC", "leap", "", 0, False, True, []])
        self.assertEqual(driver.answer_to("delete_schedule")["event"], "schedule")
        for command in ("describe_schedule", "delete_schedule"):
            self.assertEqual(driver.answer_to(command)["reason"], "NO_SCHEDULE")

    def test_a_schedule_is_listed_paused_run_and_resumed(self):
        driver = self.driver()
        for command in ("pause_schedule", "resume_schedule", "run_schedule"):
            self.assertEqual(driver.answer_to(command)["reason"], "NO_SCHEDULE")
        self.assertEqual(driver.answer_to("list_schedules")["found"], [])
        self.assertIs(self.declare(driver, expression="0 0 L 2 *", queue="by-hand", start_within_ms=90_000), True)
        for name in (f"{self.name}/second", f"other-{self.name}"):
            self.ask("schedule/create", name=name, settings={"expression": "@yearly", "queue": "by-hand", "paused": True})
        driver.answer_to("pause_schedule")
        self.assertIs(driver.answer_to("describe_schedule")["paused"], True)
        self.assertRegex(driver.answer_to("run_schedule")["task"], f"^{self.name}:.*Z-manual-1$")
        self.assertEqual(driver.answer_to("run_schedule")["reason"], "IN_USE")
        self.assertEqual(driver.answer_to("list_schedules")["found"], [f"{self.name} 90000 WAITING", f"{self.name}/second 0 "])
        driver.answer_to("resume_schedule")
        self.assertIs(driver.answer_to("describe_schedule")["paused"], False)

    def test_the_history_has_the_host_of_a_worker(self):
        driver = self.driver()
        self.declare(driver, expression="0 0 29 2 *", queue="by-host", value="done")
        driver.answer_to("run_schedule")
        driver.do("work", name="by-host")
        task = driver.expect("ended")["name"]
        records = self.ask("timeline/query", name=task, holder=socket.gethostname())["records"]
        self.assertEqual(records[0]["description"].split()[0], socket.gethostname())

    def test_a_bad_schedule_is_rejected(self):
        driver = self.driver()
        for settings in ({"expression": "0 0 30 2 *"}, {"expression": "@daily", "time_zone": "Berlin"}):
            self.assertEqual(self.declare(driver, queue="q", **settings), ("rejected", "INVALID_REQUEST"))

    def test_a_run_waits_for_the_one_before_and_reaches_a_worker(self):
        driver = self.driver()
        self.declare(driver, expression="@every 1s", queue="ticks", value="done")
        wait_until("a run is skipped", lambda: "OVERLAP" in str(self.ask("schedule/describe", name=self.name).get("skipped")))
        described = driver.answer_to("describe_schedule")
        self.assertEqual((described["runs"], described["skipped"]["OVERLAP"] > 0), (1, True))
        self.ask("schedule/delete", name=self.name)
        driver.do("work", name="ticks")
        instant = datetime.datetime.fromtimestamp(described["last"], datetime.UTC)
        self.assertEqual(driver.expect("ended")["name"], f"ticks/{self.name}:{instant:%Y-%m-%dT%H:%M:%SZ}")
