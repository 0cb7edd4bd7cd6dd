"""Makes a client talk to one cluster, although its endpoints may belong to several. It runs on the IO thread.

Before the first call, all endpoints are asked which cluster they belong to. The client chooses the one live cluster, and
refuses to choose between two. Every call then names that cluster, so a server of another one refuses it. Such a refusal
starts a new discovery, and the client moves on only if its cluster is no longer live, as after a restore.
"""
import asyncio
import contextlib
import functools
import math
from dataclasses import dataclass, field

from . import _limits
from ._connections import ConnectionPool, Dialer, cluster_in
from ._errors import Rejected
from ._http import NoAnswer, NotSent
from ._options import ClusterName, Endpoint
from ._runtime import now, spawn
from ._wire import Message


@dataclass
class _FoundCluster:
    name: ClusterName
    answers: dict[Endpoint, Message] = field(default_factory=dict)

    def is_live(self) -> bool:
        """It has a leader, or a majority of its voters answer and will elect one."""
        answers = self.answers.values()
        voter_ids = {answer["voter_id"] for answer in answers if answer.get("voter_id")}
        voters = max(int(answer.get("voters", 0)) for answer in answers)
        return any(answer.get("has_leader") for answer in answers) or len(voter_ids) > voters // 2

    def __str__(self) -> str:
        return f"{min(self.answers)} belongs to {self.name}"


@functools.lru_cache(maxsize=16)
def _header_of(cluster: ClusterName | None) -> str:
    return str(cluster or "")


class ClusterChoice:
    def __init__(self, dialer: Dialer) -> None:
        options = self._options = dialer.options
        self._dialer = dialer
        self._chosen = options.cluster
        # A single endpoint leaves nothing to choose.
        self._is_made = len(options.endpoints) == 1
        self.has_found_cluster = False
        self._discovery: asyncio.Task[str] | None = None
        self._discovered_at = -math.inf
        self._skipped: dict[Endpoint, str] = {}
        self.voter_ids: dict[Endpoint, str] = {}

    async def header_for(self, endpoint: Endpoint) -> str:
        """Returns the cluster's name for a call to `endpoint`, which may be empty. Raises Rejected or NotSent.

        If no cluster is live, the call goes ahead and gets the server's own explanation.
        """
        # Concurrent calls share one discovery, which continues even if they give up.
        if not self._is_made and (conflict := await asyncio.shield(self._start_discovery())):
            raise Rejected("CLUSTERS_DIFFER", conflict)
        if self._is_skipped(endpoint):
            raise NotSent(self._skipped[endpoint])
        return _header_of(self._chosen)

    def header_if_settled(self, endpoint: Endpoint) -> str | None:
        """Returns what header_for() would, or None if that would wait or fail."""
        return _header_of(self._chosen) if self._is_made and not self._is_skipped(endpoint) else None

    def _is_skipped(self, endpoint: Endpoint) -> bool:
        return endpoint in self._skipped and now() < self._discovered_at + _limits.SKIP_FOR

    def allows(self, cluster: ClusterName) -> bool:
        return self._chosen is None or self._chosen.matches(cluster)

    def on_wrong_cluster(self) -> None:
        if len(self._options.endpoints) > 1 and now() >= self._discovered_at + _limits.DISCOVERY_INTERVAL_MIN:
            self._start_discovery()

    def _start_discovery(self) -> asyncio.Task[str]:
        if self._discovery is None or self._discovery.done():
            self._discovery = spawn(self._choose())
        return self._discovery

    async def _choose(self) -> str:
        """Returns why no choice may be made, or an empty string."""
        answers = await self._ask_all()
        live = self._live_clusters(answers)
        live = [cluster for cluster in live if self._is_made and cluster.name == self._chosen] or live
        self._discovered_at = now()
        self._skipped = {endpoint: "no answer in time" for endpoint in self._options.endpoints if endpoint not in answers}
        if len(live) > 1:
            return (f"the endpoints belong to different clusters, which could both grant a lock: {live[0]}, and {live[1]}. "
                    "Stop the wrong cluster, or name the right one in CONCLAVE_CLUSTER_ID")
        if live:
            self._is_made = self.has_found_cluster = True
            self._chosen = live[0].name
            self.voter_ids |= {endpoint: answer["voter_id"] for endpoint, answer in live[0].answers.items() if answer.get("voter_id")}
            if with_quorum := {endpoint for endpoint, answer in live[0].answers.items() if answer.get("has_leader")}:
                self._skipped |= dict.fromkeys(answers.keys() - with_quorum, "it has no quorum, or belongs to another cluster")
        return ""

    async def _ask_all(self) -> dict[Endpoint, Message]:
        """Leaves out the endpoints that are silent."""
        answers: dict[Endpoint, Message] = {}
        loop = asyncio.get_running_loop()

        async def ask(endpoint: Endpoint) -> None:
            try:
                answers[endpoint] = await self.identify(endpoint)
            except NoAnswer:
                answers[endpoint] = {}
            else:
                has_majority = any(len(cluster.answers) > len(self._options.endpoints) // 2 for cluster in self._live_clusters(answers))
                if not limit.expired():
                    timeout = _limits.DISCOVERY_SILENCE_BESIDE_MAJORITY if has_majority else _limits.DISCOVERY_SILENCE_MAX
                    limit.reschedule(min(limit.when() or math.inf, loop.time() + timeout))

        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self._options.timeout / 3) as limit:
                await asyncio.gather(*map(ask, self._options.endpoints))
        return answers

    async def identify(self, endpoint: Endpoint, timeout: float | None = None) -> Message:
        """Raises NoAnswer."""
        with contextlib.closing(ConnectionPool(endpoint, self._dialer)) as pool:
            answer = await pool.identify(timeout)
            if self.is_led(answer):
                pool.leave_spare()
            return answer

    def is_led(self, answer: Message) -> bool:
        """Returns whether the server has a leader, and is of a cluster that this client may use."""
        name = cluster_in(answer)
        return name is not None and self.allows(name) and bool(answer.get("has_leader"))

    def _live_clusters(self, answers: dict[Endpoint, Message]) -> list[_FoundCluster]:
        pin = self._options.cluster
        clusters: list[_FoundCluster] = []
        for endpoint, answer in answers.items():
            name = cluster_in(answer)
            if not answer or not name or (pin and not pin.matches(name)):
                continue
            cluster = next((known for known in clusters if known.name.matches(name)), None)
            if cluster is None:
                clusters.append(cluster := _FoundCluster(name))
            cluster.name = max(cluster.name, name)
            cluster.answers[endpoint] = answer
        return [cluster for cluster in clusters if cluster.is_live()]
