package conclave.client.transport;

import java.util.List;
import javax.net.ssl.SSLContext;

/** The checked options of a client. Times are seconds. Without TLS or a pinned cluster, those fields are null. */
public record Settings(
    List<Endpoint> endpoints, SSLContext tls, String user, String password, double ttl, double timeout, ClusterName cluster) {
  /** A server that is silent for this long is given up for the next one. */
  public double attemptTimeout() {
    return Math.min(Math.max(ttl / 3, 0.2), 5);
  }

  /** Leaves out the password. */
  @Override
  public String toString() {
    return endpoints.toString();
  }
}
