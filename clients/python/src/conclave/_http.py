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

from ._options import Endpoint
from ._runtime import now
from ._wire import Message

# A server's JSON responses stay far below this size.
BODY_BYTES_MAX = 64 << 20
# Servers close a connection that is idle for a minute. A request that raced with that would have an unknown outcome.
IDLE_SECONDS_MAX = 30

_to_json = json.JSONEncoder(separators=(",", ":"), check_circular=False).encode
_READ_ERRORS = (OSError, EOFError, ValueError, RecursionError, asyncio.LimitOverrunError)


class NoAnswer(Exception):
    """The server gave no usable answer. It may have received the request."""


class NotSent(NoAnswer):
    """The request never left this process, or never reached its cluster."""


class Head(NamedTuple):
    status: int
    length: int | None  # This is None if the body is chunked.
    keeps_alive: bool


class Receiver(asyncio.BufferedProtocol):
    """Receives into a buffer of its own. asyncio's streams allocate 256 KiB for each read, which costs more than the read."""

    def __init__(self) -> None:
        self.reader = asyncio.StreamReader()
        self._buffer = memoryview(bytearray(16 << 10))

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.reader.set_transport(transport)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        self.reader.feed_data(self._buffer[:nbytes])

    def eof_received(self) -> None:
        self.reader.feed_eof()

    def connection_lost(self, error: Exception | None) -> None:
        # After any other error, a response that has already arrived can still be read.
        if isinstance(error, ssl.SSLError):
            self.reader.set_exception(error)
        else:
            self.reader.feed_eof()


class Connection:
    def __init__(self, endpoint: Endpoint, reader: asyncio.StreamReader, transport: asyncio.WriteTransport) -> None:
        self._host = str(endpoint)
        self._reader = reader
        self._transport = transport
        self._used_at = now()

    def is_reusable(self) -> bool:
        return not self._reader.at_eof() and not self._transport.is_closing() and now() - self._used_at < IDLE_SECONDS_MAX

    def close(self) -> None:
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

    async def stream(self, path: str, body: bytes, headers: str = "") -> AsyncGenerator[tuple[int, Message], None]:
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
        return _parse_head(await self._reader.readuntil(b"\r\n\r\n"))

    async def _read_lines(self, head: Head) -> AsyncGenerator[list[bytes], None]:
        """Yields the whole lines of each piece of the body."""
        rest, left = bytearray(), head.length
        while left != 0:
            if left is None:
                if not (piece := await self._read_chunk(BODY_BYTES_MAX - len(rest))):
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
        while chunk := await self._read_chunk(BODY_BYTES_MAX - len(body)):
            body += chunk
        return bytes(body)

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
    length = None if b"chunked" in fields.get(b"transfer-encoding", b"") else int(fields.get(b"content-length", 0))
    if not 0 <= (length or 0) <= BODY_BYTES_MAX:
        raise ValueError("the body is too large")
    return Head(int(first[9:12]), length, fields.get(b"connection") != b"close")


def _parse_body(status: int, body: bytes) -> Message:
    if body.startswith(b"{"):
        message: Message = json.loads(body.decode())
        return message
    if status == 200:
        raise ValueError("it is not a JSON object")
    # Proxies, and the server's own HTTP layer, explain their errors in plain text.
    return {"message": f"HTTP {status}: " + " ".join(body[:300].decode(errors="replace").split())}
