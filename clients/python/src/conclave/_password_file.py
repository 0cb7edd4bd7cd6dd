"""Chooses the password for each login of a client that takes it from a file. docs/internals/libraries.md explains the rules."""
import contextlib
import os
import time

BYTES_MAX = 65536
# A refused password is tried again after this many seconds, because an operator may also mend the user instead of the file.
REFUSED_PAUSE = 60.0


class WrongEncoding(ValueError):
    """The file is not UTF-8."""


def read_password(path: str) -> str:
    """Raises OSError or ValueError."""
    with open(path, "rb") as file:
        content = file.read(BYTES_MAX)
    with contextlib.suppress(UnicodeError):
        text = content.decode("utf-8-sig").rstrip("\r\n")
        # UTF-16 without a byte order mark shows only by its zero bytes.
        if "\0" not in text:
            if not text or "\n" in text:
                raise ValueError(f"{path} must contain only the password, on one line")
            return text
    raise WrongEncoding(f"{path} must be saved as UTF-8 text")


class PasswordFile:
    def __init__(self, path: str, password: str) -> None:
        """The password is what the file had when the client was made."""
        self._path = path
        self._last_read = password
        self._fallback = password  # the last password that has worked, or else the first that was read
        self._refused = ""
        self._refused_until = 0.0
        self._has_worked = False
        self._has_wrong_encoding = False

    def choose(self) -> str:
        """Reads the file again. The result is empty if the client must wait for the file to change."""
        self._has_wrong_encoding = False
        # The file may be missing or empty while it is replaced, and a pipe would block.
        try:
            if os.path.isfile(self._path):
                self._last_read = read_password(self._path)
        except (OSError, ValueError) as error:
            self._has_wrong_encoding = isinstance(error, WrongEncoding)
        return self._fallback if self._last_read == self._refused and time.monotonic() < self._refused_until else self._last_read

    def on_accepted(self, password: str) -> None:
        self._has_worked, self._fallback, self._refused = True, password, ""

    def waits_after_refusal(self, password: str) -> bool:
        """Returns false if the refusal is final, because no password has worked yet and none is left to try."""
        if self._fallback == password:
            self._fallback = ""
        is_final = not self._has_worked and not self._fallback and password == self._last_read
        self._refused, self._refused_until = "" if is_final else password, time.monotonic() + REFUSED_PAUSE
        return not is_final

    def wait_message(self) -> str:
        cause = ": it must be saved as UTF-8 text" if self._has_wrong_encoding else ""
        return f"the password was refused; waiting for {self._path} to change{cause}"
