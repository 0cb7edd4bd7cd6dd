"""The Python worker of languages_test.py, which describes it: languages_worker.py ENDPOINTS RESOURCE ID"""
import itertools
import socket
import sys
import threading
import time

import conclave

ENDPOINTS, RESOURCE, ID = sys.argv[1:]
STEP = 0.05
client = conclave.connect(ENDPOINTS, ttl=5)


def visit(subject, held, steps):
    """Returns whether all steps went through."""
    host, port = RESOURCE.split(":")
    with socket.create_connection((host, int(port))) as connection, connection.makefile() as answers:
        def ask(what):
            connection.sendall(f"{what} {held.token} {ID} {subject}\n".encode())
            return answers.readline() == "ok\n"

        went_through = ask("enter") and all(held.wait(STEP) and ask("write") for _ in steps)
        ask("leave")
        return went_through


def run_task(task):
    if not visit(f"task/{task.name}", task, range(4)):
        task.check()
        raise RuntimeError("the resource has refused the token")
    client.txn(delete=task.key, put={f"fleet-results/{task.name}/{task.token}": ID}, guard=task)


threading.Thread(target=client.serve, args=("fleet-pool", lambda item: visit(f"item/{item.name}", item, itertools.count()))).start()
threading.Thread(target=client.work, args=("fleet-queue", run_task), kwargs={"at_once": 2}).start()
while True:
    try:
        with client.lock("fleet-lock") as lock:
            visit("lock", lock, range(4))
    except conclave.Error as error:
        print(error, file=sys.stderr)
    time.sleep(STEP)
