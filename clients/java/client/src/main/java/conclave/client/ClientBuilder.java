package conclave.client;

import conclave.client.runtime.Clock;
import conclave.client.transport.ClusterName;
import conclave.client.transport.Endpoint;
import conclave.client.transport.Pem;
import conclave.client.transport.Settings;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;

/** Collects the options of a client. What is not set comes from the variables CONCLAVE_ENDPOINTS, CONCLAVE_USER and so on. */
public final class ClientBuilder {
  private String endpoints;
  private Path caCertificate;
  private Path certificate;
  private Path key;
  private SSLContext sslContext;
  private String user;
  private String password;
  private String clusterId;
  private Duration ttl = Duration.ofSeconds(10);
  private Duration timeout = Duration.ofSeconds(10);

  ClientBuilder() {
    environment(System.getenv());
  }

  /**
   * Takes the endpoints, the files of TLS, the user and the cluster's id from these variables instead. An empty map ignores the
   * environment.
   */
  public ClientBuilder environment(Map<String, String> variables) {
    String listed = variables.getOrDefault("CONCLAVE_ENDPOINTS", "");
    endpoints = listed.isBlank() ? "127.0.0.1" : listed;
    caCertificate = pathOf(variables.get("CONCLAVE_CACERT"));
    certificate = pathOf(variables.get("CONCLAVE_CERT"));
    key = pathOf(variables.get("CONCLAVE_KEY"));
    user = variables.getOrDefault("CONCLAVE_USER", "");
    password = variables.getOrDefault("CONCLAVE_PASSWORD", "");
    clusterId = variables.getOrDefault("CONCLAVE_CLUSTER_ID", "");
    return this;
  }

  /** Sets the servers or a load balancer, each as HOST:PORT or as a URL. One string may list several, separated by commas. */
  public ClientBuilder endpoints(String... addresses) {
    endpoints = String.join(",", addresses);
    return this;
  }

  /** Turns on TLS, and trusts the CA in this PEM file. Otherwise {@code https://} uses the JVM's trust store. */
  public ClientBuilder caCertificate(Path file) {
    caCertificate = Objects.requireNonNull(file);
    return this;
  }

  /** Turns on TLS with a client certificate. Both files are PEM, and the key is not encrypted. */
  public ClientBuilder certificate(Path certificateFile, Path keyFile) {
    certificate = Objects.requireNonNull(certificateFile);
    key = Objects.requireNonNull(keyFile);
    return this;
  }

  /** Turns on TLS with your own context, in place of the PEM files. */
  public ClientBuilder sslContext(SSLContext context) {
    sslContext = Objects.requireNonNull(context);
    return this;
  }

  /** Logs in as this user, now or as soon as access control is enabled. */
  public ClientBuilder login(String name, String secret) {
    user = Objects.requireNonNull(name);
    password = Objects.requireNonNull(secret);
    return this;
  }

  /** Uses only servers of this cluster. {@code conclave status} shows the id. */
  public ClientBuilder clusterId(String id) {
    clusterId = Objects.requireNonNull(id);
    return this;
  }

  /** Sets how long a crashed process keeps what it held, from a second to 30 days. The default is ten seconds. */
  public ClientBuilder ttl(Duration duration) {
    ttl = Checks.between("the TTL", duration, Duration.ofSeconds(1), Duration.ofDays(30));
    return this;
  }

  /** Sets how long a call that waits for no other client keeps trying. The default is ten seconds. */
  public ClientBuilder timeout(Duration duration) {
    timeout = Checks.between("the timeout", duration, Duration.ofMillis(1), Duration.ofDays(30));
    return this;
  }

  /** Checks the options and returns a client, which connects on first use. */
  public ConclaveClient build() {
    List<String> addresses = Pattern.compile("[^,\\s]+").matcher(endpoints).results().map(MatchResult::group).toList();
    if (addresses.isEmpty()) {
      throw new IllegalArgumentException("the list of endpoints is empty");
    }
    if (!user.isEmpty() && password.isEmpty()) {
      throw new IllegalArgumentException("a user needs a password: use login() of the builder, or set CONCLAVE_PASSWORD");
    }
    ClusterName cluster = ClusterName.parse(clusterId);
    if (cluster == null && !clusterId.isEmpty()) {
      throw new IllegalArgumentException(
          "clusterId or CONCLAVE_CLUSTER_ID must be a cluster's id in hexadecimal, as `conclave status` shows it, not '" + clusterId + "'");
    }
    boolean usesTls = sslContext != null || caCertificate != null || certificate != null || key != null
        || addresses.stream().anyMatch(address -> address.toLowerCase(Locale.ROOT).startsWith("https://"));
    List<Endpoint> parsed = addresses.stream().map(address -> Endpoint.parse(address, usesTls)).toList();
    SSLContext tls = usesTls && sslContext == null ? Pem.context(caCertificate, certificate, key) : sslContext;
    return new ConclaveClient(new Engine(new Settings(parsed, tls, user, password, Clock.seconds(ttl), Clock.seconds(timeout), cluster)));
  }

  private static Path pathOf(String text) {
    return text == null || text.isEmpty() ? null : Path.of(text);
  }
}
