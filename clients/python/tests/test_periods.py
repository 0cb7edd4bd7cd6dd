"""once_per() and every()."""
import time

import pytest
from support import background, eventually, raises

import conclave
from conclave import Rejected, _periods

HOUR = 3_600_000
NOON = 1_800_000_000_000 // (24 * HOUR) * (24 * HOUR) + 12 * HOUR


@pytest.fixture
def clock(monkeypatch):
    """The library's wall clock shows the first element."""
    shown = [NOON]
    monkeypatch.setattr(_periods, "wall_clock_ms", lambda: shown[0])
    return shown


def test_one_success_in_each_period(client, other, clock):
    with pytest.raises(ZeroDivisionError):
        client.once_per("job", 3600, lambda _: 1 / 0)
    assert other.once_per("job", 3600, bool)
    clock[0] = NOON + HOUR - 1
    assert not client.once_per("job", 3600, pytest.fail)
    clock[0] += 1
    assert client.once_per("job", 3600, bool) and int(client.get("job.once/last").value) == NOON + HOUR
    assert not client.once_per("job", 24 * 3600, pytest.fail), "a longer period includes that success"
    clock[0] += 60_000
    assert client.once_per("job", 60, bool)


def test_a_waiter_acts_for_the_period_in_which_it_was_called(site, client, other, clock):
    def long_job(_):
        waiting.append(background(other.once_per, "job", 3600, pytest.fail))
        eventually(lambda: len(site.claims("job")) == 2)
        clock[0] += HOUR

    waiting = []
    assert client.once_per("job", 3600, long_job) and eventually(waiting[0].done) and waiting[0].result() is False
    assert other.once_per("job", 3600, bool)


def test_a_record_from_the_future_is_an_error_beyond_a_little_skew(client, clock):
    client.put("job.once/last", str(NOON))
    clock[0] = NOON - 500
    assert not client.once_per("job", 3600, pytest.fail)
    clock[0] = NOON - 5000
    with raises(Rejected, "FUTURE_RECORD", match="job.once/last"):
        client.once_per("job", 3600, pytest.fail)
    client.put("job.once/last", "yesterday")
    with raises(Rejected, "NAME_TAKEN"):
        client.once_per("job", 3600, pytest.fail)


def test_a_run_that_lost_its_lock_is_not_recorded(site, client, clock):
    with raises(conclave.Lost, "FORCED", "DELETED"):
        client.once_per("job", 3600, site.revoke)
    assert client.once_per("job", 3600, bool)


@pytest.mark.parametrize("site", ["secured"], indirect=True)
def test_a_job_that_could_not_be_recorded_does_not_run(site, client):
    site.ask("/v3/auth/role/grant", name="app", perm={"permType": "READWRITE", "key": "ei8=", "range_end": "ejA="})  # z/
    site.ask("/v3/auth/role/grant", name="app", perm={"permType": "READ", "key": "eg==", "range_end": "ew=="})  # z to {
    with raises(Rejected, "PERMISSION_DENIED", match="z.once/last"):
        client.once_per("z", 3600, pytest.fail)
    scheduling = background(client.every, 3600, "z", "")
    eventually(lambda: site.tasks("z") or scheduling.done())
    client.drain()
    assert scheduling.result() is None


def test_every_enqueues_once_in_each_period_although_responses_are_lost(site, client, other, proxy):
    with conclave.connect(proxy.endpoint) as third:
        clients, seen = (client, other, third), []
        running = [background(each.every, 0.2, "q", "tick") for each in clients]
        running.append(background(client.work, "q", lambda task: seen.append(task.name)))
        while len(seen) < 8:
            count = len(seen)
            proxy.loses_response_to = b"request_put"
            eventually(lambda count=count: len(seen) > count)
        for each in clients:
            each.drain()
        eventually(lambda: all(each.done() for each in running))
    assert [each.result() for each in running] == [None] * 4 and len(seen) == len(set(seen))
    with raises(Rejected, "NAME_TAKEN"):
        client.put("q/record", "the queue is closed")
    name, _, start = seen[0].partition(":")
    # tests/libraries/cpp_and_python/periodic_test.cc expects the same name.
    assert name == "every-96b85a16" and int(start) % 200 == 0 and int(start) <= time.time() * 1000


def test_every_leaves_a_pool_alone(client):
    client.create_pool("p")
    with raises(Rejected, "IS_A_POOL"):
        client.every(1, "p", "")
