"""Runs the conformance vectors (clients/conformance/README.md) on the session core."""
import itertools
import json
import math
import os
import pathlib

import pytest
from support import ROOT

from conclave._assignments import AssignmentId, Assignments
from conclave._operation import Ended, Stage
from conclave._operations import ClaimLost, ItemsUpdated
from conclave._session_core import SessionCore

DIRECTORY = pathlib.Path(os.environ.get("CONCLAVE_VECTORS", ROOT / "clients/conformance"))
PATHS = sorted([*DIRECTORY.glob("*.json"), *DIRECTORY.glob("http/*.json"), *DIRECTORY.glob("merging/*.json")])
VECTORS = [vector for path in PATHS for vector in json.loads(path.read_text())]
INPUTS = {"at", "call", "as", "of", "name", "member", "try", "wait_ms", "times", "answer", "error", "receive", "link", "item", "token",
          "capacity"}
assert len(VECTORS) >= 40


class Player:
    def __init__(self, ttl):
        self.now = self.steps = 0
        self.core = SessionCore(ttl, itertools.count(1).__next__)
        self.core.attach(self.now)
        self.calls = {}
        self.renewals = []
        self.assignments = Assignments()
        self.running = set()
        self.returning = {}

    def play(self, step):
        self.steps += 1
        if "at" in step:
            # Without the nanoseconds, rounding could put a timer just after the step that it is due in.
            self.now = step["at"] / 1000 + self.steps * 1e-9
        # Like the real owner, this ticks only when the core has asked for it.
        if self.core.next_deadline() <= self.now:
            self.core.tick(self.now)
        if "call" in step:
            for suffix in ["", *map(str, range(1, step.get("times", 1)))]:
                self.call(step, suffix)
        if "answer" in step:
            self.answer(step["answer"], step.get("error"))
        if "receive" in step:
            self.receive(step["receive"])
        if "link" in step:
            self.core.attach({"up": self.now, "down": math.inf}[step["link"]])
            self.renewals.clear()

    def call(self, step, suffix):
        operations, kind = self.core.operations, step["call"]
        if kind == "close":
            self.core.close()
        elif kind == "cancel":
            operations.cancel(self.now, self.calls[step["of"]])
        elif kind == "release":
            self.calls[step["as"]] = operations.release(self.calls[step["of"]])
        elif kind == "serve":
            self.calls[step["as"]] = operations.claim(kind, {"pool": step["name"]}, (step["name"] + ".workers", step["member"]))
        elif kind == "enqueue_unnamed":
            self.calls[step["as"] + suffix] = operations.submit_mergeable({"queue": step["name"], "task": ""})
        elif kind in ("consume", "enqueue"):
            self.calls[step["as"]] = operations.submit(kind, {"capacity": step["capacity"]} if "capacity" in step else {})
        elif kind in ("give_back", "done", "failed"):
            returned = AssignmentId(step["name"], step["item"] + suffix, step["token"])
            operation = self.calls[step["as"] + suffix] = operations.submit(kind, {"queue": returned.source, "task": returned.name})
            self.returning[operation] = returned
            self.running.discard(returned)
        else:
            name, deadline = (step["name"] + suffix, step.get("member", "")), self.now + step.get("wait_ms", math.inf) / 1000
            self.calls[step["as"] + suffix] = operations.claim(kind, {"try": step.get("try")}, name, deadline)

    def answer(self, request, error):
        if request == "open":
            self.core.on_opened(self.now)
        elif request == "close":
            self.core.on_closed()
        elif error:
            self.renewals.pop(0)
            self.core.on_renewal_refused(self.now, error, "")
        else:
            self.core.on_renewed(self.now, self.renewals.pop(0))

    def receive(self, response):
        if "error" in response:
            self.core.on_error(self.now, response.get("sequence", 0), response["error"]["reason"], "")
        elif "sequence" in response:
            (kind,) = response.keys() - {"sequence"}
            self.core.operations.on_answer(response["sequence"], response[kind])
        else:
            self.core.on_event(self.now, response)

    def describe(self, event):
        label = next(label for label, operation in self.calls.items() if operation is event.operation)
        if isinstance(event, Ended):
            return f"{label} {event.outcome} {event.reason}".strip()
        return f"{label} revoked {event.reason}" if isinstance(event, ClaimLost) else f"{label} wanted"

    def follow_items(self):
        """Does what a worker does with the core's events, and returns what its functions hear."""
        heard = []
        for event in self.core.events:
            if isinstance(event, Ended) and event.outcome == "done" and event.operation in self.returning:
                self.assignments.on_returned(self.returning[event.operation], int(event.answer["revision"]))
            elif isinstance(event, ItemsUpdated):
                changes = self.assignments.apply(event)
                self.running.update(changes.assigned)
                heard += [(each, what) for what in ("assigned", "wanted", "lost") for each in self.running & set(getattr(changes, what))]
                self.running.difference_update(changes.lost)
        if self.core.has_ended:
            heard += [(each, "lost") for each in self.running]
            self.running.clear()
        return sorted(f"{each.source}/{each.name} {each.token} {what}" for each, what in heard)

    def observe(self):
        core = self.core
        sent = [f"{each.kind} {each.sequence or each.body.get('incarnation', '')}".strip() for each in core.take_requests(self.now)]
        self.renewals += [self.now] * sent.count("keep_alive")
        told = sorted(self.describe(event) for event in core.events if not isinstance(event, ItemsUpdated))
        items = self.follow_items()
        owns = sorted(f"{each.source}/{each.name} {each.token}" for each in self.running if core.state == "safe")
        core.events.clear()
        holds = [f"{label} {each.token}" for label, each in sorted(self.calls.items()) if each.stage is Stage.HELD and core.state == "safe"]
        return {"sends": sent, "sends_count": len(sent), "told": told, "state": core.state, "safe_until": round(core.safe_until * 1000, 0),
                "holds": holds, "items": items, "owns": owns, "session_ids": core.id, "needs_server": core.needs_server}


@pytest.mark.parametrize("vector", VECTORS, ids=lambda vector: vector["name"])
def test_vector(vector):
    player = Player(vector["ttl_ms"] / 1000)
    for step in vector["steps"]:
        player.play(step)
        expected = {"told": [], "items": []} | {name: value for name, value in step.items() if name not in INPUTS}
        observed = player.observe()
        assert {name: observed[name] for name in expected} == expected, step


def test_a_try_waits_for_an_unanswered_cancel_and_then_asks_the_server():
    operations = SessionCore(10, itertools.count(1).__next__).operations
    abandoned = operations.claim("acquire", {}, ("lock", ""))
    operations.take_requests(0)
    operations.cancel(0, abandoned)
    assert operations.claim("acquire", {"try": True}, ("lock", "")).stage is Stage.BLOCKED
    operations.on_answer(operations.take_requests(0)[0].sequence, {})
    assert [request.kind for request in operations.take_requests(0)] == ["acquire"]
