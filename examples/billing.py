#!/usr/bin/env python3
"""A small, complete service: it reads meters, books each reading once and in order, and writes a report in each period.

Run any number of copies, each under a name that it keeps across restarts. None of them is special, and there is no scheduler.

    billing.py NAME [REPORT_SECONDS]
    conclave kv put meters/acme '{"price": 3}'      # adds a meter, or changes its price
    conclave kv get bills/acme

After SIGTERM, the meters wait a minute for the next process of this name. `conclave pool drain meters NAME` hands them over instead.
"""
import json
import logging
import sys

import conclave

NAME = sys.argv[1]
REPORT_SECONDS = int(sys.argv[2]) if len(sys.argv) > 2 else 60

service = conclave.Service(keep=60)
client = service.client


@service.serve("meters", name=NAME)
def read_meter(meter: conclave.Item) -> None:
    """The pool runs this in one process for each meter. A real service would hold a connection to the device here."""
    logging.info("reading %s", meter.name)
    while meter.wait(0.2):
        meter.wait_for_change(0)  # picks up a new price
        try:
            cursor = client.get(f"cursors/{meter.name}")
            number = int(cursor.value) + 1 if cursor else 1
            # In an open queue, any key is a task, so this one is stored together with the cursor. The part before the colon keeps a
            # meter's readings in order.
            reading = json.dumps({"number": number, **meter.json()})
            client.txn(when={f"cursors/{meter.name}": cursor},
                       put={f"cursors/{meter.name}": str(number), f"readings/{meter.name}:{number}": reading}, guard=meter)
        except (conclave.NotApplied, conclave.Unknown):
            continue  # The cursor shows whether the reading was stored.


@service.work("readings", open=True, at_once=4, run_max=30, running_per_key_max=1, attempts=5)
def book(task: conclave.Task) -> None:
    """The bill is written in the transaction that completes the task, so no reading counts twice."""
    key, reading = "bills/" + task.name.partition(":")[0], task.json()
    if not isinstance(reading.get("price"), int):
        raise conclave.DoNotRetry("the meter has no price")
    old = client.get(key)
    bill = old.json() if old else {"readings": 0, "amount": 0}
    client.txn(put={key: {"readings": bill["readings"] + 1, "amount": bill["amount"] + reading["price"], "last": reading["number"]}},
               delete=task.key, guard=task)


@service.cron("reports", f"@every {REPORT_SECONDS}s")
def report(task: conclave.Task) -> None:
    """The task's name ends with the start of its period."""
    backlog = client.describe_queue("readings")
    client.txn(put={"reported/" + task.name.partition(":")[2]: {"waiting": backlog.waiting, "dead": backlog.dead}},
               delete=task.key, guard=task)
    logging.info("reported %s", task.name)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    service.run()
