package conclave.client.transport;

import conclave.client.runtime.Clock;
import conclave.client.wire.Message;
import java.io.IOException;
import java.net.ConnectException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpConnectTimeoutException;
import java.net.http.HttpRequest;
import java.net.http.HttpTimeoutException;
import java.nio.channels.UnresolvedAddressException;
import java.security.NoSuchAlgorithmException;
import java.security.cert.CertificateException;
import java.time.Duration;
import java.util.concurrent.atomic.AtomicReference;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLHandshakeException;
import javax.net.ssl.SSLParameters;

/**
 * Posts JSON over HTTP/1.1. It blocks, because the JDK's asynchronous calls complete on the common pool, which the application may fill.
 */
final class Http {
  /** The JDK's client with its idle connections. */
  private static final class Connections {
    final HttpClient client;
    volatile boolean hasAnswered;
    volatile boolean isToBeReplaced;

    Connections(HttpClient client) {
      this.client = client;
    }
  }

  private final Settings settings;
  private final AtomicReference<Connections> current = new AtomicReference<>();

  Http(Settings settings) {
    this.settings = settings;
    current.set(connect());
  }

  /** Returns once the response's headers have arrived. The token and the cluster's name may be empty. */
  Response post(Endpoint endpoint, String path, Message body, String token, String cluster, boolean isStream, double deadline)
      throws NoAnswer, InterruptedException {
    HttpRequest.Builder request = HttpRequest.newBuilder(URI.create((settings.tls() == null ? "http://" : "https://") + endpoint + path))
        .header("Content-Type", "application/json")
        .POST(HttpRequest.BodyPublishers.ofString(body.toString()));
    if (!token.isEmpty()) {
      request.header("Authorization", token);
    }
    if (!cluster.isEmpty()) {
      request.header("Conclave-Cluster", cluster);
    }
    // A server waits longer for a leader than an attempt lasts, and so would seem silent. Only the calls of an open session let it wait,
    // because a refusal would move the whole session.
    if (!isStream && !body.has("identity") && !path.equals(ClusterChoice.IDENTIFY_PATH)) {
      request.header("Grpc-Metadata-Hasleader", "true");
    }
    if (deadline < Clock.NEVER) {
      request.timeout(Duration.ofNanos(Math.max(1, Clock.nanosUntil(deadline))));
    }
    Connections connections = usable();
    if (connections == null) {
      throw NoAnswer.notSent("the client is closed");
    }
    AtomicReference<Response> response = new AtomicReference<>();
    try {
      return connections.client.send(request.build(), head -> {
        connections.hasAnswered = true;
        response.set(new Response(head, isStream, () -> distrust(connections)));
        return response.get();
      }).body();
    } catch (IOException error) {
      if (response.get() != null && response.get().isComplete()) {
        return response.get();
      }
      if (error instanceof HttpTimeoutException && !(error instanceof HttpConnectTimeoutException)) {
        distrust(connections);
      } else if (causeOf(error, Error.class) != null || String.valueOf(error.getMessage()).contains("selector manager closed")) {
        // An Error has ended the JDK's thread for these connections.
        connections.isToBeReplaced = true;
      }
      throw noAnswer(error);
    } catch (InterruptedException interrupt) {
      if (response.get() != null) {
        response.get().close();
      }
      throw interrupt;
    }
  }

  /** Before Java 21 a client cannot be closed. Its thread and its connections end once it is garbage. */
  synchronized void close() {
    current.set(null);
  }

  /**
   * Where one connection has fallen silent, the idle ones are probably dead too, and each would cost a timeout. The JDK can only drop them
   * all together. Calls in flight go on.
   */
  private void distrust(Connections connections) {
    if (connections.hasAnswered) {
      connections.isToBeReplaced = true;
    }
  }

  /** The next call gets new connections. Unless the present ones are known to be broken, they are kept if they were never used. */
  void distrust(boolean areBroken) {
    Connections connections = current.get();
    if (connections != null && (areBroken || connections.hasAnswered)) {
      connections.isToBeReplaced = true;
    }
  }

  /** Returns null once the client is closed. */
  private synchronized Connections usable() {
    if (current.get() != null && current.get().isToBeReplaced) {
      current.set(connect());
    }
    return current.get();
  }

  private Connections connect() {
    HttpClient.Builder builder = HttpClient.newBuilder()
        .version(HttpClient.Version.HTTP_1_1)
        .proxy(HttpClient.Builder.NO_PROXY)
        .connectTimeout(Duration.ofNanos((long) (settings.attemptTimeout() * 1e9)))
        // Response never blocks, so it can run on the thread that reads the socket.
        .executor(Runnable::run);
    if (settings.tls() != null) {
      return new Connections(builder.sslContext(settings.tls()).build());
    }
    try {
      // The default context would load the whole trust store for nothing.
      return new Connections(builder.sslContext(SSLContext.getInstance("TLS")).sslParameters(new SSLParameters()).build());
    } catch (NoSuchAlgorithmException error) {
      throw new IllegalStateException("this JVM has no TLS", error);
    }
  }

  /** Says in words why a server could not be used. */
  static NoAnswer noAnswer(Throwable error) {
    if (error instanceof NoAnswer known) {
      return known;
    }
    if (error instanceof HttpTimeoutException) {
      return NoAnswer.late(!(error instanceof HttpConnectTimeoutException));
    }
    if (causeOf(error, UnresolvedAddressException.class) != null) {
      return NoAnswer.notSent("its name is not known");
    }
    if (error instanceof ConnectException) {
      return NoAnswer.notSent(error.getMessage() == null ? "Connection refused" : error.getMessage());
    }
    if (causeOf(error, CertificateException.class) != null) {
      return NoAnswer.notSent("its certificate is not trusted: " + error.getMessage());
    }
    SSLException tls = causeOf(error, SSLException.class);
    if (tls != null) {
      String why = "TLS failed: " + tls.getMessage();
      return tls instanceof SSLHandshakeException ? NoAnswer.notSent(why) : new NoAnswer(why);
    }
    return new NoAnswer("the connection has failed (if it always does, check the TLS options): " + error.getMessage());
  }

  private static <T> T causeOf(Throwable error, Class<T> type) {
    Throwable cause = error;
    while (cause != null && !type.isInstance(cause)) {
      cause = cause.getCause();
    }
    return type.cast(cause);
  }
}
