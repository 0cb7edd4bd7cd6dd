#!/usr/bin/python3
"""Tests a client library against three real servers under faults. README.md describes the driver.

runner.py --driver 'COMMAND' [--conclave BINARY] [unittest's arguments]
"""
import argparse
import itertools
import json
import pathlib
import shlex
import signal
import sys
import time
import unittest
import urllib.request

from proxy import Proxy

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests/client"))
import programs  # noqa: E402
import suite  # noqa: E402
from programs import cluster  # noqa: E402

# The TTL of sessions that a test lets expire, in seconds.
SHORT_TTL = 5


def wait_until(what, condition):
    return cluster.wait_until(what, condition, programs.LIMIT, 0.005)


def violations(holds):
    """Checks the holds of one lock. In the order of their tokens, each must begin after the belief in the previous one has ended."""
    ordered = sorted(holds, key=lambda hold: hold["token"])
    return [(earlier, later) for earlier, later in itertools.pairwise(ordered)
            if earlier["token"] == later["token"] or earlier["believed_until"] >= later["granted_at"]]


class Driver(programs.Program):
    def __init__(self, test, endpoints, ttl):
        super().__init__(test, *shlex.split(suite.OPTIONS.driver), endpoints, ttl * 1000)
        self._lock_name = test.name

    def lock(self, **options):
        self.say(json.dumps({"do": "lock", "name": self._lock_name, **options}))

    def unlock(self):
        self.say(json.dumps({"do": "unlock"}))

    def events(self, kind):
        # Other lines are the library's log.
        return [event for line in self.lines if line.startswith("{") and (event := json.loads(line))["event"] == kind]

    def expect(self, kind, count=1):
        try:
            return wait_until(f"{count} times {kind}", lambda: self.events(kind)[count - 1:])[0]
        except cluster.Timeout as error:
            raise AssertionError(f"{error}; the driver's last lines: {self.lines[-10:]}") from None


class Judge(unittest.TestCase):
    def test_it_finds_overlaps_and_tokens_that_do_not_grow(self):
        first = {"token": 5, "granted_at": 1, "believed_until": 3}
        self.assertFalse(violations([first, {"token": 6, "granted_at": 4, "believed_until": 5}]))
        for token, granted_at in ((6, 2), (5, 4), (4, 4)):
            self.assertTrue(violations([first, {"token": token, "granted_at": granted_at, "believed_until": 5}]))


class Faults(suite.Clustered, unittest.TestCase):
    NODES = 3

    def setUp(self):
        self.name = self.id().rpartition(".")[2]
        self.drivers = []

    def tearDown(self):
        for driver in self.drivers:
            self.finish(driver)
        holds = [hold for driver in self.drivers for hold in driver.events("ended")]
        self.assertEqual(len(holds), sum(len(driver.events("granted")) for driver in self.drivers))
        self.assertEqual(violations(holds), [])
        wait_until("no session is left", lambda: not self.ask("session/list"))

    def finish(self, driver):
        # This comes before the driver exits, because the end of its session would hide a forgotten claim.
        self.wait_for_claims(0)
        driver.process.stdin.close()
        self.assertEqual(driver.end(), 0, driver.lines[-10:])

    def driver(self, ttl=30, endpoints=None):
        self.drivers.append(Driver(self, endpoints or self.cluster.endpoints, ttl))
        return self.drivers[-1]

    def ask(self, path, **request):
        server = next(server for server in self.cluster.servers if server.running())
        with urllib.request.urlopen(f"http://{server.endpoint}/v1/{path}", json.dumps(request).encode(), programs.LIMIT) as response:
            return json.load(response)

    def claims(self):
        lock = self.ask("lock/describe", name=self.name)
        return ([lock["owner"]] if "owner" in lock else []) + lock.get("waiters", [])

    def wait_for_claims(self, count):
        wait_until(f"the lock has {count} claims", lambda: len(self.claims()) == count)

    def line_up(self, holder, waiter):
        holder.lock()
        holder.expect("granted")
        waiter.lock(times=1)
        self.wait_for_claims(2)
        return holder, waiter

    @staticmethod
    def pause(driver, seconds, meanwhile):
        driver.signal(signal.SIGSTOP)
        until = time.monotonic() + seconds
        meanwhile()
        wait_until("the pause is over", lambda: time.monotonic() > until)
        driver.signal(signal.SIGCONT)

    def test_a_holder_is_paused_for_two_ttls(self):
        holder, waiter = self.line_up(self.driver(ttl=SHORT_TTL), self.driver())
        self.pause(holder, 2 * SHORT_TTL, lambda: waiter.expect("granted"))
        self.assertIn(holder.expect("ended")["reason"], ("IN_JEOPARDY", "SESSION_EXPIRED"))
        holder.lock(times=1)
        self.assertEqual(holder.expect("ended", 2)["reason"], "")

    def test_a_waiter_is_granted_the_lock_while_it_is_paused(self):
        holder, waiter = self.line_up(self.driver(), self.driver(ttl=SHORT_TTL))

        def pass_the_lock_and_take_it_back():
            holder.unlock()
            holder.lock(times=1)
            holder.expect("ended", 2)

        self.pause(waiter, 2 * SHORT_TTL, pass_the_lock_and_take_it_back)
        # A waiter that had not yet read the answer to its claim may start over, with a higher token.
        wait_until("the wait ends", lambda: waiter.events("not_acquired") or waiter.events("ended"))

    def test_a_holder_is_cut_off(self):
        proxy = self.enterContext(Proxy(self.cluster.servers[:1]))
        holder, waiter = self.line_up(self.driver(ttl=SHORT_TTL, endpoints=proxy.endpoint), self.driver())
        proxy.silence()
        lost = holder.expect("ended")
        self.assertEqual(lost["reason"], "IN_JEOPARDY")
        self.assertGreaterEqual(waiter.expect("ended")["granted_at"] - lost["believed_until"], SHORT_TTL / 5)
        proxy.heal()
        holder.lock(times=1)
        self.assertEqual(holder.expect("ended", 2)["reason"], "")

    def test_holder_and_waiter_survive_the_death_of_each_server(self):
        holder, waiter = self.line_up(self.driver(), self.driver())
        place = int(self.claims()[1]["token"])
        for server in self.cluster.servers:
            server.kill()
            server.start()
            self.cluster.wait_healthy()
        holder.unlock()
        self.assertEqual(holder.expect("ended")["reason"], "")
        self.assertEqual(waiter.expect("ended")["token"], place)

    def test_the_leader_is_killed_during_a_thousand_grants(self):
        drivers = [self.driver() for _ in range(4)]
        for turn in range(2):
            leader = self.cluster.leader()
            for driver in drivers:
                driver.lock(times=125)
            drivers[0].expect("ended", 125 * turn + 10)
            leader.kill()
            for driver in drivers:
                driver.expect("ended", 125 * (turn + 1))
            leader.start()
            self.cluster.wait_healthy()
        self.assertEqual({hold["reason"] for driver in drivers for hold in driver.events("ended")}, {""})

    def test_the_connection_is_cut_at_every_step(self):
        rival = self.driver()
        for step in itertools.count(1):
            with Proxy(self.cluster.servers[:1], cut_at=step) as proxy:
                victim = self.driver(ttl=10, endpoints=proxy.endpoint)
                victim.lock(times=1)
                victim.expect("ended")
                rival.lock()
                rival.expect("granted", step)
                victim.lock(wait_ms=50)
                victim.expect("not_acquired")
                self.wait_for_claims(1)
                victim.lock(times=1)
                self.wait_for_claims(2)
                rival.unlock()
                victim.expect("ended", 2)
                self.assertEqual([hold["reason"] for hold in victim.events("ended")], ["", ""], f"step {step}")
                proxy.deliver_lost_request()
                self.finish(victim)
            if proxy.steps < step:
                break
        self.assertGreater(step, 20)

    def test_a_release_is_forced(self):
        holder, waiter = self.line_up(self.driver(), self.driver())
        self.ask("lock/force_release", name=self.name, token=holder.expect("granted")["token"], reason="a test")
        self.assertEqual(holder.expect("ended")["reason"], "WANTED")
        waiter.expect("ended")

    def test_a_release_is_forced_without_notice(self):
        # There is no waiter, because its grant would race with the news of the loss. Only the token protects against that.
        holder = self.driver()
        holder.lock()
        self.ask("lock/force_release", name=self.name, token=holder.expect("granted")["token"], reason="a test", now=True)
        self.assertEqual(holder.expect("ended")["reason"], "FORCED")

    def test_fifty_threads_want_one_name(self):
        drivers = [self.driver(), self.driver()]
        for driver in drivers * 50:
            driver.lock(times=5)
        for driver in drivers:
            driver.expect("ended", 250)

    def test_a_load_balancer_spreads_the_connections(self):
        proxy = self.enterContext(Proxy(self.cluster.servers))
        drivers = [self.driver(endpoints=proxy.endpoint) for _ in range(3)]
        for driver in drivers:
            driver.lock(times=50)
        for driver in drivers:
            driver.expect("ended", 50)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    cluster.add_arguments(parser)
    parser.add_argument("--driver", required=True, help="the command that starts the library's driver")
    suite.OPTIONS, rest = parser.parse_known_args()
    unittest.main(argv=[sys.argv[0], *rest], verbosity=2)


if __name__ == "__main__":
    main()
