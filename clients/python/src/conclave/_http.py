"""Posts JSON over HTTP/1.1. The standard library has no HTTP client for asyncio."""
import asyncio
import functools
import ipaddress
import json
import math
import os
import random
import socket
import ssl
from collections.abc import AsyncGenerator, Callable
from typing import Any, NamedTuple

from ._options import Endpoint, Options
from ._runtime import Alarm, now, run_in_thread, sockets
from ._wire import Message

# A server's JSON responses stay far below this size.
BODY_BYTES_MAX = 64 << 20
# Servers close a connection that is idle for a minute. A request that raced with that would have an unknown outcome.
IDLE_SECONDS_MAX = 30
# A server counts as silent when an answer takes this many seconds. From then on it is checked at the interval.
SILENCE_MIN = 0.2
SILENCE_CHECK_INTERVAL = 0.05

_READ_ERRORS = (OSError, EOFError, ValueError, RecursionError, asyncio.LimitOverrunError)


class NoAnswer(Exception):
    """The server gave no usable answer. It may have received the request."""


class NotSent(NoAnswer):
    """The request never left this process, or never reached its cluster."""


class Head(NamedTuple):
    status: int
    length: int | None  # This is None if the body is chunked.
    keeps_alive: bool


class _Receiver(asyncio.BufferedProtocol):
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
        self._deadline = math.inf
        self._alarm = Alarm(self._check_deadline)
        # It is told since when a call with a timeout has had no answer, and returns whether to give the server up.
        self.is_replaced_leader: Callable[[float], bool] = lambda _: False

    def is_reusable(self) -> bool:
        return not self._reader.at_eof() and not self._transport.is_closing() and now() - self._used_at < IDLE_SECONDS_MAX

    def close(self) -> None:
        self._transport.abort()

    async def post(self, path: str, request: Message, token: str, timeout: float = math.inf, cluster: str = "",
                   requires_leader: bool = False) -> tuple[int, Message]:
        """Returns the response's status and message. With `requires_leader`, a server without a leader refuses at once."""
        self._deadline = now() + timeout
        if timeout < math.inf:
            self._alarm.ring_by(min(self._deadline, now() + SILENCE_MIN))
        try:
            head = await self._send(path, request, token, cluster, requires_leader)
            message = _parse_body(head.status, await self._read_body(head))
        except _READ_ERRORS as error:
            raise NoAnswer(describe(error)) from error
        finally:
            self._deadline = math.inf
        if not head.keeps_alive:
            self.close()
        return head.status, message

    async def stream(self, path: str, request: Message, token: str, cluster: str = "") -> AsyncGenerator[tuple[int, Message], None]:
        """Yields the response's status with each of its lines."""
        try:
            head = await self._send(path, request, token, cluster)
            if head.status != 200 or head.length is not None:
                yield head.status, _parse_body(head.status, await self._read_body(head))
                return
            rest = b""
            while chunk := await self._read_chunk(BODY_BYTES_MAX - len(rest)):
                *lines, rest = (rest + chunk).split(b"\n")
                for line in filter(bytes.strip, lines):
                    yield head.status, _parse_body(head.status, line)
        except _READ_ERRORS as error:
            raise NoAnswer(describe(error)) from error

    def _check_deadline(self) -> None:
        if self._deadline == math.inf:
            return
        if now() >= self._deadline or (now() >= self._used_at + SILENCE_MIN and self.is_replaced_leader(self._used_at)):
            self._reader.set_exception(TimeoutError())
            self.close()
        else:
            self._alarm.ring_by(min(self._deadline, max(self._used_at + SILENCE_MIN, now() + SILENCE_CHECK_INTERVAL)))

    async def _send(self, path: str, request: Message, token: str, cluster: str, requires_leader: bool = False) -> Head:
        self._used_at = now()
        body = json.dumps(request)
        authorization = f"Authorization: {token}\r\n" if token else ""
        cluster_header = f"Conclave-Cluster: {cluster}\r\n" if cluster else ""
        leader_header = "Grpc-Metadata-Hasleader: true\r\n" if requires_leader else ""
        self._transport.write(f"POST {path} HTTP/1.1\r\nHost: {self._host}\r\n{authorization}{cluster_header}{leader_header}"
                              f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        return _parse_head(await self._reader.readuntil(b"\r\n\r\n"))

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


class ConnectionPool:
    """The connections to one server."""

    def __init__(self, endpoint: Endpoint, options: Options) -> None:
        self.endpoint = endpoint
        self._options = options
        self._idle: list[Connection] = []
        self._is_closed = False
        # A name may stand for several servers, so the pool stays with the first address that works.
        self._address: tuple[int, Any] | None = None

    async def take(self) -> Connection:
        while self._idle:
            connection = self._idle.pop()
            if connection.is_reusable():
                return connection
            connection.close()
        try:
            async with asyncio.timeout(self._options.attempt_timeout):
                *others, last = [self._address] if self._address else await self._resolve()
                for address in others:
                    try:
                        return await self._connect(address)
                    except OSError:
                        continue
                return await self._connect(last)
        except OSError as error:
            raise NotSent(describe(error)) from error

    def put_back(self, connection: Connection) -> None:
        if self._is_closed:
            connection.close()
        else:
            self._idle.append(connection)

    def close(self) -> None:
        self._is_closed = True
        while self._idle:
            self._idle.pop().close()

    async def _resolve(self) -> list[tuple[int, Any]]:
        def look_up() -> list[tuple[int, Any]]:
            found = socket.getaddrinfo(*self.endpoint, type=socket.SOCK_STREAM)
            return [(family, address) for family, _, _, _, address in random.SystemRandom().sample(found, len(found))]

        try:
            ipaddress.ip_address(self.endpoint.host)
        except ValueError:
            return await run_in_thread("conclave-dns", look_up).on_this_loop()
        return look_up()

    async def _connect(self, address: tuple[int, Any]) -> Connection:
        loop, tls = asyncio.get_running_loop(), self._options.tls
        # asyncio disables Nagle's algorithm only on sockets that name their protocol.
        opened = socket.socket(address[0], socket.SOCK_STREAM, socket.IPPROTO_TCP)
        sockets.add(opened)
        try:
            opened.setblocking(False)
            await loop.sock_connect(opened, address[1])
        except BaseException:
            opened.close()
            raise
        transport, receiver = await loop.create_connection(_Receiver, sock=opened, ssl=tls,
                                                           server_hostname=self.endpoint.host if tls else None)
        self._address = address
        return Connection(self.endpoint, receiver.reader, transport)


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
