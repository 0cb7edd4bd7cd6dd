package conclave.client.transport;

import conclave.client.wire.Limits;
import java.util.List;
import javax.net.ssl.SSLContext;

/**
 * The checked options of a client. Times are seconds. Without TLS or a pinned cluster, those fields are null. The passwords are tried in
 * order, if the password file is null.
 */
public record Settings(List<Endpoint> endpoints, LastGood<SSLContext> tls, String user, List<String> passwords, double ttl, double timeout,
    ClusterName cluster, boolean learnsAddresses, PasswordFile passwordFile) {
  /** A server that is silent for this long is given up for the next one. */
  public double attemptTimeout() {
    return Math.min(Math.max(ttl / 3, 0.2), Limits.ATTEMPT_TIMEOUT_MAX);
  }

  /** How long a call waits for a step that it can do without: a fresh lookup, or a learned address that may be out of reach. */
  double detourTimeout() {
    return Math.min(Math.max(ttl / 10, 0.2), 1);
  }

  /** Leaves out the password. */
  @Override
  public String toString() {
    return endpoints.toString();
  }
}
