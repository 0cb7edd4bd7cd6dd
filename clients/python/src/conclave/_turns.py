"""Decides which of a client's callers may claim a lock now, and with which of the client's sessions. This module does no IO.

A session can have one claim on a name, so callers that hold a lock together need a session each. A caller waits here, without a
session, while the client's own claims already reach the caller's limit. As at the server, later callers never overtake it.
"""
import itertools
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

# Each session needs two connections, and a process often has no more than 1,024 descriptors.
HOLDERS_PER_CLIENT_MAX = 256


@dataclass(eq=False)
class Turn:
    name: str
    at_once: int
    on_start: Callable[[int], None]  # This gets the number of the session.
    session: int | None = None


@dataclass
class _Line:
    sessions: set[int] = field(default_factory=set)
    waiting: deque[Turn] = field(default_factory=deque)


class Turns:
    def __init__(self) -> None:
        self._lines: dict[str, _Line] = {}

    def enter(self, turn: Turn) -> None:
        self._lines.setdefault(turn.name, _Line()).waiting.append(turn)
        self._advance(turn.name)

    def leave(self, turn: Turn) -> None:
        line = self._lines[turn.name]
        if turn.session is None:
            line.waiting.remove(turn)
        else:
            line.sessions.remove(turn.session)
        self._advance(turn.name)

    def _advance(self, name: str) -> None:
        line = self._lines[name]
        while line.waiting and len(line.sessions) < min(line.waiting[0].at_once, HOLDERS_PER_CLIENT_MAX):
            turn = line.waiting.popleft()
            turn.session = next(number for number in itertools.count() if number not in line.sessions)
            line.sessions.add(turn.session)
            turn.on_start(turn.session)
        if not line.sessions:
            del self._lines[name]
