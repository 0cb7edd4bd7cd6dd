"""Ends a child that a worker's function has forked."""
import os
import sys
import threading
import traceback
from typing import NoReturn

from ._engine import close_all


def exit_child(error: BaseException | None) -> NoReturn:
    """The child has no main thread that would end it, so any daemon thread would keep it alive for ever."""
    status = 1
    try:
        code = error.code if isinstance(error, SystemExit) else int(error is not None)
        if code is None or isinstance(code, int):
            status = (code or 0) & 0xFF
        else:
            print(code, file=sys.stderr)
        if error is not None and not isinstance(error, SystemExit):
            traceback.print_exception(error)
        for thread in threading.enumerate():
            if not thread.daemon and thread is not threading.current_thread():
                thread.join()
        close_all()
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(status)
