"""The resource that the workers of languages_test.py visit, and that judges them.

A visit is a connection with lines of "WHAT TOKEN ID SUBJECT", each answered by "ok" or "stale". WHAT is "enter", "write" or "leave".
"""
import collections
import contextlib
import math
import socketserver
import threading
import time
from collections.abc import Iterator

# A process that could not run has a second to notice its loss. The rest is for a busy machine.
GRACE = 3.0
# If this process stands still for so long, the order in which it reads lines says nothing about the workers.
STALL_MIN = 0.5
TICK = 0.05

Visit = tuple[str, int]  # the subject and the token


class Resource:
    """Refuses a token that is below the highest of its subject, and notes two kinds of violation.

    A visit that is still going on when a higher token has entered is an overlap, unless its process could not run just before.

    Such a process can be stopped between its check and its write, so one late line is refused silently. If the same visit writes again,
    its library has said "go on" after the successor had entered, and no timing excuses that. Visits to items are exempt from this second
    rule, because they make no checks and wait to be told.
    """

    def __init__(self) -> None:
        self._mutex = threading.Lock()
        self._inside: set[Visit] = set()
        self._late_visits: set[Visit] = set()
        self._excused_until: dict[str, float] = collections.defaultdict(float)  # by visitor
        self._all_excused_until = 0.0
        self._ticked_at = math.inf
        self.highest: collections.Counter[str] = collections.Counter()
        self.visitors: dict[Visit, str] = {}
        self.writes: collections.Counter[tuple[str, str]] = collections.Counter()  # by language and kind
        self.refused = 0
        self.stalls = 0
        self.violations: list[str] = []

    def ask(self, what: str, token: str, visitor: str, subject: str) -> str:
        with self._mutex:
            visit, kind = (subject, int(token)), subject.partition("/")[0]
            if what == "leave":
                self._inside.discard(visit)
                return "ok"
            if what == "enter":
                if visit in self.visitors:
                    self.violations.append(f"{visitor} enters {subject} with {token}, which {self.visitors[visit]} has used")
                self.visitors[visit] = visitor
                self._inside.add(visit)
                self.highest[subject] = max(self.highest[subject], int(token))
                self._look_for_overlaps()
            if int(token) == self.highest[subject]:
                self.writes[visitor.partition(".")[0], kind] += 1
                return "ok"
            self.refused += 1
            if visit in self._late_visits and kind != "item":
                self.violations.append(f"{visitor} goes on at {subject} with {token} after {self.highest[subject]} has entered")
                return "stale"
            self._late_visits.add(visit)
            return "ok"

    def is_visited(self, subject: str) -> bool:
        with self._mutex:
            return (subject, self.highest[subject]) in self._inside

    @contextlib.contextmanager
    def excusing(self, visitor: str) -> Iterator[None]:
        """The visitor's process cannot run during the block."""
        self._excused_until[visitor] = math.inf
        yield
        self._excused_until[visitor] = time.monotonic() + GRACE

    def tick(self) -> None:
        with self._mutex:
            self._look_for_overlaps()
            self._ticked_at = time.monotonic()

    def _look_for_overlaps(self) -> None:
        now = time.monotonic()
        if now - self._ticked_at > STALL_MIN:
            self.stalls += 1
            self._all_excused_until, self._ticked_at = now + GRACE, now
        for subject, token in [visit for visit in self._inside if visit[1] < self.highest[visit[0]]]:
            visitor = self.visitors[subject, token]
            if now > max(self._excused_until[visitor], self._all_excused_until):
                self._inside.remove((subject, token))
                self.violations.append(f"{visitor} can run, and is at {subject} with {token} after {self.highest[subject]} has entered")


def check_the_judge() -> None:
    def violations_after(*lines: str) -> int:
        for line in lines:
            resource.ask(*line.split())
        return len(resource.violations)

    resource = Resource()
    assert violations_after("enter 1 a lock", "leave 1 a lock", "enter 2 a lock") == 0
    with resource.excusing("a"):
        assert (violations_after("enter 3 b lock", "write 2 a lock"), resource.refused) == (0, 1)
        assert violations_after("write 2 a lock", "leave 2 a lock") == 1
    assert violations_after("enter 3 c lock") == 2
    assert violations_after("enter 4 d lock") == 3


@contextlib.contextmanager
def serving(resource: Resource, host: str) -> Iterator[str]:
    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            words: list[str] = []
            with contextlib.suppress(OSError):
                for line in self.rfile:
                    words = line.decode().split()
                    self.wfile.write(resource.ask(*words).encode() + b"\n")
            # A process that ends says no farewell.
            if words:
                resource.ask("leave", *words[1:])

    class Listener(socketserver.ThreadingTCPServer):
        daemon_threads = True
        request_queue_size = 128

        def service_actions(self) -> None:
            resource.tick()

    with Listener((host, 0), Handler) as listener:
        threading.Thread(target=listener.serve_forever, args=(TICK,), daemon=True).start()
        try:
            yield f"{host}:{listener.server_address[1]}"
        finally:
            listener.shutdown()
