"""Posts JSON over HTTP/1.1. The standard library has no HTTP client for asyncio."""
import asyncio
import contextlib
import errno
import functools
import json
import os
import ssl
from collections.abc import AsyncGenerator, Callable
from typing import NamedTuple

from . import _limits
from ._certificate import Certificate
from ._options import Endpoint
from ._runtime import now
from ._wire import Message

# A server's JSON responses stay far below this size.
BODY_BYTES_MAX = 64 << 20
# Responses that only inform, such as 103, may come before the real one.
HEADS_MAX = 16

_to_json = json.JSONEncoder(separators=(",", ":"), check_circular=False).encode
_READ_ERRORS = (OSError, EOFError, ValueError, RecursionError, asyncio.LimitOverrunError)


class NoAnswer(Exception):
    """The server gave no usable answer. It may have received the request."""


class NotSent(NoAnswer):
    """The request never left this process, or never reached its cluster."""


class TooSlow(NoAnswer):
    """The call was still advancing when its caller's time was up."""


class Head(NamedTuple):
    status: int
    length: int | None  # This is None if the body is chunked, or ends with the connection.
    is_chunked: bool
    keeps_alive: bool


class Reader(asyncio.StreamReader):
    on_bytes: Callable[[], None] | None = None


class Receiver(asyncio.BufferedProtocol):
    """Receives into a buffer of its own. asyncio's streams allocate 256 KiB for each read, which costs more than the read."""

    def __init__(self) -> None:
        self.reader = Reader()
        self._buffer = memoryview(bytearray(16 << 10))

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.reader.set_transport(transport)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        self.reader.feed_data(self._buffer[:nbytes])
        if self.reader.on_bytes:
            self.reader.on_bytes()

    def eof_received(self) -> None:
        self.reader.feed_eof()

    def connection_lost(self, error: Exception | None) -> None:
        # After any other error, a response that has already arrived can still be read.
        if isinstance(error, ssl.SSLError):
            self.reader.set_exception(error)
        else:
            self.reader.feed_eof()


class Connection:
    def __init__(self, endpoint: Endpoint, reader: Reader, transport: asyncio.WriteTransport,
                 certificate: Certificate | None = None) -> None:
        self.certificate = certificate
        self._host = str(endpoint)
        self._reader = reader
        self._transport = transport
        self._used_at = now()

    def is_reusable(self) -> bool:
        return not self._reader.at_eof() and not self._transport.is_closing() and now() - self._used_at < _limits.IDLE_MAX

    def report_bytes_to(self, on_bytes: Callable[[], None] | None) -> None:
        """Each byte is a sign of life, because a large message can take long."""
        self._reader.on_bytes = on_bytes

    def close(self) -> None:
        self._reader.on_bytes = None
        self._transport.abort()

    def time_out(self) -> None:
        self._reader.set_exception(TimeoutError())
        self._transport.abort()

    async def post(self, path: str, body: bytes, headers: str = "") -> tuple[int, Message]:
        """Returns the response's status and message."""
        try:
            head = await self._send(path, body, headers)
            message = _parse_body(head.status, await self._read_body(head))
        except _READ_ERRORS as error:
            raise NoAnswer(describe(error)) from error
        if not head.keeps_alive:
            self.close()
        return head.status, message

    async def post_batch(self, body: bytes, headers: str, on_line: Callable[[int, int, Message], None]) -> tuple[int, Message] | None:
        """Passes on the index, status and message of each line as it comes. Returns the status and message if the batch is refused."""
        refusal = None
        try:
            head = await self._send("/v1/batch", body, headers)
            if head.status != 200:
                refusal = head.status, _parse_body(head.status, await self._read_body(head))
            else:
                async with contextlib.aclosing(self._read_lines(head)) as pieces:
                    async for lines in pieces:
                        for line in lines:
                            index, status, message = line.split(b" ", 2)
                            on_line(int(index), int(status), _parse_body(int(status), message))
        except _READ_ERRORS as error:
            raise NoAnswer(describe(error)) from error
        if not head.keeps_alive:
            self.close()
        return refusal

    async def stream(self, path: str, body: bytes, headers: str = "") -> AsyncGenerator[tuple[int, Message]]:
        """Yields the response's status with each of its lines."""
        try:
            head = await self._send(path, body, headers)
            if head.status != 200:
                yield head.status, _parse_body(head.status, await self._read_body(head))
                return
            async with contextlib.aclosing(self._read_lines(head)) as pieces:
                async for lines in pieces:
                    for line in filter(bytes.strip, lines):
                        yield head.status, _parse_body(head.status, line)
        except _READ_ERRORS as error:
            raise NoAnswer(describe(error)) from error

    async def _send(self, path: str, body: bytes, headers: str) -> Head:
        self._used_at = now()
        self._transport.write(f"POST {path} HTTP/1.1\r\nHost: {self._host}\r\n{headers}Content-Type: application/json\r\n"
                              f"Content-Length: {len(body)}\r\n\r\n".encode() + body)
        for _ in range(HEADS_MAX):
            if (head := _parse_head(await self._reader.readuntil(b"\r\n\r\n"))).status >= 200:
                return head
        raise ValueError("it only informs, and never answers")

    async def _read_lines(self, head: Head) -> AsyncGenerator[list[bytes]]:
        """Yields the whole lines of each piece of the body."""
        rest, left = bytearray(), head.length
        while left != 0:
            if left is None:
                if not (piece := await self._read_piece(head, BODY_BYTES_MAX - len(rest))):
                    return
            elif piece := await self._reader.read(left):
                left -= len(piece)
            else:
                raise EOFError
            *lines, unfinished = piece.split(b"\n")
            if lines:
                lines[0] = bytes(rest + lines[0])
                rest.clear()
                yield lines
            rest += unfinished

    async def _read_body(self, head: Head) -> bytes:
        if head.length is not None:
            return await self._reader.readexactly(head.length)
        body = bytearray()
        while chunk := await self._read_piece(head, BODY_BYTES_MAX - len(body)):
            body += chunk
        return bytes(body)

    async def _read_piece(self, head: Head, size_max: int) -> bytes:
        """Reads on in a body of unknown length, and returns nothing at its end."""
        if head.is_chunked:
            return await self._read_chunk(size_max)
        if size_max <= 0:
            raise ValueError("the body is too large")
        return await self._reader.read(size_max)

    async def _read_chunk(self, size_max: int) -> bytes:
        size = int((await self._reader.readuntil(b"\r\n")).partition(b";")[0], 16)
        if not 0 <= size <= size_max:
            raise ValueError("the body is too large")
        chunk = await self._reader.readexactly(size)
        # Trailers may follow the last chunk.
        while await self._reader.readuntil(b"\r\n") != b"\r\n":
            if size > 0:
                raise ValueError("a chunk is longer than it says")
        return chunk


def body_of(request: Message) -> bytes:
    """The result is one line."""
    return _to_json(request).encode()


def header_lines(token: str, cluster: str, requires_leader: bool = False) -> str:
    """With `requires_leader`, a server without a leader refuses at once."""
    return ((f"Authorization: {token}\r\n" if token else "") + (f"Conclave-Cluster: {cluster}\r\n" if cluster else "")
            + ("Grpc-Metadata-Hasleader: true\r\n" if requires_leader else ""))


def describe(error: BaseException) -> str:
    """Says in words why a server could not be used."""
    if isinstance(error, TimeoutError):
        return "no answer in time"
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not trusted: {error.verify_message}"
    if isinstance(error, ssl.SSLError):
        return f"TLS failed: {error.reason}"
    if isinstance(error, EOFError | ConnectionResetError | BrokenPipeError):
        return "it closed the connection (if it always does, check the TLS options)"
    if isinstance(error, ConnectionError) and error.errno:
        return os.strerror(error.errno)
    if isinstance(error, OSError) and error.errno in (errno.EMFILE, errno.ENFILE):
        return "this process has run out of file descriptors; each watch needs one, so watch prefixes, or raise `ulimit -n`"
    if isinstance(error, OSError | NoAnswer):
        return str(error)
    return f"its response cannot be read: {error}"


@functools.lru_cache(maxsize=64)  # Most heads differ only in the length of the body.
def _parse_head(head: bytes) -> Head:
    first, *lines = head.lower().split(b"\r\n")
    if not first.startswith(b"http/1."):
        raise ValueError("it is not HTTP/1.1")
    fields = {name: value.strip() for name, _, value in (line.partition(b":") for line in lines)}
    status, is_chunked = int(first[9:12]), b"chunked" in fields.get(b"transfer-encoding", b"")
    length = None if is_chunked or b"content-length" not in fields else int(fields[b"content-length"])
    if not 0 <= (length or 0) <= BODY_BYTES_MAX:
        raise ValueError("the body is too large")
    keeps_alive = first.startswith(b"http/1.1") and b"close" not in fields.get(b"connection", b"") and (is_chunked or length is not None)
    return Head(status, 0 if status in (204, 304) else length, is_chunked, keeps_alive)


def _parse_body(status: int, body: bytes) -> Message:
    if body.startswith(b"{"):
        message: Message = json.loads(body.decode())
        return message
    if status == 200:
        raise ValueError("it is not a JSON object")
    # Proxies, and the server's own HTTP layer, explain their errors in plain text.
    return {"message": f"HTTP {status}: " + " ".join(body[:300].decode(errors="replace").split())}
