"""What the objects of the threaded and the asyncio interface have in common."""
import concurrent.futures
import json
from collections.abc import AsyncGenerator, Coroutine, Generator
from typing import Any, cast

from ._grant import Grant
from ._runtime import now
from ._wire import Value, as_bytes
from ._work import Work


class Guard:
    """A lock, term, item or task, with its `name` and fencing `token`. It is true while the work may continue."""

    def __init__(self, grant: Grant) -> None:
        self._grant = grant
        self.name = grant.name
        # The fencing token, which is higher than that of every earlier owner.
        self.token = grant.token

    @property
    def remaining(self) -> float:
        """The seconds until the session could expire. This is a good timeout for a call to the resource that you change."""
        loss = self._grant.loss()
        return 0.0 if loss and loss.reason != "IN_JEOPARDY" else max(0.0, self._grant.core.safe_until - now())

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.name!r}, token {self.token}>"


class Assigned(Guard):
    """An item or task, with its key and the value that the key had when it was assigned."""

    def __init__(self, work: Work) -> None:
        super().__init__(work.grant)
        self.key = f"{work.source}/{self.name}"
        self.value = work.value

    def json(self) -> Any:
        """Returns the value, decoded from JSON."""
        return json.loads(self.value)


class AssignedItem(Assigned):
    def __init__(self, work: Work) -> None:
        super().__init__(work)
        self.prepared: Any = work.prepared
        self._revision_seen = 0

    def _has_new_value(self) -> bool:
        new = self._grant.new_value
        return new is not None and new[1] > self._revision_seen

    def _take_new_value(self) -> bool:
        new = self._grant.new_value
        if new is None or new[1] <= self._revision_seen:
            return False
        self.value, self._revision_seen = new
        return True


class OfferedItem:
    """It is no Guard, because the worker does not own the item yet."""

    def __init__(self, work: Work) -> None:
        self.name, self.key, self.value = work.grant.name, work.key, work.value
        self._values = cast(list[object], work.prepared)

    def json(self) -> Any:
        """Returns the value, decoded from JSON."""
        return json.loads(self.value)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.name!r}>"

    def _keep(self, prepared: object) -> None:
        if isinstance(prepared, Coroutine):
            check_finished(prepared)
        self._values.append(prepared)


class AssignedTask(Assigned):
    def __init__(self, work: Work) -> None:
        super().__init__(work)
        self.queue = work.source
        # The first attempt has the number 1.
        self.attempt = work.failed_attempts + 1
        self.headers = work.headers
        # A unit test's task has the queue, name and outcome of each task that it has waited for.
        self._made_awaited: list[tuple[str, str, bytes | Exception]] | None = None

    @property
    def result(self) -> bytes | None:
        """The result that set_result() has set in this attempt, or None."""
        return self._grant.result

    def set_result(self, value: Value) -> None:
        """Sets the result that is stored when the function returns, if the queue has the setting `keep_result`.

        If it has more than 16 KiB, the task is still done, and callers that ask for the result get RESULT_TOO_LARGE.
        """
        self._grant.result = as_bytes(value)


def grant_of(guard: Guard | None) -> Grant | None:
    if guard is None:
        return None
    if not isinstance(guard, Guard):
        raise TypeError(f"a guard is a held lock, a term, an item or a task, not {type(guard).__name__}")
    return guard._grant


def check_finished(result: object) -> None:
    """Refuses a result that stands for work yet to be done. Otherwise a task would count as done although it never ran."""
    if result is None:
        return
    if isinstance(result, Coroutine):
        result.close()
        raise TypeError("the function returned a coroutine that nobody awaits; only conclave.aio takes async functions")
    if isinstance(result, Generator | AsyncGenerator | concurrent.futures.Future):
        raise TypeError(f"the function must finish its work before it returns, but its result is of type {type(result).__name__}")
