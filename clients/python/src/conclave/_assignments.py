"""Tracks which pool items or queue tasks a session owns. This module does no IO."""
from collections import deque
from typing import NamedTuple

from ._operations import ItemsUpdated
from ._wire import Message, int_field


class AssignmentId(NamedTuple):
    source: str  # the pool or queue
    name: str
    token: int


class Changes(NamedTuple):
    lost: list[AssignmentId]
    assigned: dict[AssignmentId, Message]
    wanted: list[AssignmentId]
    # The newest values of earlier assignments. Those from a full list may be unchanged.
    values: dict[AssignmentId, Message]


class Assignments:
    def __init__(self) -> None:
        self._known: set[AssignmentId] = set()
        self._returned: deque[tuple[int, AssignmentId]] = deque()

    def on_returned(self, assignment: AssignmentId, revision: int) -> None:
        """The assignment stays known until the event stream reaches the revision, or an older list would start it again."""
        self._returned.append((revision, assignment))

    def apply(self, update: ItemsUpdated) -> Changes:
        source = update.items["pool"]

        def listed(part: str) -> dict[AssignmentId, Message]:
            return {AssignmentId(source, item["item"], int_field(item, "token")): item for item in update.items.get(part, ())}

        while self._returned and self._returned[0][0] <= update.revision:
            self._known.discard(self._returned.popleft()[1])
        owned = listed("yours")
        lost = list(listed("lost"))
        if update.items.get("whole"):
            lost += [known for known in self._known if known.source == source and known not in owned]
        assigned = {assignment: item for assignment, item in owned.items() if assignment not in self._known}
        self._known.difference_update(lost)
        self._known.update(assigned)
        values = {assignment: item for assignment, item in owned.items() if assignment not in assigned} | listed("changed")
        return Changes(lost, assigned, list(listed("wanted")), values)
