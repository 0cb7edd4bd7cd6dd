"""Preparing, readiness and routers, as far as clients/conformance/deploys.py does not cover them."""
import asyncio
import queue
import threading
import time

import pytest
from support import LIMIT, background, eventually, raises

import conclave
from conclave._operations import ItemsUpdated
from conclave._session_core import SessionCore


@pytest.fixture
def pool(site, client):
    site.create_pool("p")
    eventually(lambda: site.ask("pool/update", name="p", prepare_ms=600_000) is not None)
    client.put("p/a", "v" * 5000)


def test_a_service_ends_within_its_grace_while_the_next_owner_hangs(site, client, pool):
    items, offers = queue.Queue(), queue.Queue()
    service = conclave.Service(grace=4)
    service.serve("p", prepare=lambda offer: len(offer.value))(lambda item: (items.put(item), item.wait()))
    with service:
        item = items.get(timeout=LIMIT)
        assert item.prepared == 5000
        serving = background(client.serve, "p", lambda item: item.wait(), prepare=lambda offer: (offers.put(offer), offer.wait()))
        eventually(lambda: len(site.members("p.workers")) == 2)
        began = time.monotonic()
        stopping = background(service.stop)
        offer = offers.get(timeout=LIMIT)
        assert offer.value == b"v" * 5000
        with pytest.raises(TypeError, match="not Offer"):
            client.put("key", "", guard=offer)
        assert not item.wait(LIMIT) and time.monotonic() - began >= 2
        stopping.result(LIMIT)
    client.drain()
    serving.result(LIMIT)
    assert not offer


def test_a_late_value_is_discarded_once_and_holds_up_no_item(site, client, pool):
    offers, may_return, discarded, served = queue.Queue(), threading.Event(), [], []

    def prepare(offer):
        offers.put(offer)
        may_return.wait(LIMIT)
        return "late"

    serving = background(client.serve, "p", served.append, prepare=prepare, discard=discarded.append)
    offer = offers.get(timeout=LIMIT)
    client.drain()
    assert not offer.wait(LIMIT)
    eventually(lambda: client.get("/.conclave/owned/p/a") is None)
    may_return.set()
    serving.result(LIMIT)
    assert (discarded, served) == (["late"], [])


def test_the_end_of_the_session_cancels_an_offer_and_its_value_is_discarded(site, client, pool):
    async def run():
        preparing, discarded = asyncio.Event(), asyncio.Queue()

        async def prepare(offer):
            preparing.set()
            try:
                await asyncio.sleep(LIMIT)
            except asyncio.CancelledError:
                return offer.name

        async with conclave.aio.connect() as new:
            worker = asyncio.create_task(new.serve("p", lambda item: item.wait(), name="new", prepare=prepare, discard=discarded.put))
            await asyncio.to_thread(eventually, lambda: "new" in site.members("p.workers"))
            await new.move_item("p", "a", "new")
            await preparing.wait()
            described = await new.describe_pool("p")
            assert (described.offered, (await new.pool_items("p"))[0].offered_to) == (1, "new")
            site.ask("session/kill", session=next(each.session for each in described.workers if each.name == "new"))
            assert await discarded.get() == "a"
        await worker

    serving = background(client.serve, "p", lambda item: item.wait())
    eventually(lambda: client.get("/.conclave/owned/p/a"))
    asyncio.run(asyncio.wait_for(run(), LIMIT))
    client.drain()
    serving.result(LIMIT)


def test_a_long_list_keeps_all_its_offers():
    core = SessionCore(10, lambda: 1)
    for item, more in ("a", True), ("b", False):
        core.on_event(0, {"items": {"pool": "p", "whole": True, "more": more, "offered": [{"item": item}]}})
    (update,) = (event for event in core.events if isinstance(event, ItemsUpdated))
    assert update.items["offered"] == [{"item": "a"}, {"item": "b"}]


def test_a_service_says_why_it_is_not_ready_and_stays_ready_once_an_item_has_lasted(site, client, monkeypatch, caplog):
    monkeypatch.setattr("conclave._workers.LASTING_TIME", 0.5)
    is_repaired, failures = threading.Event(), []
    service = conclave.Service()

    @service.serve("p", shards=3)
    def serve(item):
        while is_repaired.is_set() and item.wait(0.02):
            pass
        failures.append(item)
        raise OSError("no such bucket")

    with service:
        eventually(lambda: "the service is not ready" in caplog.text and not service.is_ready)
        with raises(conclave.NotApplied, "TIMED_OUT", match="pool 'p'.*no such bucket"):
            service.wait_until_ready(0)
        is_repaired.set()
        eventually(lambda: client.retry_items("p") >= 0 and service.is_ready)
        count = len(failures)
        is_repaired.clear()
        eventually(lambda: len(failures) > count + 3)
        assert service.is_ready


def test_an_offer_that_times_out_during_prepare_is_a_failure_and_three_make_a_service_unready(site, client, caplog):
    client.create_pool("p", shards=8, prepare_timeout=0.5)
    serving = background(client.serve, "p", lambda item: item.wait())
    eventually(lambda: client.get("/.conclave/owned/p/7"))
    service = conclave.Service()
    service.serve("p", prepare=lambda offer: offer.wait())(lambda item: item.wait())
    with service:
        eventually(lambda: "the service is not ready" in caplog.text)
        with raises(conclave.NotApplied, "TIMED_OUT", match="not prepared within the pool's prepare timeout"):
            service.wait_until_ready(0)
        assert caplog.text.count("has failed: it was not prepared") >= 3
    client.drain()
    serving.result(LIMIT)


def test_the_settings_are_declared_updated_and_described(client, pool):
    def settings():
        described = client.describe_pool("q")
        return described.prepare_timeout, described.start_wait

    client.create_pool("q", prepare_timeout=5)
    service = conclave.Service()
    service.serve("q", start_wait=1)(lambda item: item.wait())
    with service:
        service.wait_until_ready(LIMIT)
    assert settings() == (5, 1)
    client.update_pool("q", prepare_timeout=7, start_wait=0)
    assert settings() == (7, 0)
    with raises(conclave.Rejected, "INVALID_OPTIONS", match="start_wait"):
        client.update_pool("q", start_wait=61)


def test_wrong_functions_are_refused_when_they_are_registered():
    with pytest.raises(TypeError, match="needs prepare"):
        conclave.Service().serve("p", discard=print)
    with pytest.raises(TypeError, match="must take the offer"):
        conclave.Service().serve("p", prepare=lambda: None)
    with pytest.raises(TypeError, match="expected an async function"):
        conclave.aio.Service().serve("p", prepare=lambda _: None)


@pytest.mark.parametrize("site", ["secured"], indirect=True)
def test_a_router_tells_a_refusal_and_its_end_from_no_owner(site, client):
    site.create_pool("p")
    with raises(conclave.Rejected, "PERMISSION_DENIED"):
        client.route("z").owner(0, wait=0)
    with client.route("p") as router:
        assert router.owner(0, wait=0) is None
        with pytest.raises(TypeError, match="shard's number"):
            router.owner(b"a")
        waiting = background(router.owner, "a", wait=LIMIT)
    with raises(conclave.Rejected, "CLIENT_CLOSED"):
        waiting.result(LIMIT)
