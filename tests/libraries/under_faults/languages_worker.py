"""The Python worker of languages_test.py, which describes it: languages_worker.py ENDPOINTS RESOURCE ID TTL_SECONDS"""
import contextlib
import itertools
import logging
import os
import socket
import sys
import threading
import time

import conclave

ENDPOINTS, RESOURCE, ID, TTL = sys.argv[1:]
STEP = 0.05
BURST = 1300
client = conclave.connect(ENDPOINTS, ttl=int(TTL))
sicknesses = set()
next_task = []  # what the next tasks do instead of their work


class SickHandler(logging.StreamHandler):
    def emit(self, record):
        while "log" in sicknesses:
            time.sleep(STEP)
        if "throwing" in sicknesses:
            raise SystemExit("the log handler is sick")
        super().emit(record)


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
    with contextlib.suppress(IndexError):
        if next_task.pop() == "exit":
            os._exit(0)
        raise RuntimeError("as told")
    if visit(f"task/{task.name}", task, range(4)):
        client.txn(delete=task.key, put={f"fleet-results/{task.name}/{task.token}": ID}, guard=task)
    elif task:
        raise RuntimeError("the resource has refused the token")


def start(function, *arguments):
    thread = threading.Thread(target=function, args=arguments)
    thread.start()
    return thread


def burst():
    answered, release, granted = threading.Semaphore(0), threading.Event(), []

    def hold(number):
        with contextlib.suppress(conclave.Error), contextlib.ExitStack() as stack:
            try:
                granted.append(stack.enter_context(client.lock(f"fleet-burst/{ID}/{number}")))
            finally:
                answered.release()
            release.wait()

    threads = [start(hold, number) for number in range(BURST)]
    for _ in threads:
        answered.acquire()
    release.set()
    for thread in threads:
        thread.join()
    return len(granted)


def hold_for_good():
    with client.lock(f"fleet-held/{ID}") as lock:
        visit(f"held/{ID}", lock, itertools.count())


def flood(number):
    while "flood" in sicknesses:
        with contextlib.suppress(conclave.Error):
            client.enqueue("fleet-flood", b"", name=str(number))
        time.sleep(STEP)


def obey():
    for word in map(str.strip, sys.stdin):
        sicknesses.add(word)
        if word in ("log", "throwing"):
            next_task.append(word)
        elif word == "flood":
            for number in range(70):
                start(flood, number)
        elif word == "hold":
            start(hold_for_good)
        elif word == "heal":
            sicknesses.clear()
        print(word, burst() if word == "burst" else "", flush=True)
        # The answer must be out before the process ends.
        if word == "exit":
            next_task.append(word)


logging.getLogger("conclave").addHandler(SickHandler())
start(obey)
threading.Thread(target=client.serve, args=("fleet-pool", lambda item: visit(f"item/{item.name}", item, itertools.count()))).start()
threading.Thread(target=client.work, args=("fleet-queue", run_task), kwargs={"at_once": 2}).start()
while True:
    try:
        with client.lock("fleet-lock") as lock:
            visit("lock", lock, range(4))
            client.put(f"fleet-terms/{lock.token}", ID, guard=lock)
    except conclave.Error as error:
        print(error, file=sys.stderr)
    time.sleep(STEP)
