"""Opens and keeps connections. It runs on the IO thread, which waits for no name server and no file."""
import asyncio
import functools
import ipaddress
import random
import socket
from collections.abc import Callable
from typing import Any

from . import _limits
from ._http import Connection, NoAnswer, NotSent, Receiver, describe
from ._options import ClusterName, Endpoint, Options
from ._replies import Reply
from ._runtime import now, run_in_thread, sockets, spawn
from ._tls import Loaded, TlsFiles
from ._wire import Message

# A socket's family, and its address.
Address = tuple[int, Any]

IDENTIFY_PATH = "/v1/endpoint/identify"
# A lookup gets this many seconds at most if an earlier result can take its place.
LOOKUP_TIMEOUT = 0.25
# Timers stand still while the machine is suspended, so the certificate is compared with the clock this often.
CERTIFICATE_CHECK_INTERVAL = 1.0


class _Lookup[T]:
    """Calls a function that may block on one thread at a time, and falls back on its last result if it fails or hangs."""

    def __init__(self, thread_name: str, function: Callable[[], T], known: T | None = None) -> None:
        self._thread_name = thread_name
        self._function = function
        self._known = known
        self._running: Reply[T] | None = None
        self._started_at = 0.0

    async def result(self, timeout: float) -> T:
        if self._running is None or self._running.done():
            self._running, self._started_at = run_in_thread(self._thread_name, self._look_up), now()
        if self._known is None:
            return await self._running.on_this_loop()
        if (seconds := self._started_at + timeout - now()) > 0:
            try:
                async with asyncio.timeout(seconds):
                    return await self._running.on_this_loop()
            except OSError:
                pass
        return self._known

    def _look_up(self) -> T:
        self._known = self._function()
        return self._known


class Spares:
    """The connections on which servers have just said that they have a leader.

    The client is about to use one of these servers, and so needs no second handshake with it. The others are closed soon.
    """

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._kept: dict[Endpoint, tuple[Connection, Address, asyncio.TimerHandle]] = {}
        self._is_closed = False

    def keep(self, endpoint: Endpoint, connection: Connection, address: Address) -> None:
        if self._is_closed or endpoint in self._kept:
            connection.close()
        else:
            self._kept[endpoint] = connection, address, asyncio.get_running_loop().call_later(self._seconds, self._drop, endpoint)

    def take(self, endpoint: Endpoint) -> tuple[Connection, Address] | None:
        if endpoint not in self._kept or not self._kept[endpoint][0].is_reusable():
            self._drop(endpoint)
            return None
        connection, address, expiry = self._kept.pop(endpoint)
        expiry.cancel()
        return connection, address

    def close(self) -> None:
        self._is_closed = True
        for endpoint in list(self._kept):
            self._drop(endpoint)

    def _drop(self, endpoint: Endpoint) -> None:
        if endpoint in self._kept:
            connection, _, expiry = self._kept.pop(endpoint)
            expiry.cancel()
            connection.close()


class Dialer:
    """Remembers the addresses of each name, and the TLS files, for the life of a client."""

    def __init__(self, options: Options) -> None:
        self.options = options
        self.spares = Spares(options.attempt_timeout)
        self._timeout = min(LOOKUP_TIMEOUT, options.attempt_timeout / 8)
        self._names: dict[Endpoint, _Lookup[list[Address]]] = {}
        self._tls = options.tls and _Lookup("conclave-tls", options.tls.renewed, options.tls.loaded)
        self._certificate_watch: asyncio.Task[None] | None = None
        self._is_closed = False

    def close(self) -> None:
        """Sessions that are closing can still connect."""
        self._is_closed = True
        self.spares.close()
        if self._certificate_watch:
            self._certificate_watch.cancel()

    def may_reuse(self, connection: Connection) -> bool:
        return connection.is_reusable() and not (self.options.tls and self.options.tls.is_superseded(connection.certificate))

    async def resolve(self, endpoint: Endpoint) -> list[Address]:
        try:
            ipaddress.ip_address(endpoint.host)
        except ValueError:
            if endpoint not in self._names:
                self._names[endpoint] = _Lookup("conclave-dns", functools.partial(_addresses_of, endpoint))
            found = await self._names[endpoint].result(self._timeout)
            return random.SystemRandom().sample(found, len(found))
        return _addresses_of(endpoint)

    async def connect(self, endpoint: Endpoint, address: Address, timeout: float | None) -> Connection:
        """The timeout is only for the first answer of the machine."""
        loop = asyncio.get_running_loop()
        tls, certificate = await self._read_tls() or (None, None)
        # asyncio disables Nagle's algorithm only on sockets that name their protocol.
        opened = socket.socket(address[0], socket.SOCK_STREAM, socket.IPPROTO_TCP)
        sockets.add(opened)
        try:
            opened.setblocking(False)
            async with asyncio.timeout(timeout):
                await loop.sock_connect(opened, address[1])
        except BaseException:
            opened.close()
            raise
        # A final dot is only for the resolver. No certificate has one.
        name = endpoint.host.removesuffix(".") if tls else None
        transport, receiver = await loop.create_connection(Receiver, sock=opened, ssl=tls, server_hostname=name)
        return Connection(endpoint, receiver.reader, transport, certificate)

    async def _read_tls(self) -> Loaded | None:
        if not (self._tls and self.options.tls):
            return None
        loaded = await self._tls.result(self._timeout)
        if loaded.certificate and not self._is_closed and (not self._certificate_watch or self._certificate_watch.done()):
            self._certificate_watch = spawn(self._watch_certificate(self.options.tls, self._tls))
        return loaded

    async def _watch_certificate(self, files: TlsFiles, lookup: _Lookup[Loaded]) -> None:
        """A client that opens no new connection would not read its files before the certificate ends."""
        while True:
            await asyncio.sleep(CERTIFICATE_CHECK_INTERVAL)
            if (certificate := files.loaded.certificate) and certificate.is_overdue():
                await lookup.result(self._timeout)


def _addresses_of(endpoint: Endpoint) -> list[Address]:
    return [(family, address) for family, _, _, _, address in socket.getaddrinfo(*endpoint, type=socket.SOCK_STREAM)]


class ConnectionPool:
    """The connections to one server. If its address was learned, each new one must first show that it leads to `learned_from`."""

    def __init__(self, endpoint: Endpoint, dialer: Dialer, learned_from: ClusterName | None = None,
                 connect_timeout: float | None = None) -> None:
        self.endpoint = endpoint
        self.learned_from = learned_from
        # A name may stand for several servers, so the pool stays with the first address that works.
        self.address: Address | None = None
        self._dialer = dialer
        self._connect_timeout = connect_timeout
        self._idle: list[Connection] = []
        self._is_closed = False

    async def take(self) -> Connection:
        while self._idle:
            connection = self._idle.pop()
            if self._dialer.may_reuse(connection):
                return connection
            connection.close()
        # Only the first connection may lead to any address of the name, and a learned address must be checked.
        if not self.address and not self.learned_from and (spare := self._dialer.spares.take(self.endpoint)):
            connection, self.address = spare
            return connection
        try:
            async with asyncio.timeout(self._dialer.options.attempt_timeout):
                *others, last = [self.address] if self.address else await self._dialer.resolve(self.endpoint)
                for address in others:
                    try:
                        return await self._connect(address, min(_limits.ADDRESS_TIMEOUT, self._dialer.options.attempt_timeout / 2))
                    except (OSError, NoAnswer):
                        continue
                return await self._connect(last, None if self.address else self._connect_timeout)
        except (OSError, NoAnswer) as error:
            raise NotSent(describe(error)) from error

    async def identify(self, timeout: float | None) -> Message:
        """Asks on a connection that nothing else is using. Raises NoAnswer."""
        connection = await self.take()
        try:
            async with asyncio.timeout(timeout):
                answer = await identify(connection)
        except BaseException as error:
            connection.close()
            if isinstance(error, TimeoutError):
                raise NoAnswer(describe(error)) from None
            raise
        self.put_back(connection)
        return answer

    def put_back(self, connection: Connection) -> None:
        if self._is_closed:
            connection.close()
        else:
            self._idle.append(connection)

    def leave_spare(self) -> None:
        """Leaves an idle connection to whoever next needs one to this endpoint."""
        if self._idle and self.address:
            self._dialer.spares.keep(self.endpoint, self._idle.pop(), self.address)

    def close(self) -> None:
        self._is_closed = True
        while self._idle:
            self._idle.pop().close()

    async def _connect(self, address: Address, timeout: float | None) -> Connection:
        connection = await self._dialer.connect(self.endpoint, address, timeout)
        try:
            if self.learned_from and cluster_in(await identify(connection)) != self.learned_from:
                raise NotSent("this learned address no longer belongs to the cluster")
            if connection.certificate and connection.certificate.has_expired():
                # In TLS 1.3, a refusal shows only after the first request, which must not be a write that is then in doubt.
                await identify(connection)
        except BaseException:
            connection.close()
            raise
        self.address = address
        return connection


async def identify(connection: Connection) -> Message:
    """Returns an empty message for an answer that is of no use."""
    status, answer = await connection.post(IDENTIFY_PATH, b"{}")
    is_well_formed = isinstance(answer.get("voters", 0), int) and isinstance(answer.get("voter_id", ""), str)
    return answer if status == 200 and is_well_formed else {}


def cluster_in(identity: Message) -> ClusterName | None:
    return ClusterName.parse(f"{identity.get('cluster_id')}-{identity.get('generation')}") if identity else None
