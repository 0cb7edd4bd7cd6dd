"""A process that takes a lock and then runs the Python statements of its input, without ever asking whether it still holds the lock.

holder.py ENDPOINTS LOCK prints its token. Each line is answered with "ok", or with the exception's name and SQLSTATE.
"""
import contextlib
import re
import signal
import subprocess
import sys

import conclave
from harness import ROOT
from harness.child import Child

TTL = 3


def programs_of_the_manual():
    return re.findall(r"```python\n(.*?)```", (ROOT / "docs/use/fencing.md").read_text(), re.DOTALL)


class Holder(Child):
    def __init__(self, endpoints, lock):
        super().__init__([sys.executable, "-u", __file__, endpoints, lock], stdin=subprocess.PIPE, stderr=subprocess.DEVNULL)
        self.token = int(self.wait_lines(1)[0])
        self._answers = 1

    def begin(self, statement):
        self.say(statement)
        self._answers += 1

    def answer(self):
        return self.wait_lines(self._answers)[self._answers - 1]

    def run(self, statement):
        self.begin(statement)
        return self.answer()

    def do(self, *statements):
        for statement in statements:
            answer = self.run(statement)
            assert answer == "ok", f"{statement}: {answer}"

    @contextlib.contextmanager
    def paused(self):
        self.signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.signal(signal.SIGCONT)


def main():
    with conclave.connect(sys.argv[1], ttl=TTL, timeout=60).lock(sys.argv[2]) as held:
        print(held.token)
        variables = {"token": held.token}
        for line in sys.stdin:
            try:
                exec(line, variables)
                print("ok")
            except Exception as error:
                print(type(error).__name__, *filter(None, [getattr(error, "sqlstate", None)]))


if __name__ == "__main__":
    main()
