import os

import pytest
from support import LIMIT, ROOT, Site

import conclave
from conclave._log import log
from harness import GIVEN_ADDRESSES_ONLY, SMALL_SERVERS, cluster
from harness.proxy import Proxy


def pytest_addoption(parser):
    parser.addoption("--conclave", default=str(ROOT / "build/release/conclave"), help="the server's binary")


@pytest.fixture(autouse=True)
def clean_environment_and_log(monkeypatch, caplog):
    for variable in [name for name in os.environ if name.startswith("CONCLAVE_")]:
        if variable not in GIVEN_ADDRESSES_ONLY | SMALL_SERVERS:
            monkeypatch.delenv(variable)
    yield
    log.flush(LIMIT)
    # These report the exceptions that nobody has handled, on the test's event loop and on the library's.
    records = caplog.get_records("call") + caplog.records
    assert [record.getMessage() for record in records if record.name == "asyncio" or "unexpected error" in record.getMessage()] == []


@pytest.fixture
def site(request, monkeypatch):
    """Starts a server and points the environment at it. With the parameter "secured" it has TLS and access control."""
    is_secured = getattr(request, "param", "") == "secured"
    servers = cluster.Cluster("conclave", 1, request.config.getoption("--conclave"), tls=is_secured)
    servers.servers[0].peer_port = 0  # On a known port, a new server would first listen for an earlier cluster.
    with servers:
        started = Site(servers)
        if is_secured:
            started.enable_access_control()
        for variable, value in started.environment.items():
            monkeypatch.setenv(variable, value)
        yield started


@pytest.fixture
def client(site):
    with conclave.connect(ttl=30) as connected:
        yield connected


@pytest.fixture
def other(site):
    with conclave.connect(ttl=30) as connected:
        yield connected


@pytest.fixture
def proxy(site):
    with Proxy(site.cluster.servers) as started:
        yield started
