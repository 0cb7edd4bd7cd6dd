"""HTTP calls. `to` is a server of a cluster, which is called with the cluster's certificates, or else an endpoint or a URL."""
import base64
import json
import typing
import urllib.error
import urllib.request

LIMIT = 120


class Refused(OSError):
    """The answer had a status other than 200."""

    def __init__(self, answer):
        super().__init__(f"{answer.status} {answer.text}")
        self.answer = answer


class Answer(typing.NamedTuple):
    status: int
    text: str

    def checked(self):
        """Returns the text, or raises Refused."""
        if self.status != 200:
            raise Refused(self)
        return self.text

    def json(self):
        return json.loads(self.checked())


def stream(to, path, body=None, headers=None, method=None, context=None, limit=LIMIT):
    """Returns the open response, whatever its status. A body makes it a POST, and is sent as JSON unless it is bytes."""
    assert path[:1] in ("", "/"), f"the path {path!r} must begin with a slash"
    if not isinstance(to, str):
        tls = to.cluster.tls
        to, context = (f"https://{to.endpoint}", tls.context()) if tls else (to.endpoint, None)
    data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
    request = urllib.request.Request((to if "://" in to else f"http://{to}") + path, data, headers or {}, method=method)
    try:
        return urllib.request.urlopen(request, timeout=limit, context=context)
    except urllib.error.HTTPError as refusal:
        return refusal


def fetch(to, path, body=None, **more):
    """Returns the whole answer, whatever its status."""
    with stream(to, path, body, **more) as response:
        return Answer(response.status, response.read().decode())


def call(to, path, /, **fields):
    """Posts the fields as JSON, and returns the answer's. Raises Refused."""
    return fetch(to, path, fields).json()


def metrics(to):
    """Returns the values by name and labels."""
    lines = fetch(to, "/metrics").checked().splitlines()
    return {name: float(value) for name, _, value in (line.rpartition(" ") for line in lines if not line.startswith("#"))}


def calls_started(to, service, method):
    """Returns how often a server has begun the method, in gRPC or JSON."""
    return sum(count for name, count in metrics(to).items()
               if name.startswith("grpc_server_started_total") and f'.{service}"' in name and f'"{method}"' in name)


def encoded(data):
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def decoded(text):
    return base64.b64decode(text).decode()
