package conclave.client.transport;

import static conclave.client.runtime.Clock.now;
import static java.nio.charset.StandardCharsets.UTF_8;

import conclave.client.runtime.Clock;
import conclave.client.transport.Exchange.Reply;
import conclave.client.wire.Limits;
import conclave.client.wire.Message;
import java.io.IOException;
import java.net.ProtocolException;
import java.nio.ByteBuffer;
import java.security.cert.CertificateException;
import java.util.List;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLHandshakeException;

/** One connection, which carries one request at a time: an exchange, or a batch of them. Only the thread of the connections uses it. */
final class Connection implements Link.Owner {
  private static final String BATCH_PATH = "/v1/batch";

  private enum State {
    OPENING,
    /** The server is being asked for its cluster. A learned address gets nothing else until it has named the right one. */
    IDENTIFYING,
    IDLE,
    BUSY,
    CLOSED
  }

  private final Http http;
  private final ConnectionPool pool;
  private final Link link;
  private State state = State.OPENING;
  /** This is null while the connection is idle. */
  private ConnectionPool.Lane lane;
  /** The exchanges have deadlines of their own. This one holds while none of them waits. */
  private double deadline;

  private ByteBuffer output = ByteBuffer.allocate(0);
  private Response response;
  private List<Exchange> exchanges = List.of();
  private int unanswered;
  private boolean isSpent;
  /** The last sign of life in this exchange. */
  private double heardAt;
  /** This is null except while a large request has no response yet. */
  private UploadWatchdog watchdog;

  Connection(Http http, ConnectionPool pool, ConnectionPool.Lane lane, Link link) {
    this.http = http;
    this.pool = pool;
    this.lane = lane;
    this.link = link;
    link.attach(this);
    endBy(now() + http.settings.attemptTimeout());
  }

  void send(ConnectionPool.Lane of, List<Exchange> taken) {
    state = State.BUSY;
    lane = of;
    deadline = Clock.NEVER;
    exchanges = taken;
    unanswered = taken.size();
    for (Exchange exchange : taken) {
      exchange.connection = this;
    }
    Exchange first = taken.get(0);
    if (taken.size() == 1) {
      request(first.post.path(), first.headers, "application/json", first.body.length).put(first.body).flip();
    } else {
      int length = 0;
      for (Exchange exchange : taken) {
        length += exchange.post.path().length() + exchange.body.length + 2;
      }
      request(BATCH_PATH, first.headers, "text/plain", length);
      for (Exchange exchange : taken) {
        output.put(exchange.post.path().getBytes(UTF_8)).put((byte) ' ').put(exchange.body).put((byte) '\n');
      }
      output.flip();
    }
    response = new Response(taken.size() > 1 || first.post.kind().isStream());
    heardAt = Double.NEGATIVE_INFINITY;
    watchdog = output.remaining() > Limits.SMALL_BYTES_MAX ? new UploadWatchdog(http, first, output.remaining()) : null;
    advance();
  }

  /** Returns the output, with room for the body. */
  private ByteBuffer request(String path, String headers, String type, int length) {
    byte[] head = ("POST " + path + " HTTP/1.1\r\nHost: " + pool.endpoint + "\r\nContent-Type: " + type + "\r\nContent-Length: " + length
        + "\r\n" + headers + "\r\n").getBytes(UTF_8);
    output = ByteBuffer.allocate(head.length + length).put(head);
    return output;
  }

  @Override
  public void onReady() {
    link.onReady();
    advance();
  }

  /** Writes and reads what it can without waiting. */
  void advance() {
    try {
      while (state != State.CLOSED) {
        ByteBuffer input = http.input();
        int count = link.transfer(output, input);
        if (count > 0) {
          onInput(input.flip());
        } else if (count < 0) {
          onEndOfInput();
        } else if (state == State.OPENING && link.isOpen()) {
          onLinkOpen();
        } else {
          link.listen(output.hasRemaining(), exchanges.size() != 1 || !exchanges.get(0).isFull());
          return;
        }
      }
    } catch (IOException error) {
      fail(explain(error));
    } catch (NoAnswer error) {
      fail(error);
    }
  }

  double heardAt() {
    return heardAt;
  }

  private void onHeard() {
    heardAt = now();
    lane.heardAt = heardAt;
  }

  boolean isSuperseded() {
    return link.isSuperseded();
  }

  boolean hasResponse() {
    return response != null && response.status() == 200;
  }

  /** The other calls of a batch go on. Closing the connection is how the server learns that nobody waits any more. */
  void onGivenUp() {
    if (--unanswered == 0) {
      close();
    }
  }

  void onSilence() {
    isSpent = true;
    link.distrustAddress();
    pool.onSilence(lane);
  }

  void checkDeadline(double moment) {
    if (state == State.OPENING) {
      advance();
    }
    if (watchdog != null && watchdog.hasNewAnswer(moment)) {
      onHeard();
    }
    if (deadline > moment) {
      http.checkBy(deadline);
    } else {
      if (state != State.IDLE) {
        link.distrustAddress();
      }
      fail(link.lacksAddress() ? NoAnswer.notSent("its name was not found in time") : NoAnswer.late(false));
    }
  }

  /** No exchange may be waiting for this connection. */
  void close() {
    if (state != State.CLOSED) {
      state = State.CLOSED;
      link.close();
      pool.onClosed(this, lane);
    }
  }

  void closeLink() {
    link.close();
  }

  private void endBy(double time) {
    deadline = time;
    http.checkBy(time);
  }

  private void onLinkOpen() {
    // In TLS 1.3, the refusal of a certificate shows only after the first request, which must not be a write that is then in doubt.
    if (pool.endpoint.isLearned() || link.hasExpiredCertificate()) {
      state = State.IDENTIFYING;
      request(Identity.PATH, "", "application/json", 2).put("{}".getBytes(UTF_8)).flip();
      response = new Response(false);
    } else {
      pool.onOpened(this, lane);
      rest();
    }
  }

  private void rest() {
    state = State.IDLE;
    lane = null;
    response = null;
    exchanges = List.of();
    output = ByteBuffer.allocate(0);
    endBy(now() + Limits.IDLE_MAX);
  }

  private void onInput(ByteBuffer input) throws IOException, NoAnswer {
    if (response == null) {
      throw new ProtocolException("it has spoken without being asked");
    }
    if (state == State.BUSY) {
      watchdog = null;
      onHeard();
    }
    for (String line; (line = response.nextLine(input)) != null; ) {
      onLine(line);
    }
    if (response.isComplete()) {
      isSpent |= input.hasRemaining();
      onComplete();
    }
  }

  private void onEndOfInput() throws IOException, NoAnswer {
    if (response == null || !response.endsWithConnection()) {
      throw new IOException("the other side has closed it");
    }
    onComplete();
  }

  private void onLine(String line) throws ProtocolException {
    if (exchanges.size() == 1) {
      Exchange stream = exchanges.get(0);
      stream.add(new Reply(200, line));
      stream.onProgress.run();
      return;
    }
    try {
      int first = line.indexOf(' ');
      int second = line.indexOf(' ', first + 1);
      answer(exchanges.get(Integer.parseInt(line, 0, first, 10)),
          new Reply(Integer.parseInt(line, first + 1, second, 10), line.substring(second + 1)));
    } catch (NumberFormatException | IndexOutOfBoundsException malformed) {
      throw new ProtocolException("its answer to a batch cannot be read");
    }
  }

  private void answer(Exchange exchange, Reply reply) {
    lane.heardAt = now();
    // Behind a load balancer, a new connection may reach the server that has the session.
    isSpent |= reply.status() != 200 && Refusals.sentReason(errorIn(reply)).equals("NOT_ATTACHED");
    if (!exchange.hasEnded) {
      exchange.add(reply);
      http.end(exchange, null);
      if (--unanswered == 0) {
        endBy(lane.heardAt + http.settings.attemptTimeout());
      }
    }
  }

  private static Message errorIn(Reply reply) {
    try {
      return reply.message();
    } catch (NoAnswer unreadable) {
      return new Message();
    }
  }

  private void onComplete() throws IOException, NoAnswer {
    Reply whole = new Reply(response.status(), response.rest());
    isSpent |= !response.keepsConnection() || output.hasRemaining();
    if (state == State.IDENTIFYING) {
      onIdentified(whole);
      return;
    }
    if (response.hasLines()) {
      if (!whole.text().isBlank()) {
        onLine(whole.text());
      }
      failUnanswered(new NoAnswer(exchanges.size() == 1 ? "it ended the stream" : "it has left a call of a batch unanswered"));
    } else if (exchanges.size() > 1 && refusesBatches(whole)) {
      lane.heardAt = now();
      pool.onNoBatches(lane, exchanges);
    } else if (exchanges.size() > 1 && !errorIn(whole).has("code")) {
      // A proxy may have closed the route, but it may as well have passed the batch on.
      http.pauseBatches();
      isSpent = true;
      failUnanswered(
          new NoAnswer(BATCH_PATH + " was answered with HTTP " + whole.status() + "; a proxy that closes this route must answer 403"));
    } else {
      for (Exchange exchange : exchanges) {
        answer(exchange, whole);
      }
    }
    if (isSpent) {
      close();
    } else {
      pool.onIdle(this, lane);
      rest();
    }
  }

  private static boolean refusesBatches(Reply reply) {
    return switch (reply.status()) {
      case 404, 405, 501 -> true;
      case 403, 413 -> !errorIn(reply).has("code");
      default -> false;
    };
  }

  private void onIdentified(Reply reply) throws NoAnswer {
    if (pool.endpoint.isLearned() && (reply.status() != 200 || !pool.endpoint.learnedFrom().equals(Identity.clusterIn(reply.message())))) {
      throw new NoAnswer("it no longer belongs to the cluster that has named it");
    }
    if (isSpent) {
      throw new NoAnswer("it keeps no connection open");
    }
    pool.onOpened(this, lane);
    rest();
  }

  private void failUnanswered(NoAnswer failure) {
    for (Exchange exchange : exchanges) {
      if (!exchange.hasEnded) {
        http.end(exchange, failure);
      }
    }
  }

  private void fail(NoAnswer failure) {
    if (state == State.OPENING || state == State.IDENTIFYING) {
      state = State.CLOSED;
      link.close();
      pool.onNotOpened(this, lane, failure.mayHaveArrived() ? NoAnswer.notSent(failure.getMessage()) : failure);
    } else if (state != State.CLOSED) {
      close();
      failUnanswered(failure);
    }
  }

  /** Says in words why a server could not be used. */
  private NoAnswer explain(IOException error) {
    for (Throwable cause = error; cause != null; cause = cause.getCause()) {
      if (cause instanceof CertificateException) {
        return NoAnswer.notSent("its certificate is not trusted: " + error.getMessage());
      }
    }
    if (error instanceof SSLException) {
      // In TLS 1.3, a server refuses the client's certificate only after the client has finished its part of the handshake.
      String why = "TLS failed: " + error.getMessage();
      return error instanceof SSLHandshakeException && !link.hasReceived() ? NoAnswer.notSent(why) : new NoAnswer(why);
    }
    return new NoAnswer("the connection has failed (if it always does, check the TLS options): " + error.getMessage());
  }
}
