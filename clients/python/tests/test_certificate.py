"""The reader of a certificate's lifetime. The conformance suite has what a client does with it."""
import os
import pathlib
import time

import pytest

from conclave._certificate import Certificate
from harness.renewal import Authority


@pytest.fixture
def authority(tmp_path: pathlib.Path) -> Authority:
    return Authority(tmp_path / "ca")


# A time has two digits for the years from 1950 to 2049, and otherwise four.
@pytest.mark.parametrize(("begins", "ends"), [(900_000_000, 2_524_607_999), (2_524_608_000, 253_402_300_799)])
def test_it_reads_the_first_certificate_of_a_joined_file(authority: Authority, tmp_path: pathlib.Path, begins: int, ends: int) -> None:
    issued, file = authority.issue("pod", begins, ends), tmp_path / "joined.pem"
    file.write_bytes(("\ufeff" + issued["tls.key"] + issued["tls.crt"] + authority.certificate).replace("\n", "\r\n").encode())
    certificate = Certificate.read(str(file))
    assert certificate
    assert (certificate.not_before.timestamp(), certificate.not_after.timestamp()) == (begins, ends)


@pytest.mark.parametrize(("percent", "is_overdue", "has_expired"), [(89, False, False), (91, True, False), (101, True, True)])
def test_the_last_tenth_is_overdue(authority: Authority, tmp_path: pathlib.Path, percent: int, is_overdue: bool, has_expired: bool) -> None:
    begins, file = int(time.time()) - 1000 * percent, tmp_path / "pod.pem"
    file.write_text(authority.issue("pod", begins, begins + 100_000)["tls.crt"])
    certificate = Certificate.read(str(file))
    assert certificate
    assert (certificate.is_overdue(), certificate.has_expired()) == (is_overdue, has_expired)


def test_a_file_that_is_being_replaced_and_a_pipe_have_no_certificate(authority: Authority, tmp_path: pathlib.Path) -> None:
    file = tmp_path / "pod.pem"
    assert Certificate.read(str(file)) is None
    lines = authority.certificate.splitlines(keepends=True)
    for text in "", "".join(lines[:3]), lines[0] + lines[1] + lines[-1]:
        file.write_text(text)
        assert Certificate.read(str(file)) is None
    os.mkfifo(tmp_path / "pipe")
    assert Certificate.read(str(tmp_path / "pipe")) is None
