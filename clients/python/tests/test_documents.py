"""Runs the programs of the documents as they are written, in plain text and with TLS and access control."""
import asyncio
import os
import queue
import re
import subprocess
import sys
import threading
import zipfile
from types import SimpleNamespace

import pytest
from support import LIMIT, ROOT, background, eventually, python_blocks, run_python

import conclave.aio

pytestmark = pytest.mark.parametrize("site", ["plain", "secured"], indirect=True)

# tests/manual runs those that are files, test_results.py the one for traces, and test_testing.py the last two.
_, _, _, _, _, COUNTER, OVERVIEW, TASKS, KEYS, PREFIXES, ASYNCIO, _, _ = python_blocks("docs/clients/python.md")
CONNECT, LOCK, ELECTION, GROUP, POOL, QUEUE = OVERVIEW.split("\n\n")


@pytest.fixture
def start(site):
    """Starts one program of the overview with the names that it leaves to the reader. Returns its client and its future end."""
    names = {}
    exec(CONNECT, names)
    with names["client"] as client:
        yield lambda program, **more: (client, background(exec, program, names | more))


def test_the_lock(site, start):
    writes = []

    def write(part, fencing_token):
        writes.append((part, site.ask("lock/validate", name="backup", token=fencing_token).get("valid")))

    start(LOCK, parts="ab", store=SimpleNamespace(write=write))[1].result(LIMIT)
    assert writes == [("a", True), ("b", True)] and site.claims("backup") == []


def test_the_election(site, start):
    tokens = set()
    client, running = start(ELECTION, run_due_jobs=tokens.add, my_url="here")
    eventually(lambda: tokens)
    assert client.leader("scheduler").value == b"here"
    site.kill_sessions()
    eventually(lambda: len(tokens) == 2)
    client.close()
    running.result(LIMIT)


def test_the_group(site, start, other):
    seen = queue.Queue()
    client, running = start(GROUP, serve=lambda: seen.put(site.members("web")), balancer=SimpleNamespace(set=seen.put))
    assert seen.get(timeout=LIMIT) == {"w1": b'{"Addr": "10.0.0.1:80"}'}
    assert seen.get(timeout=LIMIT) == ()
    with other.join("web", "w2"):
        assert [member.name for member in seen.get(timeout=LIMIT)] == ["w2"]
    client.close()
    running.result(LIMIT)


def test_the_pool(site, start):
    refreshed = {}
    site.create_pool("tenants")
    client, running = start(POOL, refresh=refreshed.__setitem__)
    client.txn(put={"tenants/acme": "", "tenants/other": ""})
    eventually(lambda: len(refreshed) == 2)
    assert refreshed == {item["item"]: int(item["token"]) for item in site.ask("pool/items", pool="tenants")["items"]}
    client.drain()
    running.result(LIMIT)
    assert site.members("tenants.workers") == {}


def test_the_queue(site, start):
    attempts = []

    def send(value):
        attempts.append(value)
        if len(attempts) == 1:
            raise ConnectionError

    client, running = start(QUEUE, smtp=SimpleNamespace(send=send))
    client.enqueue("emails", "hello")
    eventually(lambda: attempts and not site.tasks("emails"))
    client.drain()
    running.result(LIMIT)
    assert attempts == [b"hello", b"hello"]


def test_the_complete_programs(site):
    assert len(COUNTER.splitlines()) <= 10
    for run in (1, 2):
        assert re.fullmatch(rf"run {run} with token \d+\n", run_python(COUNTER, {}))
    assert run_python(f"{CONNECT}\n{KEYS}", {}) == "{'workers': 5}\n"
    assert run_python(f"{CONNECT}\n{PREFIXES}", {}) == "{b'flags/export': b'on'} 1\n"
    quiet = "import logging; logging.disable(logging.ERROR)"  # A dead task is logged as an error.
    assert run_python(f"{quiet}\n{TASKS}", {}) == "ENQUEUED\n['conclave.DoNotRetry: a negative amount']\n"
    assert re.fullmatch(r"reported with token \d+\n", run_python(ASYNCIO, {}))
    assert site.sessions() == []


def test_a_cancelled_block_keeps_its_lock_until_its_thread_ends(site):
    has_begun, may_end = threading.Event(), threading.Event()

    def work(held):
        held.check()
        has_begun.set()
        may_end.wait(LIMIT)

    async def hold():
        async with conclave.aio.connect(ttl=30) as client, client.lock("l") as held:
            await conclave.aio.to_thread(work, held)

    async def cancel():
        holder = asyncio.create_task(hold())
        assert await asyncio.to_thread(has_begun.wait, LIMIT)
        for _ in range(2):
            holder.cancel()
            await asyncio.wait([holder], timeout=0.3)
            assert len(site.claims("l")) == 1
        may_end.set()
        await asyncio.wait([holder], timeout=LIMIT)
        assert holder.cancelled() and site.claims("l") == []

    asyncio.run(cancel())


@pytest.mark.parametrize("page", ["docs/use/elections.md", "docs/start/recipes.md"])
def test_the_leaders_outlast_failed_writes(site, monkeypatch, page):
    failures = [conclave.NotApplied("NO_SERVER", "an outage"), conclave.Unknown("UNKNOWN_OUTCOME", "a failover")]
    written = threading.Event()

    def put(*_, **__):
        if failures:
            raise failures.pop()
        written.set()

    monkeypatch.setattr("conclave._service.LEADER_PAUSE_MIN", 0.01)
    monkeypatch.setattr(conclave.Client, "put", put)
    names = {}
    exec(python_blocks(page)[0].removesuffix("service.run()\n"), names)
    with names["service"]:
        assert written.wait(LIMIT)


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    """Installs the wheel of `make package` as the page says. The git URL and the source package must give a wheel too."""
    folder = tmp_path_factory.mktemp("packages")
    subprocess.run([sys.executable, "-B", ROOT / "tools/package/libraries.py", "--only", "python", folder], check=True, timeout=600)
    section = (ROOT / "docs/clients/python.md").read_text().partition("## Installing")[2]
    commands = re.search(r"```console\n(.*?)```", section, re.S)[1].replace("$ ", "")
    # tests/packages/artifacts installs the server's wheel too.
    commands = commands.replace("[server]", "")
    subprocess.run(["bash", "-ec", commands], cwd=folder, env=os.environ | {"PYTHONPATH": ""}, check=True, timeout=300)
    environment = folder / ".venv"
    (wheel,), (source,) = folder.glob("*.whl"), folder.glob("*.tar.gz")
    build = [environment / "bin/pip", "wheel", "-q", "-w"]
    subprocess.run([*build, folder / "git", f"git+{ROOT.as_uri()}#subdirectory=clients/python"], check=True, timeout=300)
    subprocess.run([*build, folder / "source", source], check=True, timeout=300)
    assert (folder / "git" / wheel.name).exists()
    with zipfile.ZipFile(wheel) as packaged, zipfile.ZipFile(folder / "source" / wheel.name) as rebuilt:
        assert sorted(rebuilt.namelist()) == sorted(packaged.namelist())
    assert list(environment.glob("lib/*/site-packages/conclave/py.typed"))
    (licence,) = environment.glob("lib/*/site-packages/conclave_client-*.dist-info/licenses/LICENSE")
    assert licence.read_text() == (ROOT / "LICENSE").read_text()
    return environment / "bin/python"


def test_the_readme_with_the_installed_package(site, installed):
    (example,) = python_blocks("clients/python/README.md")
    assert re.fullmatch(r"holding the lock with token \d+\nb'today'\n", run_python(example, {}, python=installed))
