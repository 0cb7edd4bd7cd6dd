"""What a failed task leaves behind."""
import traceback

import pytest
from support import run_python

from conclave._failures import release_variables

PROGRAM = """
import asyncio, gc, logging, threading, weakref, conclave, conclave.aio
gc.disable()
class Large: pass
alive, counts, may_log = weakref.WeakSet(), [], threading.Event()
logging.getLogger("conclave").addFilter(lambda _: {is_log_stuck} and not may_log.wait())
with conclave.connect() as producer:
    producer.enqueue_many("q", [""] * 5)
client = {module}.connect()
def fail(_):
    counts.append(len(alive))
    alive.add(large := Large())
    if len(counts) == 5:
        client.drain()
    raise ValueError
if work := client.work("q", fail):
    asyncio.run(work)
may_log.set()
print(max(counts))
"""


@pytest.mark.parametrize("module", ["conclave", "conclave.aio"])
@pytest.mark.parametrize("is_log_stuck", [False, True])
def test_failed_tasks_do_not_pile_up(site, module, is_log_stuck):
    assert int(run_python(PROGRAM.format(module=module, is_log_stuck=is_log_stuck), {})) <= 1


def test_a_coroutine_that_has_passed_an_error_on_is_not_ended():
    def passing_on():
        try:
            raise KeyError
        except KeyError as error:
            yield error
        yield "alive"

    steps = passing_on()
    error = next(steps)
    release_variables(error)
    assert next(steps) == "alive" and "raise KeyError" in "".join(traceback.format_exception(error))
