"""Loads the TLS files, and loads them again when they have been renewed."""
import os
import ssl
from typing import NamedTuple

from ._certificate import Certificate
from ._log import log

# The last is OpenSSL's reason for a key of another type than the certificate's.
_MISMATCHES = ("KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH", "NO_CERTIFICATE_ASSIGNED")


class UnusableFiles(Exception):
    pass


class Loaded(NamedTuple):
    context: ssl.SSLContext
    certificate: Certificate | None


class TlsFiles:
    """Empty paths stand for the system's CAs, for no client certificate, and for a key that is in the certificate's file."""

    def __init__(self, cacert: str, cert: str, key: str) -> None:
        # The process may change its directory. Symbolic links stay, because swapping one is a common way to renew.
        self._paths = [os.path.join(os.getcwd(), path) if path and not os.path.isabs(path) else path for path in (cacert, cert, key)]
        self._versions = self._reported_versions = self._read_versions()
        self._reported_certificate: Certificate | None = None
        self.loaded = _load(*self._paths)

    def renewed(self) -> Loaded:
        """Returns the files as they are now, or else the last good ones. It warns once of each overdue certificate. This may block."""
        versions = self._read_versions()
        if versions != self._versions:
            try:
                self.loaded, self._versions = _load(*self._paths), versions
            except UnusableFiles as error:
                if versions != self._reported_versions:
                    self._reported_versions = versions
                    log.warning("Conclave: %s; the earlier TLS files stay in use", str(error))
        certificate = self.loaded.certificate
        if certificate and certificate.is_overdue() and certificate != self._reported_certificate:
            self._reported_certificate = certificate
            log.warning("Conclave: %s", certificate.complaint())
        return self.loaded

    def is_superseded(self, certificate: Certificate | None) -> bool:
        """Returns whether a connection with this certificate should make way for a new one.

        The server closes it when the certificate ends, and a write that is sent at that moment would have an unknown outcome.
        """
        return certificate is not None and certificate != self.loaded.certificate and certificate.is_overdue()

    def _read_versions(self) -> list[object]:
        return [_version_of(path) for path in self._paths if path]


def _version_of(path: str) -> object:
    try:
        status = os.stat(path)
    except OSError:
        return None
    return status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns


def _load(cacert: str, cert: str, key: str) -> Loaded:
    try:
        context = ssl.create_default_context(cafile=cacert or None)
    except OSError as error:
        raise UnusableFiles(f"cannot load the CA certificate {cacert}: {error.strerror}") from None
    if cacert:
        # Python alone insists on optional extensions, which a private CA often lacks. The command line accepts such a CA.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if cert:
        try:
            # Without the empty password, OpenSSL would ask in the terminal if the key is encrypted.
            context.load_cert_chain(cert, key or None, password="")
        except OSError as error:
            if isinstance(error, ssl.SSLError) and error.reason in _MISMATCHES:
                raise UnusableFiles(f"the key in {key or cert} does not match the certificate in {cert}") from None
            raise UnusableFiles(f"cannot load the certificate {cert} with the unencrypted key in {key or cert}: {error.strerror}") from None
    return Loaded(context, Certificate.read(cert))
