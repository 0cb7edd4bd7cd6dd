"""Decides which server to try next, and warns once per outage. It runs on the IO thread.

It goes to one that the inquiry has found with a leader. Without such news, all given endpoints come first, then one learned address,
and then the given ones again. So dead learned addresses add little to an outage that ends by itself.
"""
import math
import random
from collections.abc import Callable, Sequence

from . import _reasons
from ._batches import Server
from ._connections import ConnectionPool
from ._errors import Rejected
from ._http import describe
from ._inquiry import Inquiry
from ._log import log
from ._members import Members
from ._operations import RETRY_DELAY
from ._options import Endpoint, Options
from ._runtime import now


class Outage:
    """What the failovers of one client share, since each watch and session has its own."""

    def __init__(self) -> None:
        self.failed: set[Endpoint] = set()  # the given endpoints that have not worked since they failed
        self.is_reported = False

    def shuffled(self, endpoints: Sequence[Endpoint]) -> list[Endpoint]:
        """Returns a random order, with those that are known to fail last."""
        return sorted(random.SystemRandom().sample(endpoints, len(endpoints)), key=self.failed.__contains__)


class Failover:
    def __init__(self, options: Options, members: Members, inquiry: Inquiry, outage: Outage,
                 server_at: Callable[[ConnectionPool], Server]) -> None:
        self._options = options
        self._members = members
        self._inquiry = inquiry
        self._server_at = server_at
        self._outage = outage
        self._order = outage.shuffled(options.endpoints)  # It begins with the given endpoint that was used last.
        self._learned_index = random.SystemRandom().randrange(1 << 16)
        self._failures = 0
        self._worked_at = -math.inf
        self._given_failures_in_a_row = 0
        self._causes: dict[Endpoint, str] = {}
        self._reasons: dict[Endpoint, str] = {}
        self.server = server_at(members.pool_for(self._order[0], has_short_connect_timeout=True))

    def close(self) -> None:
        self.server.pool.close()

    def start_afresh(self) -> None:
        """Gives up the connections although nothing has failed. A learned address stays, because a new connection checks it."""
        self._move_to(self.server.endpoint if self.server.pool.learned_from else self._next_given())

    def is_replaced_leader(self, since: float) -> bool:
        """Judges the current server, which has owed an answer since that time. This also finds out where to go if it fails."""
        return self._inquiry.is_replaced_leader(self.server.endpoint, since)

    async def find_server_for_busy_session(self) -> Endpoint | None:
        return await self._inquiry.find_server_for_busy_session(self.server.endpoint)

    def turn_to(self, given: Endpoint) -> None:
        """Goes to a server that is known to work. This counts as no failure."""
        self._rotate(self._order.index(given))
        self._move_to(given)

    def on_success(self) -> None:
        self._failures = self._given_failures_in_a_row = 0
        self._worked_at = now()
        self._causes.clear()
        self._reasons.clear()
        self._outage.failed.discard(self.server.endpoint)
        self._outage.is_reported = False

    def on_failure(self, server: Server, error: Exception) -> float:
        """Moves to the next server, and returns how long to wait before trying it."""
        given = len(self._options.endpoints)
        # Concurrent calls fail together, and only the first of them counts.
        if server is self.server:
            self._causes[server.endpoint] = error.message if isinstance(error, Rejected) else describe(error)
            self._reasons[server.endpoint] = error.reason if isinstance(error, Rejected) else "NO_SERVER"
            # In one fixed order, all clients of a server would go to the same one, and a rolling restart would gather them all.
            if self._failures == 0:
                self._order[1:] = self._outage.shuffled(self._order[1:])
            self._failures += 1
            if not server.pool.learned_from:
                self._outage.failed.add(server.endpoint)
            if self._failures == given + 2 and not self._outage.is_reported:
                self._outage.is_reported = True
                log.warning("Conclave: %s; still trying", self.trouble())
            self._given_failures_in_a_row = 0 if server.pool.learned_from else self._given_failures_in_a_row + 1
            self._move_to(self._successor_of(server.endpoint))
        return 0 if self._failures <= given else min(RETRY_DELAY, self._options.ttl / 10)

    def reason(self) -> str:
        """A server that refuses says more about the cluster than one that does not answer."""
        return next((reason for reason in self._reasons.values() if reason in _reasons.TRANSIENT), "NO_SERVER")

    def trouble(self) -> str:
        causes = self._causes or {self.server.endpoint: "no answer in time"}
        listed = [f"{endpoint}: {cause}" for endpoint, cause in causes.items()]
        # A server's refusal of the certificate may look like any broken connection.
        if self._options.tls and (certificate := self._options.tls.loaded.certificate) and certificate.has_expired():
            listed.append(certificate.complaint())
        return "no server is available: " + "; ".join(listed)

    def _successor_of(self, failed: Endpoint) -> Endpoint:
        given = self._options.endpoints
        if found := self._inquiry.successor_of(failed, self._worked_at):
            self._rotate(self._order.index(found) if found in given else 0)
            return found
        learned = self._members.learned() if self._given_failures_in_a_row >= len(given) else []
        self._learned_index += bool(learned)
        return learned[self._learned_index % len(learned)] if learned else self._next_given()

    def _next_given(self) -> Endpoint:
        self._rotate(1)
        return self._order[0]

    def _rotate(self, index: int) -> None:
        self._order = self._order[index:] + self._order[:index]

    def _move_to(self, endpoint: Endpoint) -> None:
        self.close()
        is_first_round = self._failures <= len(self._options.endpoints)
        self.server = self._server_at(self._members.pool_for(endpoint, has_short_connect_timeout=is_first_round))
