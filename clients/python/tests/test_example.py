"""Runs examples/billing.py through a deploy and an outage."""
import os
import re
import subprocess
import sys

import pytest
from support import LIMIT, ROOT, eventually

METERS = ("a", "b", "c", "d")


@pytest.fixture
def start(site, tmp_path):
    processes = []

    def start_one(name):
        with (tmp_path / f"{len(processes)}.log").open("w") as log:
            processes.append(subprocess.Popen([sys.executable, ROOT / "examples/billing.py", name, "1"], stderr=log,
                                              env={**os.environ, "PYTHONPATH": str(ROOT / "clients/python/src")}))
        return processes[-1]

    yield start_one
    for process in processes:
        process.kill()
        process.wait()


def test_the_service_loses_and_repeats_nothing(site, client, start, tmp_path):
    def logged(pattern):
        return [found for log in tmp_path.glob("*.log") for found in re.findall(pattern, log.read_text())]

    def bills():
        return [bill.json() if bill else {"readings": 0} for bill in client.txn(get=[f"bills/{meter}" for meter in METERS]).read]

    def owners():
        return {item.name: item.worker for item in client.pool_items("meters")}

    def wait_for_progress():
        before, reports = bills(), len(logged("reported"))
        eventually(lambda: all(new["readings"] > old["readings"] for new, old in zip(bills(), before, strict=True)))
        eventually(lambda: len(logged("reported")) > reports)

    running = {name: start(name) for name in ("one", "two")}
    eventually(lambda: len(site.members("meters.workers")) == 2)
    client.txn(put={f"meters/{meter}": {"price": 3} for meter in METERS})
    wait_for_progress()

    placed, starts = owners(), len(logged("reading (.)\n"))
    for name in running:
        running[name].terminate()
        assert running[name].wait(LIMIT) == 0
        running[name] = start(name)
        wait_for_progress()
    assert owners() == placed and len(logged("reading (.)\n")) == starts + len(METERS)

    site.cluster.servers[0].kill()
    eventually(lambda: logged("still trying"))
    site.cluster.servers[0].start()
    wait_for_progress()

    client.put("meters/a", {"price": 4})
    eventually(lambda: (bill := bills()[0])["amount"] > 3 * bill["readings"])
    client.txn(delete=[f"meters/{meter}" for meter in METERS])
    eventually(lambda: not any(worker.items for worker in client.describe_pool("meters").workers) and not site.tasks("readings"))
    for meter, bill in zip(METERS, bills(), strict=True):
        assert bill["readings"] == bill["last"] == int(client.get(f"cursors/{meter}").value)
    reports = logged("reported (.*)")
    assert len(reports) == len(set(reports)) and not site.tasks("readings.dead")
