package conclave.client.transport;

import static conclave.client.runtime.Clock.now;

import conclave.client.wire.Limits;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.StandardSocketOptions;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.nio.channels.SocketChannel;
import java.nio.channels.UnsupportedAddressTypeException;
import java.util.List;

/** The bytes of one connection, with or without TLS. It finds the host and connects by itself, and never blocks. */
final class Link {
  /** The JDK copies all that it is asked to write, however little of it the socket takes. */
  private static final int WRITE_BYTES_MAX = 128 << 10;

  /** The selector tells this when the socket is ready. */
  interface Owner {
    void onReady();
  }

  private final Http http;
  private final Endpoint endpoint;
  private final Host host;
  private final LastGood<TlsContext> context;
  private Owner owner;
  private boolean asksForHttp2;
  /** This is null until the name has been looked up. */
  private List<InetAddress> addresses;
  private int first;
  private int failed;
  private double nextAddressAt;

  private SocketChannel channel;
  private SelectionKey key;
  private Tls tls;
  /** This is null unless the link has presented a certificate from a file. */
  private ClientCertificate certificate;
  private boolean isConnected;
  private boolean mayRead;
  private boolean hasReceived;

  Link(Http http, Endpoint endpoint, Host host) {
    this.http = http;
    this.endpoint = endpoint;
    this.host = host;
    context = http.settings.tls();
    host.addresses.refresh(http.threads, http.poke);
    if (context != null) {
      context.refresh(http.threads, http.poke);
    }
  }

  void attach(Owner connection) {
    owner = connection;
  }

  void askForHttp2() {
    asksForHttp2 = true;
  }

  boolean asksForHttp2() {
    return asksForHttp2;
  }

  boolean isOpen() {
    return isConnected && (tls == null || tls.isOpen());
  }

  boolean lacksAddress() {
    return addresses == null;
  }

  boolean hasReceived() {
    return hasReceived;
  }

  boolean hasExpiredCertificate() {
    return certificate != null && certificate.hasExpired();
  }

  /** Returns whether its certificate is about to end, while a new link would get another. */
  boolean isSuperseded() {
    return certificate != null && certificate.isOverdue() && !certificate.equals(http.settings.certificate());
  }

  /** The socket is read once for each call of this, so that a busy connection leaves time for the others. */
  void onReady() {
    mayRead = (key.readyOps() & SelectionKey.OP_READ) != 0;
  }

  /** Sends what it can of the output. Returns how many bytes it has put into the input, or -1 at their end. */
  int transfer(ByteBuffer output, ByteBuffer input) throws IOException, NoAnswer {
    if (!isConnected && !(findAddresses() && connect())) {
      return 0;
    }
    int count;
    if (tls == null) {
      write(output);
      count = read(input);
    } else {
      count = tls.transfer(output, input);
    }
    hasReceived |= count > 0;
    return count;
  }

  /** Says what transfer() is next needed for. */
  void listen(boolean hasOutput, boolean wantsInput) {
    if (isConnected) {
      boolean isDelegating = tls != null && tls.isDelegating();
      boolean writes = tls == null ? hasOutput : tls.hasOutput();
      key.interestOps(isDelegating ? 0 : (writes ? SelectionKey.OP_WRITE : 0) | (wantsInput ? SelectionKey.OP_READ : 0));
    }
  }

  /** The next connection to this host begins with its next address. */
  void distrustAddress() {
    if (addresses != null) {
      host.prefer(addresses.get((first + failed + 1) % addresses.size()));
    }
  }

  void close() {
    try {
      if (channel != null) {
        channel.close();
      }
    } catch (IOException ignored) {
      // The descriptor is gone all the same.
    }
  }

  int read(ByteBuffer input) throws IOException {
    if (!mayRead) {
      return 0;
    }
    mayRead = false;
    return channel.read(input);
  }

  void write(ByteBuffer output) {
    int end = output.limit();
    try {
      while (output.position() < end) {
        channel.write(output.limit(Math.min(end, output.position() + WRITE_BYTES_MAX)));
        if (output.hasRemaining()) {
          break;
        }
      }
      output.limit(end);
    } catch (IOException broken) {
      // Reading fails next, but may first tell why the server has closed the connection.
      output.limit(end).position(end);
    }
  }

  private boolean findAddresses() throws NoAnswer {
    if (addresses == null) {
      double timeout = http.settings.detourTimeout() / 2;
      double readyAt = Math.max(host.addresses.readyAt(timeout), context == null ? Double.NEGATIVE_INFINITY : context.readyAt(timeout));
      if (now() < readyAt) {
        http.checkBy(readyAt);
        return false;
      }
      addresses = host.addresses.get();
      if (addresses == null) {
        throw NoAnswer.notSent("its name is not known");
      }
      first = host.first(addresses);
    }
    return true;
  }

  /** An address may drop all packets. */
  private void leaveTimeForOtherAddresses() throws IOException {
    if (failed + 1 < addresses.size()) {
      if (now() >= nextAddressAt) {
        throw new IOException("no answer in time");
      }
      http.checkBy(nextAddressAt);
    }
  }

  private boolean connect() throws IOException, NoAnswer {
    while (!isConnected) {
      InetAddress address = addresses.get((first + failed) % addresses.size());
      try {
        if (channel == null) {
          channel = SocketChannel.open();
          channel.configureBlocking(false);
          channel.setOption(StandardSocketOptions.TCP_NODELAY, true);
          key = channel.register(http.selector(), SelectionKey.OP_CONNECT, owner);
          channel.connect(new InetSocketAddress(address, endpoint.port()));
          nextAddressAt = now() + Math.min(Limits.ADDRESS_TIMEOUT, http.settings.attemptTimeout() / 2);
        }
        if (!channel.finishConnect()) {
          leaveTimeForOtherAddresses();
          return false;
        }
        isConnected = true;
        host.prefer(address);
      } catch (IOException | UnsupportedAddressTypeException error) {
        close();
        channel = null;
        if (++failed == addresses.size()) {
          throw NoAnswer.notSent(error instanceof IOException ? error.getMessage() : "this JVM has no IPv6");
        }
      }
    }
    if (context != null) {
      TlsContext current = context.get();
      certificate = current.certificate();
      tls = new Tls(http, this, current.ssl(), endpoint);
    }
    return true;
  }
}
