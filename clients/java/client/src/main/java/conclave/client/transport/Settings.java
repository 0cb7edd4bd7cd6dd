package conclave.client.transport;

import conclave.client.wire.Limits;
import java.util.List;

/**
 * The checked options of a client. Times are seconds. Without TLS or a pinned cluster, those fields are null. The passwords are tried in
 * order, if the password file is null.
 */
public record Settings(List<Endpoint> endpoints, LastGood<TlsContext> tls, String user, List<String> passwords, double ttl, double timeout,
    ClusterName cluster, boolean learnsAddresses, PasswordFile passwordFile) {
  /** A server that is silent for this long is given up for the next one. */
  public double attemptTimeout() {
    return Math.min(Math.max(ttl / 3, 0.2), Limits.ATTEMPT_TIMEOUT_MAX);
  }

  /** How long a call waits for a step that it can do without: a fresh lookup, or a learned address that may be out of reach. */
  double detourTimeout() {
    return Math.min(Math.max(ttl / 10, 0.2), 1);
  }

  /** Returns the certificate that was last read from the client's file, or null if there is no such file. */
  ClientCertificate certificate() {
    return tls == null ? null : tls.get().certificate();
  }

  /** Leaves out the password. */
  @Override
  public String toString() {
    return endpoints.toString();
  }
}
