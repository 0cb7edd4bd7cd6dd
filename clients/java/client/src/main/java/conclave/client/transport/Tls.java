package conclave.client.transport;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.io.IOException;
import java.net.ProtocolException;
import java.nio.ByteBuffer;
import java.security.cert.CertificateException;
import java.security.cert.X509Certificate;
import java.util.Collection;
import java.util.List;
import javax.net.ssl.SNIHostName;
import javax.net.ssl.SNIServerName;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLEngineResult;
import javax.net.ssl.SSLEngineResult.HandshakeStatus;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.StandardConstants;

/** Encrypts one link, and checks that the server's certificate has the endpoint's host. */
final class Tls {
  private final Http http;
  private final Link link;
  private final SSLEngine engine;
  /** The JDK takes a name with an underscore for illegal, so this class checks such a one. It is null for any other host. */
  private final String unusualName;

  /** This is ready to be filled, and the other to be drained. */
  private ByteBuffer received;
  private ByteBuffer unsent;
  private boolean isOpen;
  private volatile boolean isDelegating;

  Tls(Http http, Link link, SSLContext context, Endpoint endpoint) throws SSLException {
    this.http = http;
    this.link = link;
    String host = endpoint.host().replaceAll("^\\[|(%.*)?\\]$|\\.$", "");
    try {
      engine = context.createSSLEngine(host, endpoint.port());
    } catch (IllegalStateException notInitialised) {
      throw new SSLException(notInitialised.getMessage(), notInitialised);
    }
    engine.setUseClientMode(true);
    SSLParameters parameters = engine.getSSLParameters();
    SNIServerName name = endpoint.literal() == null ? serverName(host) : null;
    unusualName = name == null || name instanceof SNIHostName ? null : host;
    if (name != null) {
      parameters.setServerNames(List.of(name));
    }
    parameters.setEndpointIdentificationAlgorithm(unusualName == null ? "HTTPS" : "");
    if (link.asksForHttp2()) {
      parameters.setApplicationProtocols(new String[] {"h2", "http/1.1"});
    }
    engine.setSSLParameters(parameters);
    received = ByteBuffer.allocate(engine.getSession().getPacketBufferSize());
    unsent = ByteBuffer.allocate(received.capacity()).flip();
    engine.beginHandshake();
  }

  private static SNIServerName serverName(String host) {
    try {
      return new SNIHostName(host);
    } catch (IllegalArgumentException unusual) {
      return new SNIServerName(StandardConstants.SNI_HOST_NAME, host.getBytes(US_ASCII)) {};
    }
  }

  boolean isOpen() {
    return isOpen;
  }

  boolean isDelegating() {
    return isDelegating;
  }

  boolean hasOutput() {
    return unsent.hasRemaining();
  }

  /** See {@link Link#transfer}. */
  int transfer(ByteBuffer output, ByteBuffer input) throws IOException {
    try {
      return shuttle(output, input);
    } catch (SSLException error) {
      sendAlert();
      throw error;
    } catch (RuntimeException error) {
      // The managers of an application's context may throw anything.
      throw new SSLException(error.toString(), error);
    }
  }

  private int shuttle(ByteBuffer output, ByteBuffer input) throws IOException {
    while (!isDelegating) {
      link.write(unsent);
      HandshakeStatus status = engine.getHandshakeStatus();
      if (status == HandshakeStatus.NOT_HANDSHAKING && !isOpen) {
        checkUnusualName();
        if (link.asksForHttp2() && !"h2".equals(engine.getApplicationProtocol())) {
          throw new ProtocolException("it does not offer HTTP/2");
        }
        isOpen = true;
      }
      boolean wraps = status == HandshakeStatus.NEED_WRAP || (status == HandshakeStatus.NOT_HANDSHAKING && output.hasRemaining());
      if (status == HandshakeStatus.NEED_TASK) {
        delegate();
      } else if (wraps && !hasOutput()) {
        SSLEngineResult result = wrap(output);
        if (result.getStatus() == SSLEngineResult.Status.CLOSED) {
          return -1;
        } else if (result.getStatus() == SSLEngineResult.Status.BUFFER_OVERFLOW) {
          unsent = ByteBuffer.allocate(2 * unsent.capacity()).flip();
        }
      } else if (status == HandshakeStatus.NEED_WRAP) {
        return 0;
      } else {
        SSLEngineResult result = engine.unwrap(received.flip(), input);
        received.compact();
        if (result.bytesProduced() > 0) {
          return result.bytesProduced();
        }
        switch (result.getStatus()) {
          case CLOSED -> {
            return -1;
          }
          case BUFFER_OVERFLOW -> throw new SSLException("a record is too large");
          case BUFFER_UNDERFLOW -> {
            int count = receive();
            if (count <= 0) {
              return count;
            }
          }
          case OK -> {}
        }
      }
    }
    return 0;
  }

  private SSLEngineResult wrap(ByteBuffer output) throws SSLException {
    try {
      return engine.wrap(output, unsent.clear());
    } finally {
      unsent.flip();
    }
  }

  private int receive() throws IOException {
    if (!received.hasRemaining()) {
      received = ByteBuffer.allocate(2 * received.capacity()).put(received.flip());
    }
    return link.read(received);
  }

  /** The server's log can then say why this client has left. */
  private void sendAlert() {
    try {
      wrap(ByteBuffer.allocate(0));
      link.write(unsent);
    } catch (SSLException ignored) {
      // The connection is closed next.
    }
  }

  /** Checking a certificate can take long, or run the application's code, and must not hold up the open connections. */
  private void delegate() {
    Runnable tasks = () -> {
      try {
        for (Runnable task; (task = engine.getDelegatedTask()) != null; ) {
          task.run();
        }
      } finally {
        isDelegating = false;
        http.poke.run();
      }
    };
    isDelegating = true;
    try {
      http.threads.execute(tasks);
    } catch (OutOfMemoryError noThread) {
      tasks.run();
    }
  }

  private void checkUnusualName() throws SSLException {
    try {
      if (unusualName != null && !lists((X509Certificate) engine.getSession().getPeerCertificates()[0], unusualName)) {
        throw new CertificateException("No subject alternative DNS name matching " + unusualName + " found.");
      }
    } catch (CertificateException error) {
      throw new SSLException(error.getMessage(), error);
    }
  }

  private static boolean lists(X509Certificate certificate, String host) throws CertificateException {
    int dnsName = 2;
    String wildcard = host.replaceFirst("^[^.]+(?=\\.[^.]+\\.)", "*");
    Collection<List<?>> names = certificate.getSubjectAlternativeNames();
    return names != null && names.stream().anyMatch(name -> name.get(0).equals(dnsName) && name.get(1) instanceof String listed
        && (listed.equalsIgnoreCase(host) || listed.equalsIgnoreCase(wildcard)));
  }
}
