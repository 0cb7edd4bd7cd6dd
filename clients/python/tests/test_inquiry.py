"""Whom a waiting client asks, and where it goes after its timeout, on a clock that the test turns.

The conformance suite has real servers.
"""
import asyncio
import collections
import math

import pytest

from conclave import _inquiry
from conclave._cluster import Cluster
from conclave._connections import ConnectionPool
from conclave._options import ClusterName, Endpoint, read_options

LEADING = {"cluster_id": "1", "generation": "2", "has_leader": True}
LEADERLESS = LEADING | {"has_leader": False}
# Each server is the time that its answers take, and what they say.
HEALTHY, SILENT, REFUSING = (0, LEADING), (math.inf, {}), (0, {})


@pytest.fixture
def wait_for_a(monkeypatch):
    """Returns a function that waits three seconds for the server a. It returns who has been found, and who was asked."""
    async def wait(learned="", round_trip=0, seconds=3, worked_at=0, **servers):
        moment, asked = 0.0, collections.Counter()

        async def identify(pool, _):
            asked[pool.endpoint.host] += 1
            delay, answer = servers[pool.endpoint.host]
            answer_at = moment + delay
            while moment < answer_at:
                await asyncio.sleep(0)
            return answer

        monkeypatch.setattr(_inquiry, "now", lambda: moment)
        monkeypatch.setattr(ConnectionPool, "identify", identify)
        cluster = Cluster(read_options(",".join(host for host in servers if host not in learned), {}))
        cluster._choice._is_made, cluster._choice._chosen = True, ClusterName(1, 2)
        cluster._members._cluster, cluster._members._listed = ClusterName(1, 2), [Endpoint(host, 2379) for host in learned]
        own = Endpoint("a", 2379)
        cluster._inquiry.on_round_trip(round_trip)
        try:
            for step in range(round(seconds * 20)):
                moment = step / 20
                assert not cluster._inquiry.is_replaced_leader(own, 0)
                for _ in range(3):
                    await asyncio.sleep(0)
            successor = cluster._inquiry.successor_of(own, worked_at)
            return successor and successor.host, asked
        finally:
            cluster.close()

    return lambda **servers: asyncio.run(wait(**servers))


def test_the_only_server_with_a_leader_is_found(wait_for_a):
    successor, asked = wait_for_a(a=SILENT, b=SILENT, c=(0, LEADERLESS), d=(0, LEADING | {"cluster_id": "9"}), e=HEALTHY, f=REFUSING)
    assert (successor, asked["a"], asked["b"]) == ("e", 0, 1)
    assert asked.total() <= 15


@pytest.mark.parametrize(("round_trip", "seconds", "asks"), [(0.01, 0.2, False), (0.01, 0.3, True), (0.7, 1.4, False), (0.7, 1.5, True),
                                                             (3, 1.6, True)])
def test_nobody_is_asked_before_twice_the_last_round_trip(wait_for_a, round_trip, seconds, asks):
    assert bool(wait_for_a(a=SILENT, b=HEALTHY, round_trip=round_trip, seconds=seconds)[1]) == asks


def test_the_clients_of_a_dead_server_spread_over_the_others(wait_for_a):
    assert {wait_for_a(a=SILENT, b=HEALTHY, c=HEALTHY, d=HEALTHY)[0] for _ in range(60)} == set("bcd")


def test_an_answer_from_before_the_last_success_does_not_count(wait_for_a):
    assert wait_for_a(a=SILENT, b=HEALTHY, worked_at=3)[0] is None


def test_a_learned_address_counts_only_while_all_given_ones_are_silent(wait_for_a):
    assert wait_for_a(a=SILENT, b=SILENT, x=HEALTHY, learned="x")[0] == "x"
    assert wait_for_a(a=SILENT, b=(0, LEADERLESS), x=HEALTHY, learned="x")[0] is None
