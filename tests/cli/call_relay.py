"""Relays gRPC connections to servers, and lets only a given number of calls through, so that a client can be killed at any call."""
import socket
import threading

from harness.proxy import Proxy

PREFACE_BYTES = 24
FRAME_HEADER_BYTES = 9
DATA_FRAME, HEADERS_FRAME = 0, 1


def read_exactly(connection, size):
    data = connection.recv(size, socket.MSG_WAITALL) if size else b""
    if len(data) < size:
        raise ConnectionError
    return data


def frames_of(connection):
    while True:
        header = read_exactly(connection, FRAME_HEADER_BYTES)
        yield header + read_exactly(connection, int.from_bytes(header[:3], "big"))


class Relay:
    def __init__(self):
        self._lock = threading.Lock()
        self._calls_left = 0
        self._proxies = {}

    def allow(self, calls):
        with self._lock:
            self._calls_left = calls

    def is_holding(self):
        return self._calls_left < 0

    def to(self, endpoint):
        """Returns the address that leads to the endpoint."""
        if endpoint not in self._proxies:
            self._proxies[endpoint] = Proxy([endpoint], pieces=self._pieces)
        return self._proxies[endpoint].endpoint

    def close(self):
        for proxy in self._proxies.values():
            proxy.close()

    def _pieces(self, source, is_request):
        if is_request:
            yield read_exactly(source, PREFACE_BYTES)
        yield from (self.pass_calls if is_request else self.pass_answers)(frames_of(source))

    def pass_calls(self, frames):
        """Yields those of a client's frames that reach the server."""
        is_held = False
        for frame in frames:
            if frame[3] == HEADERS_FRAME and not is_held:
                with self._lock:
                    self._calls_left -= 1
                    is_held = self._calls_left < 0
            if not is_held:
                yield frame

    def pass_answers(self, frames):
        return frames
