package conclave.client.transport;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import conclave.client.runtime.Threads;
import conclave.client.transport.Exchange.Reply;
import conclave.client.transport.Post.Kind;
import conclave.client.wire.Limits;
import conclave.client.wire.Message;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Each test plays the server by hand. */
@Timeout(value = 180, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class HttpTest {
  private static final double LONG = 600;
  private static final String CHUNKED = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";

  /** The server's end of a connection. */
  private record Peer(Socket socket) {
    /** Returns the path and the body of the next request. */
    String request() throws IOException {
      StringBuilder head = new StringBuilder();
      while (head.indexOf("\r\n\r\n") < 0) {
        int next = socket.getInputStream().read();
        assertTrue(next >= 0, "the connection is closed");
        head.append((char) next);
      }
      int length = Integer.parseInt(head.toString().replaceFirst("(?s).*Content-Length: (\\d+).*", "$1"));
      return head.substring(5, head.indexOf(" HTTP/")) + " " + new String(socket.getInputStream().readNBytes(length), UTF_8);
    }

    void write(String text) throws IOException {
      socket.getOutputStream().write(text.getBytes(UTF_8));
    }

    void answer(int status, String body) throws IOException {
      write("HTTP/1.1 " + status + " X\r\nContent-Length: " + body.length() + "\r\n\r\n" + body);
    }

    void chunk(String text) throws IOException {
      write(Integer.toHexString(text.length()) + "\r\n" + text + "\r\n");
    }

    void awaitClose() throws IOException {
      assertEquals(-1, socket.getInputStream().read());
    }
  }

  private final ServerSocket listener = new ServerSocket(0, 50, InetAddress.getLoopbackAddress());
  private final Endpoint endpoint = new Endpoint("localhost", listener.getLocalPort(), null);
  private final Threads threads = new Threads();
  private final Http http = new Http(new Settings(List.of(endpoint), null, "", List.of(""), LONG, LONG, null, false, null), threads);
  private final List<Peer> peers = new ArrayList<>();

  HttpTest() throws IOException {}

  @AfterEach
  void close() throws IOException {
    http.close();
    threads.close();
    listener.close();
    for (Peer peer : peers) {
      peer.socket().close();
    }
  }

  private Peer accept() throws IOException {
    peers.add(new Peer(listener.accept()));
    return peers.get(peers.size() - 1);
  }

  private Exchange send(String path) throws NoAnswer {
    return send(new Post(Kind.OPERATION, path, new Message(), LONG), "");
  }

  private Exchange send(Post post, String token) throws NoAnswer {
    return http.send(endpoint, post, token, "", () -> {});
  }

  private static Reply replyTo(Exchange exchange) throws NoAnswer, InterruptedException {
    Reply reply;
    while ((reply = exchange.poll()) == null) {
      Thread.sleep(1);
    }
    return reply;
  }

  private static boolean mayHaveArrived(Exchange failing) {
    return assertThrows(NoAnswer.class, () -> replyTo(failing)).mayHaveArrived();
  }

  /** Leaves a request unanswered on each connection for operations, and returns one of them. */
  private Peer occupyAll() throws IOException, NoAnswer {
    for (int i = 0; i < Limits.LANE_CONNECTIONS; i++) {
      send("/lone");
      assertEquals("/lone {}", accept().request());
    }
    return peers.get(0);
  }

  @Test
  void callsThatWaitGoTogetherAndEachGetsItsLineAtOnce() throws Exception {
    Peer peer = occupyAll();
    List<Exchange> calls = List.of(send("/a"), send("/cancelled"), send("/b"), send("/c"));
    send(new Post(Kind.OPERATION, "/other", new Message(), LONG), "another token");
    calls.get(1).cancel();
    peer.answer(200, "{}");
    assertEquals("/v1/batch /a {}\n/b {}\n/c {}\n", peer.request());
    peer.write(CHUNKED);
    peer.chunk("2 409 {\"c\": 1}\n0 2");
    assertEquals(new Reply(409, "{\"c\": 1}"), replyTo(calls.get(3)));
    calls.get(2).cancel();
    peer.chunk("00 {}\n1 200 {}\n");
    peer.chunk("");
    assertEquals(new Reply(200, "{}"), replyTo(calls.get(0)));
    assertEquals("/other {}", peer.request());
  }

  @Test
  void aBatchHasLimits() throws Exception {
    Peer peer = occupyAll();
    for (int i = 0; i < 300; i++) {
      send(new Post(Kind.OPERATION, "/a", Message.of("v", i < 256 ? "" : "x".repeat(10_000)), LONG), "");
    }
    for (int expected : List.of(256, 26, 18)) {
      peer.answer(503, "{\"code\": 14}");
      assertEquals(expected, peer.request().lines().count());
    }
  }

  @Test
  void renewalsReleasesAndLargeValuesWaitForNoOperation() throws Exception {
    occupyAll();
    send("/waiting");
    send(new Post(Kind.OPERATION, "/large", Message.of("v", "x".repeat(3 << 20)), LONG), "");
    assertTrue(accept().request().startsWith("/large "));
    for (Kind kind : List.of(Kind.ALONE, Kind.RELEASE, Kind.COMPLETION)) {
      send(new Post(kind, "/" + kind, new Message(), LONG), "");
      assertEquals("/" + kind + " {}", accept().request());
    }
  }

  @Test
  void aBrokenConnectionLeavesOnlyUnansweredCallsInDoubt() throws Exception {
    Peer peer = occupyAll();
    List<Exchange> calls = List.of(send("/a"), send("/b"));
    peer.answer(200, "{}");
    peer.request();
    peer.write(CHUNKED);
    peer.chunk("1 200 {}\n0 200 {");
    peer.socket().close();
    assertTrue(mayHaveArrived(calls.get(0)));
    assertEquals(200, replyTo(calls.get(1)).status());
  }

  @Test
  void aCallThatTimesOutWhileItWaitsIsNeverSent() throws Exception {
    Peer peer = occupyAll();
    assertFalse(mayHaveArrived(send(new Post(Kind.OPERATION, "/late", new Message(), 0.05), "")));
    send("/next");
    peer.answer(200, "{}");
    assertEquals("/next {}", peer.request());
  }

  @Test
  void aConnectionIsClosedWhenAllItsCallsAreGivenUp() throws Exception {
    Peer peer = occupyAll();
    List<Exchange> calls = List.of(send("/a"), send("/b"));
    peer.answer(200, "{}");
    peer.request();
    calls.get(0).cancel();
    calls.get(1).giveUp("it was replaced");
    assertTrue(mayHaveArrived(calls.get(1)));
    peer.awaitClose();
  }

  @Test
  void aConnectionToAServerWithoutTheSessionIsNotUsedAgain() throws Exception {
    Peer peer = occupyAll();
    List<Exchange> calls = List.of(send("/a"), send("/b"));
    peer.answer(200, "{}");
    peer.request();
    peer.answer(200, "0 409 {\"details\": [{\"reason\": \"NOT_ATTACHED\"}]}\n1 200 {}\n");
    peer.awaitClose();
    assertEquals(List.of(409, 200), List.of(replyTo(calls.get(0)).status(), replyTo(calls.get(1)).status()));
  }

  @Test
  void anErrorOfConclaveAnswersTheWholeBatchButOneOfAProxyEndsBatches() throws Exception {
    Peer peer = occupyAll();
    List<Exchange> refused = List.of(send("/a"), send("/b"));
    peer.answer(200, "{}");
    peer.request();
    Peer other = peers.get(1);
    List<Exchange> calls = List.of(send("/c"), send("/d"));
    other.answer(200, "{}");
    assertEquals("/v1/batch /c {}\n/d {}\n", other.request());

    other.answer(403, "<html>");
    assertEquals("/c {}", other.request());
    Peer added = accept();
    assertEquals("/d {}", added.request());
    added.answer(200, "{}");
    assertEquals(200, replyTo(calls.get(1)).status());

    peer.answer(403, "{\"code\": 7}");
    for (Exchange call : refused) {
      assertEquals(403, replyTo(call).status());
    }
  }

  @Test
  void aStreamIsNotReadWhileItsReaderIsBehind() throws Exception {
    Exchange stream = send(Post.watch("/watch", List.of(new Message()), LONG), "");
    Peer peer = accept();
    peer.request();
    peer.write(CHUNKED);
    int lines = 64;
    CompletableFuture<Void> written = threads.async(() -> {
      for (int i = 0; i < lines; i++) {
        peer.chunk("x".repeat(1 << 20) + "\n");
      }
      return null;
    });
    // This is far more than the sockets hold, and shows that nothing happens.
    Thread.sleep(1000);
    assertFalse(written.isDone());
    for (int i = 0; i < lines; i++) {
      assertEquals(1 << 20, replyTo(stream).text().length());
    }
  }

  @Test
  void anErrorOnItsThreadFailsWhatIsUnderWayAndNothingLater() throws Exception {
    Exchange bystander = send("/bystander");
    accept().request();
    List<Error> errors = new ArrayList<>(IntStream.range(0, 3).mapToObj(i -> new OutOfMemoryError("as told")).toList());
    Exchange cause = http.send(endpoint, new Post(Kind.ALONE, "/a", new Message(), LONG), "", "", () -> {
      if (!errors.isEmpty()) {
        throw errors.remove(0);
      }
    });
    Peer peer = accept();
    peer.request();
    peer.answer(200, "{}");
    assertTrue(mayHaveArrived(bystander));
    assertEquals(200, replyTo(cause).status());
    // Calls that arrive during the repair are not sent.
    listener.setSoTimeout(100);
    for (Exchange later = send("/later"); ; later = later.hasEnded ? send("/later") : later) {
      try {
        assertEquals("/later {}", accept().request());
        return;
      } catch (SocketTimeoutException notYet) {
        assertFalse(later.hasEnded && mayHaveArrived(later));
      }
    }
  }

  @Test
  void aCallOnKeysGetsItsAnswerAfterTheClose() throws Exception {
    Exchange write = send(new Post(Kind.CALL, "/write", new Message(), LONG), "");
    Peer writing = accept();
    writing.request();
    send(new Post(Kind.EVENTS, "/events", new Message(), LONG), "");
    Peer streaming = accept();
    streaming.request();
    http.close();
    streaming.awaitClose();
    writing.answer(200, "{}");
    assertEquals(200, replyTo(write).status());
    writing.awaitClose();
  }

  @Test
  void eachConnectionToALearnedAddressFirstAsksForItsCluster() throws Exception {
    Endpoint learned = new Endpoint(endpoint.host(), endpoint.port(), new ClusterName(1, 2));
    Runnable nothing = () -> {};
    for (Map.Entry<String, Boolean> generation : List.of(Map.entry("2", true), Map.entry("3", false), Map.entry("0", false))) {
      Exchange first = http.send(learned, new Post(Kind.ALONE, "/secret", new Message(), LONG), "token", "1-2", nothing);
      Peer peer = accept();
      assertEquals(Identity.PATH + " {}", peer.request());
      // A call waits only briefly for a learned address, but the connection serves the next one.
      assertFalse(mayHaveArrived(first));
      peer.answer(200, Message.of("cluster_id", "1", "generation", generation.getKey()).toString());
      if (generation.getValue()) {
        Exchange second = null;
        while (peer.socket().getInputStream().available() == 0) {
          second = second == null || second.hasEnded ? http.send(learned, first.post, "token", "1-2", nothing) : second;
          Thread.sleep(1);
        }
        assertEquals("/secret {}", peer.request());
        second.cancel();
      }
      peer.awaitClose();
    }
  }
}
