"""Finds a server that has a leader while another one keeps the client waiting. It runs on the IO thread.

A server that is frozen or cut off closes no connection, and waiting for two of them in turn would use up a TTL. So the others are
asked meanwhile, one at a time and in random order, and no question waits for an earlier one. docs/internals/libraries.md has the rule.
"""
import asyncio
import math
import random
from collections.abc import Callable
from dataclasses import dataclass

from . import _limits
from ._choice import ClusterChoice
from ._connections import Dialer
from ._http import NoAnswer
from ._options import Endpoint
from ._runtime import now, spawn
from ._wire import Message


@dataclass
class _Report:
    """The state of one endpoint. Its times say when the client sent a question, and not when the answer came."""

    question: asyncio.Task[None] | None = None  # while it is open
    asked_at: float = -math.inf
    silent_since: float = math.inf
    had_leader_at: float = -math.inf  # only if the last answer said so, and the endpoint has not failed since
    replaced_leader_id: object = None


class Inquiry:
    def __init__(self, dialer: Dialer, choice: ClusterChoice, learned: Callable[[], list[Endpoint]]) -> None:
        self._dialer = dialer
        self._given = dialer.options.endpoints
        self._choice = choice
        self._learned = learned
        self._reports: dict[Endpoint, _Report] = {}
        self._unasked: list[Endpoint] = []  # in this round, the next one last
        self._asked_at = -math.inf
        self._patience: float = _limits.SUSPECT_AFTER

    def close(self) -> None:
        for report in self._reports.values():
            if report.question:
                report.question.cancel()

    def on_round_trip(self, seconds: float) -> None:
        """An answer that is as slow as the last one is no reason to ask anybody."""
        self._patience = min(max(2 * seconds, _limits.SUSPECT_AFTER), _limits.SUSPECT_AFTER_MAX)

    def is_replaced_leader(self, endpoint: Endpoint, since: float) -> bool:
        """Returns whether another server has reported that this one was replaced. It asks one if it is time for that."""
        if now() < since + self._patience or len(set(self._given)) == 1:
            return False
        self._ask_another(endpoint, since)
        voter_id = self._choice.voter_ids.get(endpoint)
        return bool(voter_id) and any(report.had_leader_at > since and report.replaced_leader_id == voter_id
                                      for report in self._reports.values())

    def successor_of(self, failed: Endpoint, worked_at: float) -> Endpoint | None:
        """Returns the endpoint that has had a leader last, if any. The failed one is not offered again before it has answered anew.

        An answer from before the last success is of no use, and would shun a server that has restarted since.
        """
        self._forget_old_reports()
        if failed in self._reports:
            self._reports[failed].had_leader_at = -math.inf
        best = self._best_other_than(failed)
        return best if best and self._reports[best].had_leader_at >= worked_at else None

    async def find_server_for_busy_session(self, current: Endpoint) -> Endpoint | None:
        """Asks all other given endpoints at once. The answers leave no report, because nothing has gone wrong."""
        questions = [spawn(self._if_takes_busy_sessions(other)) for other in set(self._given) - {current}]
        try:
            for question in asyncio.as_completed(questions):
                if found := await question:
                    return found
            return None
        finally:
            for unanswered in questions:
                unanswered.cancel()

    async def _if_takes_busy_sessions(self, endpoint: Endpoint) -> Endpoint | None:
        try:
            answer = await self._choice.identify(endpoint, self._dialer.options.attempt_timeout)
        except NoAnswer:
            return None
        return endpoint if answer.get("takes_busy_sessions") and self._choice.is_led(answer) else None

    def _best_other_than(self, endpoint: Endpoint) -> Endpoint | None:
        learned_count_from = self._other_given_silent_since(endpoint) + _limits.GIVEN_HEAD_START
        times = {other: report.had_leader_at for other, report in self._reports.items() if other != endpoint and (
            report.had_leader_at > -math.inf if other in self._given else
            report.had_leader_at >= learned_count_from and other in self._learned())}
        return max(times, key=times.__getitem__, default=None)

    def _other_given_silent_since(self, suspect: Endpoint) -> float:
        """Learned addresses are a last resort. A given endpoint that only lacks a leader may be a load balancer during an election."""
        return max((self._reports.get(given, _Report()).silent_since for given in self._given if given != suspect), default=math.inf)

    def _forget_old_reports(self) -> None:
        oldest = now() - _limits.INQUIRY_MEMORY
        self._reports = {endpoint: report for endpoint, report in self._reports.items() if report.question or report.asked_at > oldest}

    def _ask_another(self, suspect: Endpoint, since: float) -> None:
        # The questions become rarer, so that they add little to a cluster that is merely overloaded.
        if now() < self._asked_at + max(_limits.INQUIRY_INTERVAL_MIN, (self._asked_at - since) / 4):
            return
        self._asked_at = now()
        self._forget_old_reports()
        allowed = [*self._given, *(self._learned() if self._other_given_silent_since(suspect) < math.inf else ())]
        free = [each for each in allowed if each != suspect and not self._reports.get(each, _Report()).question]
        self._unasked = [each for each in self._unasked if each in free] or random.SystemRandom().sample(free, len(free))
        if self._unasked:
            self._ask(self._unasked.pop())

    def _ask(self, endpoint: Endpoint) -> None:
        report = self._reports.setdefault(endpoint, _Report())
        report.asked_at = now()
        report.silent_since = min(report.silent_since, report.asked_at)
        report.question = spawn(self._await_answer(endpoint, report))

    async def _await_answer(self, endpoint: Endpoint, report: _Report) -> None:
        try:
            answer = await self._choice.identify(endpoint, self._dialer.options.attempt_timeout)
        except NoAnswer:
            report.had_leader_at = -math.inf
        else:
            self._note(endpoint, report, answer)
        finally:
            report.question = None

    def _note(self, endpoint: Endpoint, report: _Report, answer: Message) -> None:
        has_leader = self._choice.is_led(answer)
        report.silent_since = math.inf
        report.had_leader_at = report.asked_at if has_leader else -math.inf
        report.replaced_leader_id = answer.get("replaced_leader_id")
        if has_leader and endpoint in self._given and answer.get("voter_id"):
            self._choice.voter_ids[endpoint] = answer["voter_id"]
