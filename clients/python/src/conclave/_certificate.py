"""Reads the lifetime of the client's certificate, and judges its renewal. The standard library has no public parser of X.509."""
import base64
import os
import re
import time
from collections.abc import Iterator
from datetime import datetime
from typing import NamedTuple, Self

_VERSION_TAG = 0xA0
_UTC_TIME_TAG = 0x17


class Certificate(NamedTuple):
    file: str
    not_before: datetime
    not_after: datetime

    @classmethod
    def read(cls, file: str) -> Self | None:
        """Returns the first certificate of a file that OpenSSL has just loaded, or None if it cannot be read again."""
        # A pipe cannot be read twice, and a named one would block.
        if not os.path.isfile(file):
            return None
        try:
            with open(file, "rb") as opened:
                block, *_ = re.findall(rb"-----BEGIN [A-Z0-9 ]*CERTIFICATE-----([^-]*)-----END", opened.read())
            (_, certificate), *_ = _values_in(base64.b64decode(block))
            (_, signed), *_ = _values_in(certificate)
            # The serial number, the algorithm and the issuer come first (RFC 5280, section 4.1).
            _, _, _, validity, *_ = (content for tag, content in _values_in(signed) if tag != _VERSION_TAG)
            not_before, not_after = (_time_of(tag, content) for tag, content in _values_in(validity))
        except (OSError, ValueError):
            return None
        return cls(file, not_before, not_after)

    def is_overdue(self) -> bool:
        """Agents renew after half to four fifths of the lifetime."""
        return time.time() > (self.not_after - (self.not_after - self.not_before) / 10).timestamp()

    def has_expired(self) -> bool:
        return time.time() >= self.not_after.timestamp()

    def complaint(self) -> str:
        verb = "expired" if self.has_expired() else "expires"
        return f"the client certificate {self.file} {verb} at {self.not_after:%Y-%m-%dT%H:%M:%SZ} and has not been renewed"


def _values_in(der: bytes) -> Iterator[tuple[int, bytes]]:
    """Yields the tag and the content of each value."""
    while der:
        tag, length = der[:2]
        start = 2
        if length >= 0x80:
            start += length - 0x80
            length = int.from_bytes(der[2:start])
        yield tag, der[start:start + length]
        der = der[start + length:]


def _time_of(tag: int, content: bytes) -> datetime:
    text = content.decode()
    if tag == _UTC_TIME_TAG:
        text = ("20" if text < "50" else "19") + text
    return datetime.fromisoformat(f"{text[:8]}T{text[8:]}")
