"""Waiting for a condition, with a time limit."""
import subprocess
import time


class Timeout(Exception):
    """A wait exceeded its time limit."""


def wait_until(what, condition, limit=30.0, pause=0.02):
    """Returns the condition's first true value, or raises Timeout after `limit` seconds.

    A condition that fails as a call to a starting server would is tried again. `what` is a text, or a function that makes one at the end.
    """
    end = time.monotonic() + limit
    last = None
    while time.monotonic() < end:
        try:
            value = condition()
            if value:
                return value
            last = None
        except (OSError, ValueError, subprocess.SubprocessError) as error:
            last = error
        time.sleep(pause)
    raise Timeout(f"{what() if callable(what) else what}: not within {limit} s" + (f" ({last})" if last else ""))
