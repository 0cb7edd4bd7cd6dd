package conclave.tests;

import static conclave.tests.Support.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import conclave.client.Batch;
import conclave.client.ConclaveClient;
import conclave.client.Enqueued;
import conclave.client.NewTask;
import conclave.client.Pools;
import conclave.client.PostponeException;
import conclave.client.QueueOptions;
import conclave.client.QueueSettings;
import conclave.client.RejectedException;
import conclave.junit.ConclaveExtension;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class QueuesTest {
  @RegisterExtension
  static final ConclaveExtension conclave = new ConclaveExtension();

  @Test
  void postponingCostsNoAttempt() throws Exception {
    assertEquals("[1, 1, 1] 0", postponeTwice(conclave.endpoints(), "postponed"));
  }

  @Test
  void aPurgeKeepsWhatIsDoneUnlessToldToForget(ConclaveClient client) throws Exception {
    Batch invoice = client.batch("purged").add(NewTask.of("").named("invoice")).uniqueFor(Duration.ofHours(1));
    invoice.commit();
    client.work("purged", QueueOptions.defaults(), task -> client.drain()).await();
    client.queues().purge("purged");
    assertEquals(Enqueued.Result.RECENTLY_DONE, invoice.commit().get(0).result());
    client.queues().purgeAndForgetDone("purged");
    assertTrue(invoice.commit().get(0).isNew());
  }

  @Test
  void aCallThatTheServerDoesNotKnowIsNotYet() throws Exception {
    try (Http1Proxy renaming = new Http1Proxy(conclave.endpoints(), piece -> piece.replace("queue/enqueue_many", "queue/nonsense_abc"));
        ConclaveClient client = conclave.builder().endpoints(renaming.endpoint()).build()) {
      assertEquals("NOT_YET", assertThrows(RejectedException.class, () -> client.enqueue("too-old", NewTask.of("").named("t"))).reason());
    }
  }

  /** Returns the attempts that the work has seen, and how many lines of the log mention the matter. */
  private static String postponeTwice(String endpoint, String queue) throws InterruptedException {
    List<Integer> attempts = new CopyOnWriteArrayList<>();
    List<String> lines = new CopyOnWriteArrayList<>();
    Logger log = Logger.getLogger("conclave");
    log.setFilter(line -> lines.add(line.getMessage()));
    try (ConclaveClient client = conclave.builder().endpoints(endpoint).build()) {
      client.enqueue(queue, "");
      long begunAt = System.nanoTime();
      client.work(queue, QueueOptions.defaults(), task -> {
        attempts.add(task.attempt());
        if (attempts.size() < 3) {
          throw new CompletionException(new PostponeException(Duration.ofMillis(100)));
        }
        client.drain();
      }).await();
      assertTrue(System.nanoTime() - begunAt >= 200e6);
    } finally {
      log.setFilter(null);
    }
    return attempts + " " + lines.stream().filter(line -> line.contains("postpone")).count();
  }

  @Test
  void aQueueSaysWhyItsTasksWait(ConclaveClient client) throws Exception {
    client.queues().create("paused", QueueSettings.none().paused(true));
    assertTrue(client.queues().waitReason("paused").isEmpty());
    client.enqueue("paused", "");
    client.work("paused", QueueOptions.defaults(), task -> {});
    eventually(() -> client.queues().waitReason("paused").filter(why -> why.reason().equals("PAUSED")).isPresent());
  }

  @Test
  void declarationsSendOnlyWhatTheyName(ConclaveClient client) {
    Duration second = Duration.ofSeconds(1);
    client.queues().create("queue", QueueSettings.none().backoff(second).attempts(3));
    client.pools().create("pool", 0, Pools.Settings.none().delay(second).rejoin(second));
    assertFalse(client.queues().create("queue", QueueSettings.none().backoff(second)));
    assertFalse(client.pools().create("pool", 0, Pools.Settings.none().delay(second)));
  }
}
