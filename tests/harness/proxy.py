"""A TCP proxy that injects network faults between a client under test and the test's own servers."""
import contextlib
import itertools
import os
import socket
import threading

from harness import GIVEN_ADDRESSES_ONLY, HOST

# A client that has learned the servers' own addresses would bypass the proxy when that cuts it off.
os.environ.update(GIVEN_ADDRESSES_ONLY)


def _shut(*connections):
    for connection in connections:
        with contextlib.suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)


def as_it_comes(source, is_request):
    while data := source.recv(65536):
        yield data


class Proxy:
    """Sends each new connection to the next of the targets, like a load balancer. A target is a server or an endpoint.

    `pieces` reads one direction of a connection, and yields what is passed on. It may block or drop data, and its end cuts the connection.
    A step is one such piece in either direction. At step `cut_at`, the data is lost and its connection is cut.
    """

    def __init__(self, targets, cut_at=0, pieces=as_it_comes, listen=(HOST, 0)):
        self.cut_at = cut_at
        self.steps = 0
        self.most_connections = 0  # at one time
        # The response to the next request that contains this text is lost in the same way.
        self.loses_response_to = b""
        # While this is clear, all data is held back and none is lost.
        self.is_flowing = threading.Event()
        self.is_flowing.set()
        self._pieces = pieces
        self._doomed_source = None
        self.lead_to(targets)
        self._mutex = threading.Lock()
        self._is_silent = False
        self._is_refusing = False
        self._lost_request = b""
        self._connections = set()
        self._listener = socket.create_server(listen)
        self.port = self._listener.getsockname()[1]
        self.endpoint = f"{listen[0]}:{self.port}"
        self._relays = []
        self._acceptor = self._start(self._accept)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        _shut(self._listener)
        self._acceptor.join()
        self._listener.close()
        self.cut()
        self.is_flowing.set()
        for thread in self._relays:
            thread.join()

    def lead_to(self, targets):
        """Open connections stay where they are."""
        endpoints = [getattr(target, "endpoint", target).rpartition(":") for target in targets]
        self._addresses = itertools.cycle([(host, int(port)) for host, _, port in endpoints])

    def cut(self):
        with self._mutex:
            _shut(*self._connections)

    def silence(self):
        """Drops all data without closing anything, like a partition."""
        self._is_silent = True

    def refuse(self):
        """Closes every connection at once, so that the client fails quickly and often."""
        self._is_refusing = True
        self.cut()

    def heal(self):
        self._is_silent = self._is_refusing = False
        self.cut()

    def deliver_lost_request(self):
        """Sends the request that was lost at the cut after all, as if the network had only delayed it."""
        if self._lost_request.startswith(b"POST") and self._lost_request.endswith(b"}"):
            with socket.create_connection(next(self._addresses), timeout=30) as server:
                server.sendall(self._lost_request)
                server.recv(65536)

    @staticmethod
    def _start(function, *arguments):
        thread = threading.Thread(target=function, args=arguments, daemon=True)
        thread.start()
        return thread

    def _accept(self):
        while True:
            try:
                client = self._listener.accept()[0]
            except OSError:
                return
            if self._is_refusing:
                client.close()
                continue
            try:
                server = socket.create_connection(next(self._addresses))
            except OSError:
                client.close()
                continue
            with self._mutex:
                self._connections |= {client, server}
                self.most_connections = max(self.most_connections, len(self._connections) // 2)
            self._relays.append(self._start(self._relay, client, server))

    def _relay(self, client, server):
        with client, server:
            responses = self._start(self._forward, server, client, False)
            self._forward(client, server, True)
            responses.join()
            with self._mutex:
                self._connections -= {client, server}

    def _forward(self, source, target, is_request):
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for data in self._pieces(source, is_request):
                self.is_flowing.wait()
                if self._is_refusing:
                    break
                with self._mutex:
                    self.steps += 1
                    if self.loses_response_to and self.loses_response_to in data:
                        self.loses_response_to, self._doomed_source = b"", target
                    if self.steps == self.cut_at or source is self._doomed_source:
                        self._lost_request = data
                        break
                if not self._is_silent:
                    target.sendall(data)
        if not self._is_silent:
            _shut(source, target)


class Recorder(Proxy):
    """Keeps all that it has passed on, in `requests` and `responses`."""

    def __init__(self, targets):
        self.requests, self.responses = bytearray(), bytearray()
        super().__init__(targets, pieces=self._record)

    def _record(self, source, is_request):
        for data in as_it_comes(source, is_request):
            yield data
            (self.requests if is_request else self.responses).extend(data)


class Http1Proxy(Proxy):
    """Passes only HTTP/1.1, also inside TLS. It cuts a connection that asks for HTTP/2, or lets it hang if `hangs` is set."""

    def __init__(self, targets, hangs=False, **more):
        self.hangs = hangs
        self.passes_http2 = False
        self.http2_refused = 0
        super().__init__(targets, pieces=self._filter, **more)

    def _filter(self, source, is_request):
        pieces = as_it_comes(source, is_request)
        first = next(pieces, b"")
        if self.passes_http2 or not (is_request and asks_for_http2(first)):
            yield first
            yield from pieces
            return
        self.http2_refused += 1
        while self.hangs and next(pieces, None):
            pass


class StreamCounter(Proxy):
    """Keeps the open connections that have asked for HTTP/2."""

    def __init__(self, targets, pieces=as_it_comes):
        self.open_streams = set()
        self._counted = pieces
        super().__init__(targets, pieces=self._count)

    def _count(self, source, is_request):
        try:
            for number, data in enumerate(self._counted(source, is_request)):
                if number == 0 and is_request and asks_for_http2(data):
                    self.open_streams.add(source)
                yield data
        finally:
            self.open_streams.discard(source)


def asks_for_http2(first_piece):
    """In TLS, the client's first message lists the protocols in plain text."""
    return first_piece.startswith(b"PRI * HTTP/2") or (first_piece.startswith(b"\x16") and b"\x02h2\x08http/1.1" in first_piece)


def peer_proxy(server, pieces=as_it_comes):
    """Returns a proxy through which the server hears its peers. Call it before any server of the cluster has its --join."""
    address = f"{HOST}:{server.peer_port}"
    proxy = Proxy([address], pieces=pieces)
    server.peer_port = proxy.port
    usual = server.cluster.command
    server.cluster.command = lambda each: usual(each) + (["--peer-listen", address] if each is server else [])
    return proxy
