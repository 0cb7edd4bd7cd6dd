"""The fixtures that pytest finds once the package is installed. Nothing else imports this module."""
from collections.abc import Iterator

import pytest

from ._engine import EngineHandle
from ._threads import Client
from .testing import Server


@pytest.fixture
def conclave_server() -> Iterator[Server]:
    """An empty Conclave server for one test, or the running one that CONCLAVE_TEST_ENDPOINTS names."""
    with Server() as server:
        yield server


@pytest.fixture
def conclave_client(conclave_server: Server) -> Client:
    """A client of `conclave_server`, which is closed when the test ends."""
    return conclave_server.connect()


@pytest.fixture
def conclave_environment(conclave_server: Server) -> Iterator[Server]:
    """Points the application's own clients and services at `conclave_server`, even those that were made on import."""
    with conclave_server.as_environment():
        yield conclave_server


@pytest.fixture(autouse=True)
def _conclave_environment_first(request: pytest.FixtureRequest) -> None:
    """A fixture that came before `conclave_environment` would start its service, or write its data, on the real cluster."""
    if "conclave_environment" in request.fixturenames:
        request.getfixturevalue("conclave_environment")


def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """If all tests are redirected, then no import and no child process is meant for the real cluster either."""
    if "conclave_environment" in early_config.getini("usefixtures"):
        EngineHandle.needs_redirect = True
        patches = pytest.MonkeyPatch()
        patches.setenv("CONCLAVE_ENDPOINTS", "started-outside-a-test.invalid:2379")
        early_config.add_cleanup(patches.undo)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """This holds until the next test, so it covers fixtures of a wider scope, late threads and exit handlers."""
    EngineHandle.needs_redirect = "conclave_environment" in getattr(item, "fixturenames", ())
