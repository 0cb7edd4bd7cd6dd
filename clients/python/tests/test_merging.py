"""What the conformance vectors leave out about merged operations."""
from collections import deque

from conclave._operations import Operations
from conclave._wire import encode

TASK = {"queue": "q", "task": "t"}


def merging_completions(events=None):
    operations = Operations(deque() if events is None else events)
    operations.reconcile({"may_merge_done": True})
    return operations


def kinds_sent(operations):
    return [request.kind for request in operations.take_requests(0)]


def test_a_merged_enqueue_is_repeated_until_its_last_caller_has_gone():
    operations = Operations(deque())
    first, second = operations.submit_mergeable(TASK), operations.submit_mergeable(TASK)
    operations.take_requests(0)
    assert operations.drop(first) == 0
    operations.on_detached()
    assert kinds_sent(operations) == ["enqueue_many"]
    assert operations.drop(second) == 1
    operations.on_detached()
    assert kinds_sent(operations) == []


def test_a_part_whose_caller_has_gone_is_not_sent():
    operations = Operations(deque())
    abandoned, dropped, _ = (operations.submit_mergeable({"queue": "q", "task": name}) for name in "abc")
    assert operations.abandon(abandoned)
    assert operations.take_requests(0)[0].body == {"queue": "q", "tasks": [{"task": "b"}, {"task": "c"}]}
    operations.drop(dropped)
    operations.on_error(0, 1, "INVALID_REQUEST", "")
    assert [request.body["task"] for request in operations.take_requests(0)] == ["c"]


def test_enqueues_keep_their_order_across_series_and_named_tasks():
    operations = Operations(deque())
    operations.submit_mergeable(TASK, "z")
    operations.submit_mergeable(TASK, "a")
    operations.submit("enqueue_many", {})
    assert kinds_sent(operations) == ["enqueue", "enqueue", "enqueue_many"]


def test_a_large_result_goes_alone_and_small_ones_share_an_operation():
    operations = merging_completions()
    for size in 3, 8000, 3:
        operations.submit("done", TASK | {"result": encode(bytes(size))})
    alone, merged = operations.take_requests(0)
    assert (alone.kind, merged.kind) == ("done", "done_many")
    assert merged.body == {"queue": "q", "tasks": [{"task": "t", "result": "AAAA"}] * 2}


def test_each_merged_completion_learns_the_revision():
    events = deque()
    operations = merging_completions(events)
    operations.submit("done", TASK)
    operations.submit("done", TASK)
    operations.take_requests(0)
    operations.on_answer(1, {"revision": "7", "results": ["TASK_DONE", "TASK_RUNS_AGAIN"]})
    assert [event.answer for event in events] == [{"revision": "7"}, {"revision": "7", "again": True}]


def test_gathered_completions_go_singly_if_the_latest_attach_forbids_merging():
    operations = merging_completions()
    operations.submit("done", TASK)
    operations.submit("done", TASK)
    operations.reconcile({})
    assert kinds_sent(operations) == ["done", "done"]
