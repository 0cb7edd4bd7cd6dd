"""Locks and elections through the threaded interface."""
import asyncio
import contextlib
import functools
import gc
import os
import queue
import signal
import socket
import threading

import pytest
from support import LIMIT, background, eventually, raises, run_python

import conclave
from conclave import Lost, NotAcquired, Rejected


def take(client, name="a", **options):
    with client.lock(name, **options) as held:
        return held.token


@pytest.mark.parametrize(("wait", "reason"), [(0, "WOULD_BLOCK"), (0.1, "TIMED_OUT")])
def test_a_wait_without_the_lock_raises_and_leaves_no_claim(site, client, other, wait, reason):
    take(other, wait=0)
    with client.lock("a"):
        for waiter in (client, other):
            with raises(NotAcquired, reason):
                take(waiter, wait=wait)
        eventually(lambda: len(site.claims("a")) == 1)


def test_a_put_of_the_claims_key_is_refused_and_the_lock_stays(site, client, other):
    with client.lock("a"):
        (claim,) = site.claims("a")
        with raises(Rejected, "NAME_TAKEN"):
            other.put(f"a/{int(claim['lease']):x}", "edited")
        with raises(NotAcquired, "WOULD_BLOCK"):
            take(other, wait=0)


def test_a_hold_is_over_after_its_block(site, client):
    with client.lock("ä/ö", note="nightly", lock_delay=1.5) as held:
        assert held and held.wait(0.01) and 0 < held.remaining <= 30
        (claim,) = site.claims("ä/ö")
        assert (claim["note"], claim["lock_delay_ms"], int(claim["token"])) == ("nightly", 1500, held.token)
        assert claim["description"].startswith(f"{socket.gethostname()} {os.getpid()} ")
    assert not held and held.remaining == 0 and site.claims("ä/ö") == []
    with raises(Lost, "RELEASED"):
        held.check()


def test_a_loss_wakes_the_block_and_is_raised_at_its_end(site, client):
    with raises(Lost, "FORCED", match="enough"), client.lock("a") as held:
        revoking = background(site.revoke, held)
        assert not held.wait(LIMIT)
    revoking.result(LIMIT)


def test_the_error_of_the_block_wins_over_a_loss(site, client):
    with pytest.raises(ZeroDivisionError), client.lock("a") as held:
        site.revoke(held)
        raise ZeroDivisionError


def test_trouble_with_the_release_alone_does_not_raise(site, proxy):
    with conclave.connect(proxy.endpoint, ttl=6) as client:
        with client.lock("a"):
            proxy.silence()
        proxy.heal()
        eventually(lambda: not site.claims("a"))


def test_a_waiter_hears_that_its_session_has_ended(site, client, other):
    with client.lock("a"):
        waiting = background(take, other)
        session = eventually(lambda: site.claims("a")[1:])[0]["lease"]
        take(other, "b")  # After this, the client has also read the answer to its earlier claim.
        site.ask("session/kill", session=session)
        with raises(NotAcquired, "SESSION_EXPIRED"):
            waiting.result(LIMIT)
    assert take(other)


def test_a_nested_lock_is_refused_instead_of_waiting_for_ever(client):
    with client.lock("a"), raises(Rejected, "ALREADY_HELD"):
        take(client)


@pytest.mark.parametrize("options", [{"shared": True}, {"at_once": 2}])
def test_several_hold_a_lock_together(client, other, options):
    with client.lock("a", **options):
        assert take(other, wait=0, **options)
        with raises(NotAcquired, "WOULD_BLOCK"):
            take(other, wait=0)


def test_threads_of_one_client_share_a_counted_lock(site, client, other):
    def hold():
        with client.lock("a", at_once=3) as held:
            tokens.put(held.token)
            assert may_leave.acquire(timeout=LIMIT)

    tokens, may_leave = queue.Queue(), threading.Semaphore(0)
    threads = [background(hold) for _ in range(6)]
    seen = [tokens.get(timeout=LIMIT) for _ in range(3)]
    for caller in client, other:
        with raises(NotAcquired, "WOULD_BLOCK"):
            take(caller, wait=0, at_once=3)
    assert tokens.empty() and len(site.claims("a")) == 3
    for _ in range(3):
        may_leave.release()
        seen.append(tokens.get(timeout=LIMIT))
    may_leave.release(3)
    assert [thread.result(LIMIT) for thread in threads] == [None] * 6 and len(set(seen)) == 6
    client.close()
    eventually(lambda: len(site.sessions()) == 1)


def test_a_reader_does_not_overtake_a_writer_of_its_client(client):
    def is_refused():
        try:
            return not take(client, wait=0, shared=True)
        except NotAcquired:
            return True

    with client.lock("a", shared=True):
        assert not is_refused()
        writing = background(take, client)
        eventually(is_refused)
    assert writing.result(LIMIT)


def test_a_block_whose_lock_was_broken_holds_up_no_other_thread(site, client):
    with raises(Lost, "FORCED"), client.lock("a") as held:
        waiting = background(take, client)
        site.revoke(held)
        assert waiting.result(LIMIT) > held.token


def test_only_a_hold_that_rides_out_survives_an_outage(site):
    server = site.cluster.servers[0]
    with conclave.connect(ttl=5) as client, client.lock("patient", ride_out=True) as patient:
        with raises(Lost, "IN_JEOPARDY"), client.lock("a") as held:
            server.kill()
            assert not held.wait(LIMIT)
        checking = background(patient.check)
        eventually(lambda: patient.remaining == 0)
        assert not checking.done()
        server.start()
        checking.result(LIMIT)
        client.put("k", "v", guard=patient)
        eventually(lambda: not site.claims("a"))
        assert held.remaining == 0


def test_close_keeps_a_lock_until_its_block_has_ended(site, client):
    with client.lock("a") as held:
        waiting = background(take, client)
        client.close()
        assert not held and len(site.claims("a")) == 1
        client.put("checkpoint", "7", guard=held)
        with raises(Rejected, "CLIENT_CLOSED"):
            waiting.result(LIMIT)
    eventually(lambda: not site.sessions())
    with raises(Rejected, "CLIENT_CLOSED"):
        client.get("checkpoint")


def test_a_forgotten_client_closes_its_session(site):
    take(conclave.connect(ttl=3600))
    gc.collect()
    eventually(lambda: not site.sessions())


def test_ctrl_c_during_a_wait_leaves_no_claim(site, client):
    program = """if True:
        import conclave, signal
        client = conclave.connect(ttl=3600)
        signal.signal(signal.SIGINT, signal.default_int_handler)
        try:
            with client.lock("a"): pass
        except KeyboardInterrupt:
            with client.lock("b"): print("interrupted")"""
    with client.lock("a"), client.lock("b"):
        running = background(run_python, program, {})
        os.kill(int(eventually(lambda: site.claims("a")[1:])[0]["description"].split()[1]), signal.SIGINT)
        eventually(lambda: len(site.claims("a")) == 1)
    assert running.result(LIMIT) == "interrupted\n"
    assert len(site.sessions()) == 1


@pytest.mark.parametrize("site", ["plain", "secured"], indirect=True)
def test_a_forked_child_holds_nothing_and_has_its_own_session(site):
    program = """if True:
        import conclave, gc, os, sys
        client = conclave.connect(ttl=3600)
        with client.lock("a") as held, client.join("g", "m") as member:
            if os.fork() == 0:
                gc.collect()
                assert not held and not member
                for attempt in (client.lock("a", wait=0).__enter__, lambda: client.put("k", "child", guard=held)):
                    try: attempt()
                    except conclave.Error as error: print(error.reason)
                with client.lock("b"): sys.exit(0)
            assert os.wait()[1] == 0
            client.put("k", "parent", guard=held)
            print(bool(held), client.get("g/m") is not None)"""
    assert run_python(program, {"PYTHONWARNINGS": "ignore::DeprecationWarning"}) == "WOULD_BLOCK\nFORKED\nTrue True\n"
    assert site.sessions() == []


def test_a_leader_campaigns_again_after_each_end(site, client, other):
    terms = queue.Queue()

    def lead(term):
        terms.put(term.token)
        term.wait()
        term.check()

    assert client.leader("e") is None
    first = background(client.elect, "e", lead, value="first")
    tokens = [terms.get(timeout=LIMIT)]
    site.kill_sessions()
    tokens.append(terms.get(timeout=LIMIT))
    assert other.leader("e") == conclave.Leader(tokens[1], b"first")
    second = background(other.elect, "e", lead, value="second")
    eventually(lambda: site.ask("election/describe", name="e").get("waiting"))
    client.close()
    first.result(LIMIT)
    assert tokens[0] < tokens[1] < terms.get(timeout=LIMIT)
    other.close()
    second.result(LIMIT)


def test_a_waiting_candidate_returns_when_it_is_closed(site, client, other):
    def lead(_):
        waiting = background(other.elect, "e", pytest.fail)
        eventually(lambda: site.ask("election/describe", name="e").get("waiting"))
        other.close()
        waiting.result(LIMIT)
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        client.elect("e", lead)
    assert client.leader("e") is None


def test_a_signal_handler_may_close_the_client(site):
    program = """if True:
        import conclave, signal
        client = conclave.connect(ttl=3600)
        signal.signal(signal.SIGALRM, lambda *_: client.close())
        client.elect("e", lambda term: (signal.setitimer(signal.ITIMER_REAL, 0.05), print(term.wait())))"""
    assert run_python(program, {}) == "False\n"
    assert site.sessions() == []


def test_exit_waits_for_work_on_daemon_threads(site):
    program = """if True:
        import conclave, threading, time
        client, leads = conclave.connect(ttl=3600), threading.Event()
        def lead(term):
            leads.set(); term.wait(); time.sleep(0.1); print("stopped")
        threading.Thread(target=client.elect, args=("e", lead), daemon=True).start()
        leads.wait()"""
    assert run_python(program, {}) == "stopped\n"
    assert site.sessions() == []


def test_a_decorator_never_runs_its_function_unlocked(site, client):
    def generator():
        yield len(site.claims("l"))

    async def coroutine():
        pass

    async def async_generator():
        yield

    for function in (generator, coroutine, async_generator):
        with pytest.raises(TypeError, match="after the block has ended"):
            client.lock("l")(function)
    for hidden in (lambda: coroutine(), contextlib.contextmanager(generator)):
        with pytest.raises(TypeError, match="after the block has ended"):
            client.lock("l")(hidden)()
    assert client.lock("l")(functools.wraps(generator)(lambda: list(generator())))() == [1]


def test_what_ends_elect_is_logged(client, caplog):
    async def elect():
        async with conclave.aio.connect() as other:
            await other.elect("e", lambda _: 1 / 0)

    for call in (lambda: client.elect("e", lambda _: 1 / 0), lambda: asyncio.run(elect())):
        with pytest.raises(ZeroDivisionError):
            call()
    eventually(lambda: caplog.text.count("the election 'e': ZeroDivisionError") == 2)
