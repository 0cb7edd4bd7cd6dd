package conclave.client.transport;

import java.net.URI;
import java.net.URISyntaxException;
import java.util.Locale;

/** The address of a server or load balancer. An IPv6 host has its brackets. */
public record Endpoint(String host, int port) {
  private static final int DEFAULT_PORT = 2379;

  public static Endpoint parse(String address, boolean usesTls) {
    if (address.contains("@")) {
      throw new IllegalArgumentException("an endpoint cannot contain a user or password: use login() of the builder");
    }
    String malformed = "the endpoint '" + address + "' is not HOST:PORT; an IPv6 address needs brackets, and a name has no underscores";
    URI uri;
    try {
      uri = new URI(address.contains("://") ? address : "//" + address);
    } catch (URISyntaxException error) {
      throw new IllegalArgumentException(malformed, error);
    }
    String scheme = uri.getScheme() == null ? "" : uri.getScheme().toLowerCase(Locale.ROOT);
    if (uri.getHost() == null || uri.getPort() == 0 || uri.getPort() > 65535 || !scheme.matches("(https?)?")
        || !uri.getPath().matches("/*") || uri.getQuery() != null) {
      throw new IllegalArgumentException(malformed);
    }
    if (usesTls && scheme.equals("http")) {
      throw new IllegalArgumentException(
          "the endpoint '" + address + "' asks for plain text, but a certificate or another endpoint asks for TLS");
    }
    return new Endpoint(uri.getHost(), uri.getPort() < 0 ? DEFAULT_PORT : uri.getPort());
  }

  @Override
  public String toString() {
    return host + ":" + port;
  }
}
