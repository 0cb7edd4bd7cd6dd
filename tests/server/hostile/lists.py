"""Clients that list all keys over gRPC and discard the response, which is too large for a library to hold."""
import selectors
import socket
import struct
import threading

DATA, HEADERS, RESET, SETTINGS, WINDOW_UPDATE = 0, 1, 3, 4, 8
END_STREAM, END_HEADERS, ACK = 1, 4, 1
WINDOW_BYTES = 1 << 30
SILENCE_SECONDS_MAX = 300


def frame(kind, flags, stream, body=b""):
    return struct.pack(">I", len(body))[1:] + struct.pack(">BBI", kind, flags, stream) + body


def header_text(text):
    """Encodes up to 254 bytes as HPACK does."""
    return bytes([len(text)] if len(text) < 127 else [127, len(text) - 127]) + text


def range_of_everything(stream, token=b"", prefix=b""):
    """With a token, it lists only the short prefix, which ends with a slash."""
    fields = [(b":method", b"POST"), (b":scheme", b"http"), (b":path", b"/etcdserverpb.KV/Range"), (b":authority", b"here"),
              (b"content-type", b"application/grpc"), (b"te", b"trailers"), *([(b"token", token)] if token else [])]
    head = b"".join(b"\x00" + header_text(name) + header_text(value) for name, value in fields)
    begin, end = (prefix, prefix[:-1] + b"0") if token else (b"\x00", b"\x00")
    request = bytes([0x0a, len(begin)]) + begin + bytes([0x12, len(end)]) + end
    return frame(HEADERS, END_HEADERS, stream, head) + frame(DATA, END_STREAM, stream, struct.pack(">BI", 0, len(request)) + request)


class Reader:
    """One connection, with one list at a time."""

    def __init__(self, host, port, team=()):
        self.team = team
        self.socket = socket.create_connection((host, port), timeout=SILENCE_SECONDS_MAX)
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0, struct.pack(">HI", 4, WINDOW_BYTES))
                            + frame(SETTINGS, ACK, 0) + frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", WINDOW_BYTES)))
        self.stream = -1
        self.size = 0
        self.head = b""
        self.to_skip = 0

    def ask(self):
        credit = frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", self.size)) if self.size else b""
        self.stream += 2
        self.size = 0
        self.socket.sendall(credit + range_of_everything(self.stream, *self.team))

    def read(self, buffer):
        """Returns whether the list has ended."""
        count = self.socket.recv_into(buffer)
        if count == 0:
            raise ConnectionError("the server closed the connection")
        at, has_ended = self.to_skip, False
        while at < count:
            wanted = 9 - len(self.head)
            self.head += buffer[at:min(at + wanted, count)]
            at = min(at + wanted, count)
            if len(self.head) == 9:
                size, kind, flags = int.from_bytes(self.head[:3], "big"), self.head[3], self.head[4]
                self.head = b""
                at += size
                self.size += size if kind == DATA else 0
                has_ended |= kind == RESET or (kind == HEADERS and flags & END_STREAM != 0)
        self.to_skip = at - count
        return has_ended


def list_everything(addresses, readers, stop: threading.Event | None = None, team=()):
    """Each reader lists once, or again and again until `stop`. Returns the sizes of the responses that have ended.

    `team` is a token and a prefix.
    """
    sizes = []
    buffer = bytearray(1 << 20)
    clients = [Reader(*addresses[number % len(addresses)], team) for number in range(readers)]
    try:
        with selectors.DefaultSelector() as selector:
            for client in clients:
                selector.register(client.socket, selectors.EVENT_READ, client)
                client.ask()
            while selector.get_map() and not (stop and stop.is_set()):
                ready = selector.select(SILENCE_SECONDS_MAX)
                if not ready:
                    raise TimeoutError("no list makes progress")
                for key, _ in ready:
                    if not key.data.read(buffer):
                        continue
                    sizes.append(key.data.size)
                    if stop:
                        key.data.ask()
                    else:
                        selector.unregister(key.fileobj)
    finally:
        for client in clients:
            client.socket.close()
    return sizes
