package conclave.tests;

import static java.nio.charset.StandardCharsets.US_ASCII;
import static org.junit.jupiter.api.Assertions.assertEquals;

import conclave.client.ConclaveClient;
import conclave.client.Held;
import conclave.client.LockOptions;
import conclave.client.wire.Limits;
import conclave.junit.ConclaveExtension;
import java.io.IOException;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

/** Two proxies that pass HTTP/1.1 on, and never answer HTTP/2. */
class GreetingTest {
  @RegisterExtension
  static final ConclaveExtension conclave = new ConclaveExtension();

  private final ExecutorService threads = Executors.newCachedThreadPool();
  private final AtomicInteger greetings = new AtomicInteger();

  @Test
  void callersThatGiveUpDoNotPutOffTheFallback() throws Exception {
    try (ServerSocket first = proxy();
        ServerSocket second = proxy();
        ConclaveClient client = conclave.builder().ttl(Duration.ofMinutes(1))
            .endpoints("127.0.0.1:" + first.getLocalPort(), "127.0.0.1:" + second.getLocalPort()).build()) {
      CompletableFuture<Held> patient = client.lockAsync("patient", LockOptions.defaults());
      Support.eventually(() -> greetings.get() > 0);
      // Later callers could rightly leave a server that is slow to attach.
      for (int i = 0; i < 15; i++) {
        CompletableFuture<Held> impatient = client.lockAsync("impatient-" + i, LockOptions.defaults());
        Thread.sleep(50);
        impatient.cancel(false);
        impatient.thenAccept(Held::close);
      }
      patient.get().close();
      assertEquals(Limits.STREAM_TRIES, greetings.get());
    } finally {
      threads.shutdown();
    }
  }

  private ServerSocket proxy() throws IOException {
    ServerSocket listener = new ServerSocket(0, 0, InetAddress.getByAddress(new byte[] {127, 0, 0, 1}));
    threads.submit(() -> {
      while (true) {
        Socket client = listener.accept();
        threads.submit(() -> relay(client));
      }
    });
    return listener;
  }

  private long relay(Socket client) throws IOException {
    try (client; Socket server = new Socket(client.getLocalAddress(), Integer.parseInt(conclave.endpoints().replaceFirst(".*:", "")))) {
      byte[] method = client.getInputStream().readNBytes(3);
      if (new String(method, US_ASCII).equals("PRI")) {
        greetings.incrementAndGet();
        return client.getInputStream().transferTo(OutputStream.nullOutputStream());
      }
      server.getOutputStream().write(method);
      threads.submit(() -> server.getInputStream().transferTo(client.getOutputStream()));
      return client.getInputStream().transferTo(server.getOutputStream());
    }
  }
}
