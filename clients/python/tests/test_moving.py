"""How the core of a busy session prepares to move to the leader."""
import pytest

from conclave._limits import MOVE_INTERVAL_MIN, MOVE_PAUSE_MAX
from conclave._session_core import SessionCore


@pytest.fixture
def core():
    core = SessionCore(60, lambda: 1)
    core.attach(0)
    core.take_requests(0)
    core.on_opened(0)
    return core


def sent_at(core, now):
    core.tick(now)
    return [request.kind for request in core.take_requests(now)]


def test_hints_count_only_once_in_a_while(core):
    for now, count in (0, 1), (MOVE_INTERVAL_MIN - 1, 1), (MOVE_INTERVAL_MIN, 2):
        core.on_event(now, {"busy": {}})
        assert len(core.events) == count


def test_a_move_waits_for_the_answers_and_holds_back_only_new_operations(core):
    core.operations.submit("update", {})
    sent_at(core, 19.9)
    core.prepare_to_move(19.9)
    core.operations.submit("update", {})
    assert sent_at(core, 20) == ["keep_alive"] and not core.is_ready_to_move()
    core.operations.on_answer(1, {})
    assert core.is_ready_to_move()
    core.attach(20)
    assert sent_at(core, 20) == ["attach"]
    core.on_event(20, {"attached": {}})
    assert sent_at(core, 20) == ["update", "keep_alive"]


def test_a_session_that_is_not_quiet_in_time_goes_on_where_it_is(core):
    core.operations.submit("update", {})
    sent_at(core, 0)
    core.prepare_to_move(0)
    core.operations.submit("update", {})
    assert core.next_deadline() == MOVE_PAUSE_MAX and sent_at(core, MOVE_PAUSE_MAX) == ["update"]
    core.operations.on_answer(1, {})
    core.operations.on_answer(2, {})
    assert not core.is_ready_to_move()


def test_a_session_in_jeopardy_stays(core):
    core.tick(60)
    core.prepare_to_move(60)
    assert not core.is_ready_to_move()


def test_a_wait_for_a_name_causes_no_pause(core):
    core.operations.claim("join", {"if_free": True}, ("group", "me"))
    sent_at(core, 0)
    core.prepare_to_move(0)
    core.operations.submit("update", {})
    assert sent_at(core, 0) == ["update"]
