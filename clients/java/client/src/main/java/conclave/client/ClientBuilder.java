package conclave.client;

import static conclave.client.runtime.Threads.LOG;
import static java.lang.System.Logger.Level.WARNING;

import conclave.client.runtime.Clock;
import conclave.client.transport.ClusterName;
import conclave.client.transport.Endpoint;
import conclave.client.transport.LastGood;
import conclave.client.transport.PasswordFile;
import conclave.client.transport.Pem;
import conclave.client.transport.Settings;
import conclave.client.transport.TlsContext;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.function.Consumer;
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
  private List<String> passwords;
  private Path passwordFile;
  private boolean isLoginGarbled;
  private String learning;
  private String clusterId;
  private Consumer<Map<String, String>> injectHeaders;
  private Duration ttl = Duration.ofSeconds(10);
  private Duration timeout = Duration.ofSeconds(10);

  ClientBuilder() {
    environment(System.getenv());
  }

  /**
   * Takes the endpoints, the files of TLS, the user, the cluster's id and whether to learn addresses from these variables instead. An
   * empty map ignores the environment.
   */
  public ClientBuilder environment(Map<String, String> variables) {
    String listed = variables.getOrDefault("CONCLAVE_ENDPOINTS", "");
    endpoints = listed.isBlank() ? "127.0.0.1" : listed;
    caCertificate = pathOf(variables.get("CONCLAVE_CACERT"));
    certificate = pathOf(variables.get("CONCLAVE_CERT"));
    key = pathOf(variables.get("CONCLAVE_KEY"));
    user = Variables.inUtf8(variables, "CONCLAVE_USER");
    String password = Variables.inUtf8(variables, "CONCLAVE_PASSWORD");
    // A Secret that is made from a file has the file's last line end.
    String stripped = password.replaceFirst("\\r?\\n\\z", "");
    passwords = stripped.isEmpty() || stripped.equals(password) ? List.of(password) : List.of(stripped, password);
    passwordFile = password.isEmpty() ? pathOf(variables.get("CONCLAVE_PASSWORD_FILE")) : null;
    isLoginGarbled = Variables.isGarbled(user) || Variables.isGarbled(password);
    learning = variables.getOrDefault("CONCLAVE_LEARN_ADDRESSES", "");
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
    passwords = List.of(secret);
    passwordFile = null;
    isLoginGarbled = false;
    return this;
  }

  /** Logs in with the password in this file. Each login reads it again, and a running client that is refused waits for it to change. */
  public ClientBuilder loginWithPasswordFile(String name, Path file) {
    login(name, "");
    passwordFile = Objects.requireNonNull(file);
    return this;
  }

  /** Uses only servers of this cluster. {@code conclave status} shows the id. */
  public ClientBuilder clusterId(String id) {
    clusterId = Objects.requireNonNull(id);
    return this;
  }

  /** Sets whether the addresses of the cluster's members are used when all given ones have failed. The default is that they are. */
  public ClientBuilder learnAddresses(boolean learns) {
    learning = Boolean.toString(learns);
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

  /**
   * Sets the one hook that adds headers, such as a trace, to the map that it is given. It runs on the thread of each enqueue. If it fails
   * or exceeds 2 KiB, the task goes without them. A task's own headers take precedence.
   */
  public ClientBuilder injectHeaders(Consumer<Map<String, String>> hook) {
    injectHeaders = Objects.requireNonNull(hook);
    return this;
  }

  /** Checks the options and returns a client, which connects on first use. */
  public ConclaveClient build() {
    return new ConclaveClient(new Engine(settings(), new HeaderHook(injectHeaders)));
  }

  Settings settings() {
    List<String> addresses = Pattern.compile("[^,\\s]+").matcher(endpoints).results().map(MatchResult::group).toList();
    if (addresses.isEmpty()) {
      throw new IllegalArgumentException("the list of endpoints is empty");
    }
    boolean hasPassword = passwordFile != null || !passwords.get(0).isEmpty();
    if (user.isEmpty() && hasPassword) {
      LOG.log(WARNING, "Conclave: the password is ignored, because no user is given: set CONCLAVE_USER");
    }
    if (!user.isEmpty() && !hasPassword) {
      throw new IllegalArgumentException(
          "a user needs a password: use login() of the builder, or set CONCLAVE_PASSWORD or CONCLAVE_PASSWORD_FILE");
    }
    if (!user.isEmpty() && isLoginGarbled) {
      throw new IllegalArgumentException(
          "CONCLAVE_USER or CONCLAVE_PASSWORD is not UTF-8, or the JVM's locale has garbled it: set LC_ALL=C.UTF-8");
    }
    ClusterName cluster = ClusterName.parse(clusterId);
    if (cluster == null && !clusterId.isEmpty()) {
      throw new IllegalArgumentException(
          "clusterId or CONCLAVE_CLUSTER_ID must be a cluster's id in hexadecimal, as `conclave status` shows it, not '" + clusterId + "'");
    }
    boolean usesTls = sslContext != null || caCertificate != null || certificate != null || key != null
        || addresses.stream().anyMatch(address -> address.toLowerCase(Locale.ROOT).startsWith("https://"));
    List<Endpoint> parsed = addresses.stream().map(address -> Endpoint.parse(address, usesTls)).toList();
    LastGood<TlsContext> tls = null;
    if (usesTls) {
      tls = sslContext == null ? Pem.context(caCertificate, certificate, key) : TlsContext.constant(sslContext);
    }
    return new Settings(parsed, tls, user, passwords, Clock.seconds(ttl), Clock.seconds(timeout), cluster, learnsAddresses(),
        user.isEmpty() || passwordFile == null ? null : new PasswordFile(passwordFile));
  }

  private boolean learnsAddresses() {
    return switch (learning.toLowerCase(Locale.ROOT)) {
      case "", "on", "true", "1", "yes" -> true;
      case "off", "false", "0", "no" -> false;
      default -> throw new IllegalArgumentException("CONCLAVE_LEARN_ADDRESSES must be on or off, not '" + learning + "'");
    };
  }

  private static Path pathOf(String text) {
    return text == null || text.isEmpty() ? null : Path.of(text);
  }
}
