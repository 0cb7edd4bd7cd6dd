"""Relays gRPC connections to servers, and lets only a given number of calls through, so that a client can be killed at any call."""
import contextlib
import socket
import threading

PREFACE_BYTES = 24
FRAME_HEADER_BYTES = 9
HEADERS_FRAME = 1


def read_exactly(connection, size):
    data = connection.recv(size, socket.MSG_WAITALL) if size else b""
    if len(data) < size:
        raise ConnectionError
    return data


class Relay:
    def __init__(self):
        self._lock = threading.Lock()
        self._calls_left = 0
        self._listeners = {}

    def allow(self, calls):
        with self._lock:
            self._calls_left = calls

    def is_holding(self):
        return self._calls_left < 0

    def to(self, endpoint):
        """Returns the address that leads to the endpoint."""
        if endpoint not in self._listeners:
            self._listeners[endpoint] = socket.create_server(("127.0.0.1", 0))
            threading.Thread(target=self._accept, args=(endpoint,), daemon=True).start()
        return f"127.0.0.1:{self._listeners[endpoint].getsockname()[1]}"

    def close(self):
        for listener in self._listeners.values():
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def _accept(self, endpoint):
        host, port = endpoint.rsplit(":", 1)
        with contextlib.suppress(OSError):
            while True:
                client = self._listeners[endpoint].accept()[0]
                server = socket.create_connection((host, int(port)))
                for side in (client, server):
                    side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self._relay, args=(client, server), daemon=True).start()

    def _relay(self, client, server):
        answers = threading.Thread(target=self._relay_answers, args=(server, client), daemon=True)
        answers.start()
        with client, server:
            with contextlib.suppress(OSError):
                self._relay_calls(client, server)
            with contextlib.suppress(OSError):
                server.shutdown(socket.SHUT_RDWR)
            answers.join()

    def _relay_calls(self, client, server):
        server.sendall(read_exactly(client, PREFACE_BYTES))
        is_held = False
        while True:
            header = read_exactly(client, FRAME_HEADER_BYTES)
            frame = header + read_exactly(client, int.from_bytes(header[:3], "big"))
            if header[3] == HEADERS_FRAME and not is_held:
                with self._lock:
                    self._calls_left -= 1
                    is_held = self._calls_left < 0
            if not is_held:
                server.sendall(frame)

    @staticmethod
    def _relay_answers(server, client):
        with contextlib.suppress(OSError):
            while data := server.recv(65536):
                client.sendall(data)
