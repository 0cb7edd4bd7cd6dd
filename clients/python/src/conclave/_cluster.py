"""Makes calls to the servers of a cluster: chooses a server, logs in, and classifies refusals."""
import asyncio
import contextlib
import functools
import math
import re
from collections.abc import AsyncGenerator, Awaitable, Callable

from . import _limits, _reasons
from ._batches import Batching, Call, ErrorClassifier, Server
from ._choice import ClusterChoice
from ._cluster_pin import ClusterPin, PinCheck
from ._connections import IDENTIFY_PATH, ConnectionPool, Dialer
from ._errors import NotApplied, Rejected, Unknown
from ._failover import Failover, Outage
from ._http import NoAnswer, NotSent, TooSlow, body_of, describe, header_lines
from ._inquiry import Inquiry
from ._log import log
from ._members import Members
from ._options import Endpoint, Options
from ._password_file import PasswordFile
from ._runtime import now, spawn
from ._wire import Message

# Further calls wait for their turn, so that a failover has a limited number to repeat.
CONCURRENT_CALLS_MAX = 256
# A refused login is remembered for this many seconds, because servers slow down clients that keep guessing.
LOGIN_RETRY_DELAY = 1.0
# A login that no call waits for is repeated less often.
WRONG_PASSWORD_DELAY = 30.0

TXN_PATH = "/v3/kv/txn"
CLOSE_PATH = "/v1/session/close"

_ANSWER_TOO_LARGE = "APPLIED_BUT_ANSWER_TOO_LARGE"
# A proxy's page has no code, or none of gRPC's. A request that is too large for it will always be.
_ERROR_PAGE = re.compile(r"HTTP_(?!413$)|GRPC_(?!([1-9]|1[0-6])$)")
_WATCH_REFUSALS = {"PermissionDenied": "PERMISSION_DENIED", "Unauthenticated": "UNAUTHENTICATED", "ResourceExhausted": "OVERLOADED"}
# How a server answers a route that it lacks, alone and in a batch. A proxy that has lost its route uses other words.
_UNKNOWN_ROUTE = ("HTTP 404: not found", "no such route")


class Cluster:
    def __init__(self, options: Options) -> None:
        self.options = options
        # The token is None while a login is due, and empty if none is needed.
        self._token = None if options.user else ""
        self._logins: dict[Endpoint, asyncio.Task[str]] = {}
        self._next_probe_at = 0.0
        self._has_logged_in = False
        self._password_warning = ""  # the last one since a login has worked
        self._passwords = options.passwords
        self._password_file = PasswordFile(options.password_file, options.passwords[0]) if options.password_file else None
        dialer = self._dialer = Dialer(options)
        self._choice = ClusterChoice(dialer)
        self._members = Members(dialer, self._choice, lambda: self._token)
        self._inquiry = Inquiry(dialer, self._choice, self._members.learned)
        self._outage = Outage()
        self._batching = Batching()
        self._pin_check = PinCheck(options.timeout / 3)
        self._failover = self.new_failover()
        self._has_worked = False
        self._trusted_until = 0.0
        # How long the current server has left calls unanswered that their callers then gave up, and up to when that is counted.
        self._silence = 0.0
        self._silence_counted_until = 0.0
        self._call_slots = asyncio.Semaphore(CONCURRENT_CALLS_MAX)

    def close(self) -> None:
        self._members.close()
        self._inquiry.close()
        self._dialer.close()
        self._failover.close()

    def new_failover(self) -> Failover:
        return Failover(self.options, self._members, self._inquiry, self._outage, self._server_at)

    @property
    def is_password_refused(self) -> bool:
        return bool(self._password_warning)

    def waits_out(self, error: Exception) -> bool:
        """Returns whether this is a proxy's error page that may pass. Until an endpoint has worked, it points to a wrong setting."""
        has_worked = self._has_worked or self._choice.has_found_cluster
        return has_worked and isinstance(error, Rejected) and bool(_ERROR_PAGE.match(error.reason))

    def _server_at(self, pool: ConnectionPool) -> Server:
        classifier = ErrorClassifier(functools.partial(self._refusal, pool),
                                     functools.partial(self._inquiry.is_replaced_leader, pool.endpoint),
                                self._inquiry.on_round_trip)
        return Server(pool, classifier, self._batching)

    async def call(self, path: str, request: Message, *, is_read: bool, is_idempotent: bool = False, gives_back: bool = False,
                   pin: ClusterPin | None = None) -> Message:
        """Makes a call on any server. A write is repeated only if it is idempotent or certainly had no effect."""
        deadline = now() + self.options.timeout
        doubt = None
        async with self._call_slots:
            while now() < deadline:
                server = self._failover.server
                # A write to a silent server has an unknown outcome, so an empty read first shows that the server works.
                is_probe = not is_read and now() > self._trusted_until
                is_repeatable = is_read or is_probe or is_idempotent
                # The last attempt gets a fair time too. Otherwise it would hide the real cause, or leave a write in doubt.
                timeout = max(self.options.timeout / 3, 0 if is_repeatable else deadline - now())
                try:
                    response = await self._attempt(server, self.post(server, TXN_PATH if is_probe else path, {} if is_probe else request,
                                                                     timeout, gives_back=gives_back, end_by=deadline, pin=pin))
                except (NoAnswer, Rejected) as error:
                    if isinstance(error, Rejected) and error.reason == "UNKNOWN_OUTCOME":
                        # The server has proposed the write, which may still be committed.
                        error = NoAnswer(error.message)
                    if isinstance(error, Rejected) and error.reason == _ANSWER_TOO_LARGE:
                        # A read has the same reason as a range that is too large. Rejected would say that a write had no effect.
                        raise (Rejected("GRPC_8", error.message) if is_read else
                               Unknown("UNKNOWN_OUTCOME", f"the request was applied, but {error.message}")) from None
                    if isinstance(error, Rejected) and error.reason not in _reasons.SERVER_TROUBLE:
                        raise
                    self._trusted_until = 0
                    delay = self._failover.on_failure(server, error)
                    if is_read and isinstance(error, TooSlow):
                        raise NotApplied("TIMED_OUT", f"{server.endpoint}: {error}") from None
                    if not (is_read or is_probe or isinstance(error, NotSent | Rejected)):
                        doubt = Unknown("UNKNOWN_OUTCOME", f"the write may have been applied: {server.endpoint}: {error}")
                        if not is_idempotent:
                            break
                    await asyncio.sleep(delay)
                else:
                    self._trusted_until = now() + _limits.PROBE_AFTER
                    if not is_probe:
                        self._failover.on_success()
                        return response
        raise doubt or self.outage_error()

    def outage_error(self) -> NotApplied:
        return NotApplied(self._failover.reason(), self._failover.trouble())

    async def hold(self, path: str, request: Message, seconds: float) -> Message:
        """Makes one attempt at a read that the server may leave unanswered for that long. It takes no place from other calls.

        Raises Rejected or NoAnswer, after which call() knows what to do.
        """
        server = self._failover.server
        call = _call_of(path, request, await self._current_token(server), await self._cluster_for(server, None), self.options.timeout / 3)
        call.held_for = seconds
        return await server.post(call, is_alone=False)

    async def _attempt(self, server: Server, answer: Awaitable[Message]) -> Message:
        """A caller's own deadline may be shorter than any attempt. Its wait still counts, or every call would go to a silent server."""
        started_at = now()
        was_given_up = False
        try:
            return await answer
        except asyncio.CancelledError:
            was_given_up = True
            raise
        finally:
            if server is self._failover.server:
                self._count_silence(now() - max(started_at, self._silence_counted_until) if was_given_up else None)

    def _count_silence(self, seconds: float | None) -> None:
        """None stands for an attempt that has ended by itself, and so has said all there is to say about the server."""
        self._silence = 0.0 if seconds is None else self._silence + seconds
        self._silence_counted_until = now()
        if self._silence >= _limits.SUSPECT_AFTER:
            self._silence = self._trusted_until = 0.0
            self._failover.on_failure(self._failover.server, TimeoutError())

    async def post(self, server: Server, path: str, request: Message, timeout: float, is_alone: bool = False,
                   gives_back: bool = False, end_by: float = math.inf, pin: ClusterPin | None = None) -> Message:
        """Makes a call on one server. Raises Rejected or NoAnswer. A call that `is_alone` shares no request, and waits for none."""
        # A close needs only the session's secret, so it waits for no login.
        token = (self._token or "") if path == CLOSE_PATH else await self._current_token(server)
        try:
            return await self._post(server, path, request, token, timeout, is_alone, gives_back, end_by, pin)
        except Rejected as error:
            if not self._should_log_in_again(token, error):
                raise
        return await self._post(server, path, request, await self._current_token(server), timeout, is_alone, gives_back, end_by, pin)

    def prepare(self, server: Server, path: str, request: Message, timeout: float) -> Call | None:
        """Returns a call for Server.start(), which saves the task that post() needs. Returns None while a login or a discovery is due."""
        cluster = self._cluster_if_settled(server)
        return None if cluster is None or self._token is None else _call_of(path, request, self._token, cluster, timeout)

    def needs_login(self, call: Call, error: Rejected) -> bool:
        """Returns whether a prepared call should be repeated with post(), which then logs in first."""
        return self._should_log_in_again(call.token, error)

    async def stream(self, server: Server, path: str, *requests: Message, on_token: Callable[[str], None] = lambda _: None,
                     requires_leader: bool = False, pin: ClusterPin | None = None,
                     on_bytes: Callable[[], None] | None = None, heartbeat: float = 0) -> AsyncGenerator[Message]:
        """Yields the messages of a stream from one server. It always ends by raising Rejected or NoAnswer."""
        token = await self._current_token(server)
        on_token(token)
        headers = header_lines(token, await self._cluster_for(server, pin), requires_leader)
        if heartbeat:
            headers += f"Grpc-Metadata-Conclave-Heartbeat-Ms: {math.ceil(heartbeat * 1000)}\r\n"
        connection = await server.pool.take()
        connection.report_bytes_to(on_bytes)
        try:
            async with contextlib.aclosing(connection.stream(path, b"".join(map(body_of, requests)), headers)) as lines:
                async for status, line in lines:
                    if "result" not in line:
                        raise self._refusal(server.pool, path, status, line)
                    if "cancel_reason" in line["result"]:
                        raise _error_of_watch(line["result"]["cancel_reason"])
                    self._on_answer(server, pin)
                    yield line["result"]
        except Rejected as error:
            # If access control is still off, the next stream would be refused in the same way.
            if not self._should_log_in_again(token, error) or not (token or await self._current_token(server)):
                raise
            raise NoAnswer(error.message) from None
        finally:
            connection.close()
        raise NoAnswer("it ended the stream")

    @property
    def awaits_access_control(self) -> bool:
        """There is a user, but access control was off at the last login."""
        return bool(self.options.user) and self._token == ""

    async def log_in_if_enabled(self, server: Server) -> bool:
        """Returns whether there is a token now. Other calls go on meanwhile, so a wrong password costs no session."""
        if self.awaits_access_control and now() >= self._next_probe_at:
            self._next_probe_at = now() + LOGIN_RETRY_DELAY
            try:
                await self._shared_login(server)
            except (NoAnswer, Rejected) as error:
                if isinstance(error, Rejected) and error.reason == "UNAUTHENTICATED":
                    log.warning("Conclave: access control was enabled, and %r cannot log in: %s", self.options.user, error)
                    self._next_probe_at = now() + WRONG_PASSWORD_DELAY
        elif login := self._logins.get(server.endpoint):
            await asyncio.wait([login])
        return bool(self._token)

    def _should_log_in_again(self, token: str, error: Rejected) -> bool:
        # If access control was off at the last login, the server may have taken the certificate's name for the user.
        is_stale = error.reason == "UNAUTHENTICATED" or (error.reason in _reasons.DENIAL and not token)
        if not self.options.user or not is_stale:
            return False
        if self._token == token:
            self._token = None
        return True

    async def _current_token(self, server: Server) -> str:
        return await self._shared_login(server) if self._token is None else self._token

    async def _shared_login(self, server: Server) -> str:
        # Concurrent calls share one login, which continues even if they give up.
        if server.endpoint not in self._logins:
            self._logins[server.endpoint] = spawn(self._log_in(server))
            self._logins[server.endpoint].add_done_callback(lambda login: self._forget_login(server.endpoint, login))
        return await asyncio.shield(self._logins[server.endpoint])

    async def _log_in(self, server: Server) -> str:
        try:
            await self._check_for_plain_text(server)
            token = await (self._try_file(server, self._password_file) if self._password_file else self._try_passwords(server))
        except NoAnswer as error:
            hint = "" if isinstance(error, NotSent) else " (if it timed out: wrong passwords delay logins by up to 30 s)"
            raise NotSent(f"cannot log in: {error}{hint}") from None
        except Rejected as error:
            if error.reason != "AUTH_NOT_ENABLED":
                raise
            token = ""
        self._token, self._password_warning = token, ""
        self._has_logged_in |= bool(token)
        return token

    async def _check_for_plain_text(self, server: Server) -> None:
        """If the CA was forgotten, a port with TLS refuses the login, but only once the password has crossed the network."""
        if self.options.tls:
            return
        with contextlib.closing(await server.pool.take()) as connection:
            try:
                async with asyncio.timeout(self.options.timeout / 2):
                    status, answer = await connection.post(IDENTIFY_PATH, b"{}")
            except (NoAnswer, TimeoutError) as error:
                raise NotSent(describe(error)) from None
        # A proxy may close this route with any other status, and still pass the login.
        if status == 400:
            raise _error_of(IDENTIFY_PATH, status, answer)

    def _warn_of_refusal(self, message: str) -> None:
        """The refusal of a first login is the error of its call. A later one may show only as the loss of a lock."""
        if self._has_logged_in and message != self._password_warning:
            self._password_warning = message
            log.warning("Conclave: %s", message)

    async def _try_passwords(self, server: Server) -> str:
        passwords = self._passwords
        while True:
            try:
                token = await self._authenticate(server, passwords[0])
            except Rejected as error:
                if error.reason != "UNAUTHENTICATED":
                    raise
                if len(passwords) == 1:
                    self._warn_of_refusal(f"the password was refused; user {self.options.user!r} has got a new one or was deleted")
                    raise
                passwords = passwords[1:]
            else:
                # Each refused password counts as a guess, so later logins use only the right one.
                self._passwords = passwords[:1]
                return token

    async def _try_file(self, server: Server, file: PasswordFile) -> str:
        while password := file.choose():
            try:
                token = await self._authenticate(server, password)
            except Rejected as error:
                if error.reason != "UNAUTHENTICATED":
                    raise
                if not file.waits_after_refusal(password):
                    raise Rejected(error.reason, f"{error.message} (the password is from {self.options.password_file})") from None
            else:
                file.on_accepted(password)
                return token
        self._warn_of_refusal(file.wait_message())
        raise NotSent(file.wait_message())

    async def _authenticate(self, server: Server, password: str) -> str:
        credentials = {"name": self.options.user, "password": password}
        answer = await self._post(server, "/v3/auth/authenticate", credentials, "", self.options.timeout / 2, is_alone=True)
        return str(answer.get("token", ""))

    def _forget_login(self, endpoint: Endpoint, login: asyncio.Task[str]) -> None:
        if isinstance(login.exception(), Rejected):
            asyncio.get_running_loop().call_later(LOGIN_RETRY_DELAY, self._logins.pop, endpoint)
        else:
            del self._logins[endpoint]

    def _on_answer(self, server: Server, pin: ClusterPin | None) -> None:
        self._has_worked = True
        self._members.on_answer(server.pool)
        if pin:
            pin.has_begun = True

    async def _cluster_for(self, server: Server, pin: ClusterPin | None) -> str:
        chosen = await self._chosen_for(server)
        return await self._pin_check.header_for(pin, server.pool, chosen) if pin else chosen

    async def _chosen_for(self, server: Server) -> str:
        if (cluster := self._cluster_if_settled(server)) is not None:
            return cluster
        if server.pool.learned_from:
            raise NotSent("this learned address belongs to the cluster that the client has left")
        return await self._choice.header_for(server.endpoint)

    def _cluster_if_settled(self, server: Server) -> str | None:
        if learned_from := server.pool.learned_from:
            return str(learned_from) if self._choice.allows(learned_from) else None
        return self._choice.header_if_settled(server.endpoint)

    async def _post(self, server: Server, path: str, request: Message, token: str, timeout: float, is_alone: bool,
                    gives_back: bool = False, end_by: float = math.inf, pin: ClusterPin | None = None) -> Message:
        call = _call_of(path, request, token, await self._cluster_for(server, pin), timeout)
        # A renewal that trickles in is worth nothing, and another server may be quicker.
        call.gives_back, call.end_by = gives_back, -math.inf if is_alone else end_by
        response = await server.post(call, is_alone)
        self._on_answer(server, pin)
        return response

    def _refusal(self, pool: ConnectionPool, path: str, status: int, response: Message) -> Rejected | NoAnswer:
        error = _error_of(path, status, response)
        if isinstance(error, Rejected) and error.reason == "WRONG_CLUSTER":
            self._pin_check.on_wrong_cluster()
            if not pool.learned_from:
                self._choice.on_wrong_cluster()
            return NotSent(error.message)
        return error


def _call_of(path: str, request: Message, token: str, cluster: str, timeout: float) -> Call:
    # A server waits longer for a leader than an attempt lasts, and so would seem silent. Only the calls of an open session
    # let it wait, because a refusal would move the whole session. For the same reason they wait for a connection without a limit.
    is_of_session = "identity" in request
    return Call(path, body_of(request), header_lines(token, cluster, requires_leader=not is_of_session), timeout,
                send_by=math.inf if is_of_session else now() + timeout, token=token)


def _error_of_watch(cancel_reason: str) -> Rejected:
    """etcd's API refuses a watch with a text, such as "rpc error: code = PermissionDenied desc = etcdserver: permission denied"."""
    code, _, text = cancel_reason.removeprefix("rpc error: code = ").rpartition(" desc = ")
    reason = _reasons.of_text(text) or _WATCH_REFUSALS.get(code, "INVALID_REQUEST")
    return Rejected(reason, text.removeprefix("etcdserver: "))


def _error_of(path: str, status: int, response: Message) -> Rejected | NoAnswer:
    text = str(response.get("message", f"HTTP {status}"))
    match response:
        case {"error": {"http_code": int(own_status)}}:
            # A stream reports its error in its last line.
            return _error_of(path, own_status, response["error"])
        case {"details": [{"reason": str(reason)}, *_]}:
            return Rejected(reason, text.removeprefix(f"{reason}: "))
    listed = _reasons.of_text(text)
    if listed == _ANSWER_TOO_LARGE:
        return Rejected(_ANSWER_TOO_LARGE, "the answer is too large: read fewer keys in one request")
    if listed:
        return Rejected(listed, text.removeprefix("etcdserver: "))
    if status == 404 and text in _UNKNOWN_ROUTE and path.startswith("/v1/"):
        return Rejected("NOT_YET", f"the server is too old for {path}; upgrade all servers of the cluster")
    if status == 404 and "code" not in response:
        return NoAnswer(f"it does not serve {path}, so it is a proxy without that route, or another program")
    if not 400 <= status < 499 or status == 408 or (status == 429 and "code" not in response):
        return NoAnswer(text)
    return Rejected(f"GRPC_{response['code']}" if "code" in response else f"HTTP_{status}", text.removeprefix("etcdserver: "))
