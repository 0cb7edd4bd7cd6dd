"""Chooses the password for each login of a client that takes it from a file. docs/internals/libraries.md explains the rules."""
import contextlib
import os
import time

BYTES_MAX = 65536
# A refused password is tried again after this many seconds, because an operator may also mend the user instead of the file.
REFUSED_PAUSE = 60.0


def read_password(path: str) -> str:
    """Raises OSError or ValueError."""
    with open(path, "rb") as file:
        content = file.read(BYTES_MAX)
    with contextlib.suppress(UnicodeError):
        text = content.decode().removeprefix("\ufeff").rstrip("\r\n")
        if text and "\n" not in text and "\0" not in text:
            return text
    raise ValueError(f"{path} must contain only the password, on one line of UTF-8")


class PasswordFile:
    def __init__(self, path: str, password: str) -> None:
        self._path = path
        self._last_read = password
        self._accepted = self._refused = ""
        self._refused_until = 0.0
        self._has_worked = False

    def choose(self) -> str:
        """Reads the file again. The result is empty if the client must wait for the file to change."""
        # The file may be missing or empty while it is replaced, and a pipe would block.
        with contextlib.suppress(OSError, ValueError):
            if os.path.isfile(self._path):
                self._last_read = read_password(self._path)
        return self._accepted if self._last_read == self._refused and time.monotonic() < self._refused_until else self._last_read

    def on_accepted(self, password: str) -> None:
        self._has_worked, self._accepted, self._refused = True, password, ""

    def waits_after_refusal(self, password: str) -> bool:
        """Returns false if the refusal is final, because no password has worked yet."""
        if self._has_worked:
            self._refused, self._refused_until = password, time.monotonic() + REFUSED_PAUSE
            if self._accepted == password:
                self._accepted = ""
        return self._has_worked
