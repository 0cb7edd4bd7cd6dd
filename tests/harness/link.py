"""A bad network between a client and the test's own servers: slow, stalled in one direction, or breaking at a given byte."""
import contextlib
import math
import random
import threading
import time

PIECE_BYTES = 8192


class Direction:
    """All connections share its rate."""

    def __init__(self):
        self.rate = math.inf  # in bytes a second
        self.bytes = 0
        self.breaks = 0
        self._break_at = math.inf
        self._gap_max = 0
        self._free_at = 0.0
        self._mutex = threading.Lock()
        self._is_flowing = threading.Event()
        self._is_flowing.set()

    def break_after(self, count):
        """The connection that carries the byte after these is cut there."""
        self._break_at = self.bytes + count

    @contextlib.contextmanager
    def breaking(self, gap_max):
        """Breaks again and again, each time after fewer bytes than this."""
        self._gap_max = gap_max
        self.break_after(0)
        try:
            yield
        finally:
            self._gap_max = 0

    @contextlib.contextmanager
    def stalled(self):
        """Nothing is lost, so what was given up meanwhile still arrives afterwards."""
        self._is_flowing.clear()
        try:
            yield
        finally:
            self._is_flowing.set()

    def carry(self, source):
        while data := source.recv(PIECE_BYTES if self.rate < math.inf else 8 * PIECE_BYTES):
            self._is_flowing.wait()
            with self._mutex:
                passed = data[:max(min(len(data), self._break_at - self.bytes), 0)]
                self.bytes += len(passed)
                if len(passed) < len(data):
                    self.breaks += 1
                    self.break_after(random.randrange(self._gap_max) if self._gap_max else math.inf)
                # The credit makes up for threads that wake late on a busy machine.
                self._free_at = due = max(self._free_at, time.monotonic() - 0.1) + len(passed) / self.rate
            if (wait := due - time.monotonic()) > 0:
                time.sleep(wait)
            yield passed
            if len(passed) < len(data):
                return


class Link:
    """Give `pieces` to any number of proxies."""

    def __init__(self):
        self.up, self.down = Direction(), Direction()

    def pieces(self, source, is_request):
        return (self.up if is_request else self.down).carry(source)
