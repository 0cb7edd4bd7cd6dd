"""Gives a worker's slots to its jobs, in the order of their arrival. It runs on the IO thread."""
import asyncio
from collections import OrderedDict
from collections.abc import Callable


class ReadyLine[J]:
    """`begin` gets each job that has been given a slot. It must not raise."""

    def __init__(self, slots: int, begin: Callable[[J], None]) -> None:
        self._slots = slots
        self._begin = begin
        self._waiting: OrderedDict[J, None] = OrderedDict()
        self._holders: set[J] = set()
        self._is_fill_due = False

    @property
    def is_full(self) -> bool:
        """A job that came now would have to wait for another to end."""
        return len(self._holders) + len(self._waiting) >= self._slots

    def add(self, job: J) -> None:
        self._waiting[job] = None
        self._fill_soon()

    def is_waiting(self, job: J) -> bool:
        return job in self._waiting

    def remove(self, job: J) -> None:
        """Frees the job's slot or its place in the line, if it has one."""
        self._holders.discard(job)
        self._waiting.pop(job, None)
        if self._waiting:
            self._fill_soon()

    def recover(self) -> None:
        self._fill()

    def _fill_soon(self) -> None:
        """Waits for the loop's next turn, or a function that has just called drain() could be followed by another in its slot."""
        if not self._is_fill_due:
            asyncio.get_running_loop().call_soon(self._fill)
            self._is_fill_due = True

    def _fill(self) -> None:
        self._is_fill_due = False
        while self._waiting and len(self._holders) < self._slots:
            # The job leaves the line last, so that it is not lost if memory runs out.
            job = next(iter(self._waiting))
            self._holders.add(job)
            del self._waiting[job]
            self._begin(job)
