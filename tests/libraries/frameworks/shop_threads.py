"""The service of deploy_test.py, with threads. The short timeout only shortens the test's outage."""
import logging
import os
import time

import conclave

EDITED = int(os.environ["EDITED"])

logging.basicConfig(level=logging.INFO)
service = conclave.Service(timeout=2)


def write(*words):
    with open(os.environ["DATABASE"], "a") as database:
        print(os.environ["COPY"], *words, file=database)


@service.work("shop/receipts", at_once=4, attempts=50, running_max=EDITED)
@service.work("shop/emails")
def send(task):
    write("begin", task.name, task.attempt)
    time.sleep(0.3)
    write("end", task.name, task.attempt)


@service.serve("shop/carts", shards=6, rejoin=1, delay=EDITED / 1000)
def keep_carts(item):
    while item.wait(0.1):
        write("item", item.name, item.token)


@service.cron("shop/report", os.environ["CRON"])
def report(_):
    write("report")


@service.lead("shop/sweeper")
def sweep(term):
    while term.wait(0.1):
        write("lead", term.token)


service.run()
