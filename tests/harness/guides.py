"""Checks the service with which the guides for Go and Java begin."""
import os
import signal
import time
from collections.abc import Sequence

from harness.calls import call, encoded
from harness.child import Child


def check_mailer(command: Sequence[object], endpoint: str) -> None:
    """One signal lets the task finish, and a second ends the process."""
    call(endpoint, "/v1/queue/create", name="emails", settings={"open": True})
    for name, signals, codes in ("ann", [signal.SIGTERM], [0]), ("bob", [signal.SIGTERM, signal.SIGINT], [130, 143]):
        call(endpoint, "/v3/kv/put", key=encoded(f"emails/{name}"), value=encoded(name))
        # A shell's background job ignores SIGINT, and a JVM leaves it at that.
        with Child(["env", "--default-signal=INT", *command], env=os.environ | {"CONCLAVE_ENDPOINTS": endpoint}) as mailer:
            mailer.wait_for(f"sending {name}")
            mailer.signal(signals[0])
            for number in signals[1:]:
                time.sleep(2.5)  # Signals within a second count as one.
                mailer.signal(number)
            assert mailer.wait() in codes, mailer.output()
            is_done = "kvs" not in call(endpoint, "/v3/kv/range", key=encoded(f"emails/{name}"))
            assert ("sent" in mailer.lines) == is_done == (len(signals) == 1), mailer.output()
