"""A shell in which a page's commands are typed.

It has its own loopback, because a page uses the default ports, and its own process ids, so that nothing outlives it.
"""
import os
import pathlib
import select
import shlex
import subprocess


def namespaces():
    # Root needs no user namespace, and may lack the right to make one.
    as_root = subprocess.run(["unshare", "--net", "true"], capture_output=True, check=False).returncode == 0
    return ["unshare", "--net", "--pid", "--mount-proc", "--kill-child", *([] if as_root else ["--map-root-user"])]


class Terminal:
    def __init__(self, directory, scratch, environment):
        self.scratch = pathlib.Path(scratch)
        self.environment = environment
        self.count = 0
        self.last_code = 0
        self.last_job = None  # the newest background command's output file, and how much of it the page has shown
        # The outer shell is process 1, which ignores signals that it has no handler for.
        self.shell = subprocess.Popen([*namespaces(), "bash", "-c", "ip link set lo up; bash; exit"], cwd=directory,
                                      env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                      stderr=subprocess.DEVNULL, start_new_session=True)

    def close(self):
        self.shell.kill()
        self.shell.communicate()

    def type(self, command, limit):
        """Returns the exit code, or None after `limit` seconds, and the file that gets the output."""
        self.count += 1
        output = self.scratch / f"{self.count}.out"
        script = self.scratch / f"{self.count}.sh"
        script.write_text(f"(exit {self.last_code})\n{command}\n")
        self.shell.stdin.write(f". {shlex.quote(str(script))} >> {shlex.quote(str(output))} 2>&1 < /dev/null; echo $?\n".encode())
        self.shell.stdin.flush()
        answer = os.read(self.shell.stdout.fileno(), 100) if select.select([self.shell.stdout], [], [], limit)[0] else b""
        self.last_code = int(answer) if answer else None
        return self.last_code, output
