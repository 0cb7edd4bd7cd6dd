"""Learned addresses and names. The conformance suite has the scenarios that all languages share."""
import socket
import threading
from unittest import mock

import pytest
from support import LIMIT, eventually

import conclave
from conclave import _members
from conclave._cluster import Cluster
from conclave._http import NoAnswer
from conclave._options import ClusterName, Endpoint, read_options
from harness import HOST
from harness.proxy import Recorder


def test_addresses_that_cannot_lead_to_a_member_are_left_out():
    local = ["127.0.0.2:1", "[::1]:1", "localhost:1", "127.1:1", "[::ffff:127.0.0.1]:1"]
    urls = ["https://a:1", "http://a:1", "http://b", "http://0.0.0.0:1", "http://[::]:1", "unix:///run/c", "http://u:p@c:1", ""]
    members = {"members": [{"clientURLs": ["http://learner:1"], "isLearner": True}, {}, {"clientURLs": urls + local}]}
    assert list(map(str, _members.endpoints_in(members, is_local=False))) == ["a:1", "b:2379"]
    assert list(map(str, _members.endpoints_in(members, is_local=True))) == ["a:1", "b:2379", *local]
    for damaged in 1, [1], [{"clientURLs": [1]}]:
        assert _members.endpoints_in({"members": damaged}, is_local=True) == []


def test_each_learned_address_comes_after_all_given_ones():
    with mock.patch("random.SystemRandom.randrange", return_value=0), \
            mock.patch("random.SystemRandom.sample", side_effect=lambda endpoints, _: list(endpoints)):
        cluster = Cluster(read_options("a,b", {}))
    cluster._members._cluster, cluster._members._listed = ClusterName(1, 2), [Endpoint(host, 2379) for host in "axy"]
    failover = cluster._failover

    def fail(times):
        hosts = ""
        for _ in range(times):
            failover.on_failure(failover.server, NoAnswer())
            hosts += failover.server.endpoint.host
        return hosts

    assert fail(1) == "b"
    failover.on_success()
    assert fail(5) == "aybax"
    failover.on_success()
    assert fail(3) == "bay"
    cluster._choice._chosen = ClusterName(1, 3)
    assert fail(4) == "baba"


@pytest.mark.parametrize("trouble", ["fails", "hangs"])
def test_a_name_keeps_its_last_addresses(site, proxy, monkeypatch, trouble):
    def look_up(host, *arguments, **options):
        if host == "shop_conclave":
            lookups.append(host)
            if len(lookups) > 1:
                may_go_on.wait(LIMIT if trouble == "hangs" else 0)
                raise socket.gaierror("no such name")
        return original(HOST, *arguments, **options)

    original, lookups, may_go_on = socket.getaddrinfo, [], threading.Event()
    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    with conclave.connect(f"shop_conclave:{proxy.port}", ttl=30) as client:
        client.get("k")
        with client.lock("a", wait=LIMIT / 2) as held:
            proxy.cut()
            with client.lock("b", wait=LIMIT / 2):
                held.check()
    may_go_on.set()
    assert len(lookups) == 2 if trouble == "hangs" else len(lookups) > 2


def test_a_client_without_a_login_does_not_keep_asking_for_the_members(site, monkeypatch):
    async def learn(members):
        await original(members)
        rounds.append(None)

    original, rounds = _members.Members._learn, []
    monkeypatch.setattr(_members.Members, "_learn", learn)
    monkeypatch.setattr(_members, "LEARN_INTERVAL", 0.01)
    with Recorder(site.cluster.servers) as recorder, conclave.connect(recorder.endpoint, ttl=30, learn_addresses=True) as client:
        client.get("k")
        members = client._engine.get().cluster._members
        assert eventually(members.learned) == [Endpoint(HOST, site.cluster.servers[0].client_port)]
        site.enable_access_control()
        eventually(lambda: members._refused_until)
        recorder.requests.clear()
        rounds.clear()
        eventually(lambda: len(rounds) > 5)
        assert recorder.requests.count(b"member/list") <= 1 and members.learned()
    eventually(members._learner.done)
