package conclave.tests;

import static conclave.tests.Support.eventually;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import conclave.client.ConclaveClient;
import conclave.client.KeyWatch;
import conclave.junit.ConclaveExtension;
import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.URI;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

/** Watches that share a stream. */
class WatchesTest {
  @RegisterExtension
  static final ConclaveExtension conclave = new ConclaveExtension();

  @Test
  void fiveThousandNeedAHandfulOfConnections(ConclaveClient client) throws InterruptedException {
    int before = new File("/proc/self/fd").list().length;
    List<KeyWatch> watches = IntStream.range(0, 5000).mapToObj(number -> client.watch("key" + number % 50)).toList();
    List<Long> revisions = IntStream.range(0, 50).mapToObj(number -> client.put("key" + number, "")).toList();
    for (int number = 0; number < watches.size(); number++) {
      assertEquals(revisions.get(number % 50), watches.get(number).next().orElseThrow().revision());
    }
    int added = new File("/proc/self/fd").list().length - before;
    assertTrue(added <= 10, added + " descriptors");
    watches.stream().skip(1).forEach(KeyWatch::close);
    eventually(WatchesTest::serverHasOneWatcher);
  }

  @Test
  void oneThatIsNotReadHoldsUpNoOtherAndMissesNothing(ConclaveClient client) throws InterruptedException {
    KeyWatch slow = client.watch("large");
    KeyWatch quick = client.watch("large");
    List<Long> revisions = new ArrayList<>();
    for (int i = 0; i < 30; i++) {
      revisions.add(client.put("large", "v".repeat(500_000)));
      assertEquals(revisions.get(i), quick.next().orElseThrow().revision());
    }
    eventually(WatchesTest::serverHasOneWatcher);
    for (long revision : revisions) {
      assertEquals(revision, slow.next().orElseThrow().revision());
    }
  }

  private static boolean serverHasOneWatcher() {
    try (InputStream metrics = URI.create("http://" + conclave.endpoints() + "/metrics").toURL().openStream()) {
      return new String(metrics.readAllBytes(), UTF_8).contains("\nconclave_watchers 1\n");
    } catch (IOException error) {
      throw new UncheckedIOException(error);
    }
  }
}
