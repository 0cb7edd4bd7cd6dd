"""Keeps a watch, or the pages of a listing, within one history. It runs on the IO thread.

A cluster that was restored or built anew uses the same revisions for other changes, and may even have the same id.
"""
import asyncio
from dataclasses import dataclass

from ._connections import ConnectionPool, cluster_in
from ._errors import Rejected
from ._http import NoAnswer, NotSent
from ._options import ClusterName, Endpoint
from ._runtime import spawn


@dataclass
class ClusterPin:
    cluster: ClusterName | None = None  # This stays None if the servers cannot be asked for it.
    has_begun: bool = False  # A server has answered, so the cluster is fixed.


class PinCheck:
    def __init__(self, timeout: float) -> None:
        self._timeout = timeout
        self._identified: ClusterName | None = None
        self._questions: dict[Endpoint, asyncio.Task[ClusterName | NoAnswer | None]] = {}

    async def header_for(self, pin: ClusterPin, pool: ConnectionPool, usual: str) -> str:
        """Returns the cluster's name for a call that would otherwise send `usual`. Raises Rejected or NotSent."""
        found = await self._find(pool, ClusterName.parse(usual))
        if not pin.has_begun or not pin.cluster:
            pin.cluster = found
        elif found and not found.matches(pin.cluster):
            raise Rejected("PLACE_UNKNOWN", f"the cluster was restored or built anew: it was {pin.cluster}, and is now {found}")
        return str(pin.cluster or "")

    def on_wrong_cluster(self) -> None:
        self._identified = None

    async def _find(self, pool: ConnectionPool, chosen: ClusterName | None) -> ClusterName | None:
        if chosen and chosen.generation:
            return chosen
        found: ClusterName | NoAnswer | None = self._identified
        if not found:
            # Concurrent calls share one question, which continues even if they give up.
            if pool.endpoint not in self._questions:
                self._questions[pool.endpoint] = spawn(self._ask(pool))
            found = await asyncio.shield(self._questions[pool.endpoint])
        if isinstance(found, NoAnswer):
            raise NotSent(str(found))
        return found if found and (not chosen or chosen.matches(found)) else chosen

    async def _ask(self, pool: ConnectionPool) -> ClusterName | NoAnswer | None:
        try:
            answer = await pool.identify(self._timeout)
        except NoAnswer as error:
            return error
        finally:
            del self._questions[pool.endpoint]
        if answer.get("has_leader"):
            self._identified = cluster_in(answer)
        return cluster_in(answer)
