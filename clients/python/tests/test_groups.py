import queue

from support import LIMIT, background, eventually, raises

import conclave


def test_a_watcher_follows_the_members_through_a_partition(client, proxy):
    views = queue.Queue()

    def watch():
        for view in watcher.watch_group("web"):
            views.put({member.name: member.json() for member in view.members})

    with conclave.connect(proxy.endpoint, timeout=1) as watcher:
        watching = background(watch)
        assert views.get(timeout=LIMIT) == {}
        with client.join("web", "w1", {"port": 1}) as membership:
            assert views.get(timeout=LIMIT) == {"w1": {"port": 1}}
            proxy.silence()
            membership.update({"port": 2})
            proxy.heal()
            assert views.get(timeout=LIMIT) == {"w1": {"port": 2}}
        assert views.get(timeout=LIMIT) == {} and not membership
    watching.result(LIMIT)


def test_a_view_that_takes_several_messages_arrives_whole(site, client):
    lease = site.ask("/v3/lease/grant", TTL=600)["ID"]
    for number in range(600):
        site.ask("/v3/kv/put", key=conclave._wire.encode(f"web/{number:03}"), value="AAAA" * 500, lease=lease)
    assert [member.name for member in next(client.watch_group("web")).members] == [f"{number:03}" for number in range(600)]


def test_a_member_returns_after_its_session_has_ended(site, client):
    with client.join("web", "w1", "old") as membership:
        membership.update("new")
        with raises(conclave.Rejected, "INVALID_REQUEST"):
            membership.update("x" * 5000)
        site.kill_sessions()
        eventually(lambda: site.members("web") == {"w1": b"new"} and membership)
    assert site.members("web") == {}


def test_a_replaced_member_waits_for_its_successor_to_leave(site, proxy, other):
    with conclave.connect(proxy.endpoint) as client, client.join("web", "w1", "first") as membership:
        proxy.silence()
        with other.join("web", "w1", "second"):
            proxy.heal()
            eventually(lambda: not membership)
            # The waiting join must not use up the session's window of sequence numbers.
            for _ in range(40):
                with client.lock("a", wait=LIMIT):
                    assert site.members("web") == {"w1": b"second"}
            membership.update("third")
        eventually(lambda: site.members("web") == {"w1": b"third"})


def test_a_replaced_member_that_leaves_does_not_come_back(site, client, other):
    with client.join("web", "w1") as membership:
        successor = other.join("web", "w1", "second")
        successor.__enter__()
        eventually(lambda: not membership)
    assert site.members("web") == {"w1": b"second"}
    successor.__exit__(None, None, None)
    with client.join("web", "w2"):
        eventually(lambda: site.members("web") == {"w2": b""})


def test_mistakes_are_named(client):
    with client.join("web", "w1"), raises(conclave.Rejected, "ALREADY_MEMBER"):
        client.join("web", "w1").__enter__()
    with raises(conclave.Rejected, "INVALID_REQUEST", match="slashes"):
        client.join("web", "a/b").__enter__()
    with raises(conclave.Rejected, "INVALID_NAME"):
        next(client.watch_group(""))
