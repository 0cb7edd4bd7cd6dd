package conclave.client.transport;

import java.nio.file.Path;
import java.time.Instant;

/** The lifetime of the certificate that was read from the client's file. */
public record ClientCertificate(Path file, Instant notBefore, Instant notAfter) {
  /** Agents renew after half to four fifths of the lifetime. */
  boolean isOverdue() {
    return System.currentTimeMillis() > notAfter.toEpochMilli() - (notAfter.toEpochMilli() - notBefore.toEpochMilli()) / 10;
  }

  boolean hasExpired() {
    return System.currentTimeMillis() >= notAfter.toEpochMilli();
  }

  String complaint() {
    return "the client certificate " + file + (hasExpired() ? " expired at " : " expires at ") + notAfter + " and has not been renewed";
  }
}
