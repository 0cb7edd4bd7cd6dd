"""Prefixes, watches and observers. The conformance suite has the failovers."""
import asyncio
import itertools

import pytest
from support import LIMIT, background, eventually, raises, run_python
from test_aio import asynchronous

import conclave
from conclave import _following, _keys, aio
from harness import cluster


def test_prefixes_end_at_the_right_key(client):
    keys = [b"a", b"a\xff", b"a\xff\xff\0", b"b", b"\xff", b"\xff\xff"]
    client.txn(put=dict.fromkeys(keys, ""))
    for prefix in b"a", b"a\xff", b"\xff", b"c":
        assert [each.key for each in client.get_prefix(prefix)] == [key for key in keys if key.startswith(prefix)]
    assert {each.key for each in client.get_prefix("")} >= set(keys)
    assert client.delete_prefix(b"a\xff") == 2 and len(client.get_prefix("a")) == 1


def test_a_read_begins_again_if_its_revision_is_compacted(site, client, monkeypatch):
    def compact_once(found):
        if not revisions:
            revisions.append(site.ask("/v3/kv/put", key="eg==")["header"]["revision"])
            site.ask("/v3/kv/compaction", revision=revisions[0])
        return original(found)

    original, revisions = _keys._key_value_in, []
    client.txn(put={f"k/{number}": "" for number in range(100)})
    monkeypatch.setattr(_keys, "_key_value_in", compact_once)
    listing = client.get_prefix("k/")
    assert (len(listing), listing.revision) == (100, int(revisions[0]))


def test_a_guard_protects_a_prefix(site, client):
    client.put("k/1", "")
    with raises(conclave.Lost, "FORCED", "DELETED"), client.lock("a") as held:
        assert client.delete_prefix("none/", guard=held) == 0
        site.revoke(held)
        client.delete_prefix("k/", guard=held)
    assert client.get("k/1")


def test_a_watch_of_quiet_keys_outlives_the_compaction_of_others(site, client, proxy):
    with conclave.connect(proxy.endpoint, timeout=1) as watcher, watcher.watch("quiet") as changes:
        revision = [client.put("busy", "") for _ in range(3)][-1]
        eventually(lambda: changes._feed._revision >= revision)
        site.ask("/v3/kv/compaction", revision=revision)
        proxy.refuse()
        revision = client.put("quiet", {"a": 1})
        proxy.heal()
        change = next(changes)
        assert change == conclave.Change(b"quiet", b'{"a": 1}', False, revision) and change.json() == {"a": 1}


def test_little_waits_for_a_slow_reader_which_misses_nothing(client):
    with client.watch("k") as changes:
        revisions = [client.put("k", "v" * 500_000) for _ in range(20)]
        eventually(lambda: changes._feed._bytes > _following.FEED_BYTES_MAX)
        assert len(changes._feed.entries) <= 6
        assert [change.revision for change in itertools.islice(changes, 20)] == revisions


def test_a_watch_ends_in_a_cluster_that_is_behind_it_or_another_one(site, client, proxy):
    with raises(conclave.Rejected, "PLACE_UNKNOWN"):
        client.watch("k", after=1000).__enter__()
    with cluster.Cluster("conclave", 1, site.cluster.binary) as new, conclave.connect(new.endpoints) as writer:
        writer.put("k", "of another cluster")
        with conclave.connect(proxy.endpoint) as watcher, watcher.watch("k", after=1) as changes:
            proxy.lead_to(new.servers)
            proxy.cut()
            with raises(conclave.Rejected, "PLACE_UNKNOWN"):
                next(changes)


def test_closing_the_client_ends_watches_and_observers(client):
    with client.watch_prefix("k/") as changes:
        leaders = client.observe("e")
        assert next(leaders) is None
        readers = [background(list, changes), background(list, leaders)]
        client.close()
        assert [reader.result(LIMIT) for reader in readers] == [[], []]
    with raises(conclave.Rejected, "CLIENT_CLOSED"):
        client.watch("k").__enter__()


def test_bad_arguments_are_named(client):
    with raises(conclave.Rejected, "INVALID_REQUEST", match="empty"):
        client.watch("").__enter__()
    with raises(conclave.Rejected, "INVALID_OPTIONS", match="after"):
        client.watch("k", after=-1).__enter__()


@pytest.mark.parametrize("site", ["secured"], indirect=True)
def test_a_watch_logs_in_again_but_does_not_outlast_a_denial(site, client, proxy):
    for call in (client.watch("z").__enter__, client.watch_prefix("").__enter__, client.observe("z").__next__,
                 lambda: client.get_prefix("z")):
        with raises(conclave.Rejected, "PERMISSION_DENIED"):
            call()
    with conclave.connect(proxy.endpoint) as watcher, watcher.watch("k") as changes:
        site.ask("auth/sign_out", name="app")
        proxy.cut()
        assert client.put("k", "") == next(changes).revision
        site.ask("/v3/auth/role/grant", name="app", perm={"permType": "READ", "key": "eg=="})
        with raises(conclave.Rejected, "PERMISSION_DENIED"):
            watcher.watch_prefix("z").__enter__()


@asynchronous
async def test_a_cancelled_wait_loses_no_change(site):
    async with aio.connect() as client, client.watch("k") as changes:
        for _ in range(20):
            waiting = asyncio.ensure_future(anext(changes))
            revision = await client.put("k", "")
            assert (await (anext(changes) if waiting.cancel() else waiting)).revision == revision
    assert not client._engine.get().activities


def test_running_out_of_descriptors_is_named(site):
    program = """
import logging.handlers, os, queue, resource, threading, conclave
records = queue.Queue()
logging.getLogger().addHandler(logging.handlers.QueueHandler(records))
client = conclave.connect()
watches = [client.watch(f"key{number}") for number in range(32)]
resource.setrlimit(resource.RLIMIT_NOFILE, (32, 32))
for watch in watches:
    threading.Thread(target=watch.__enter__, daemon=True).start()
print(records.get().getMessage(), flush=True)
os._exit(0)
"""
    assert "run out of file descriptors" in run_python(program, {})


def test_a_watch_opens_within_the_timeout(site):
    site.cluster.servers[0].kill()
    with conclave.connect(timeout=0.3) as client, raises(conclave.NotApplied, "NO_SERVER", match="refused"), client.watch("k"):
        pass
