package conclave.client.transport;

import javax.net.ssl.SSLContext;

/** What a new connection needs for TLS. The certificate is null unless it was read from a file. */
public record TlsContext(SSLContext ssl, ClientCertificate certificate) {
  public static LastGood<TlsContext> constant(SSLContext ssl) {
    return LastGood.constant(new TlsContext(ssl, null));
  }
}
