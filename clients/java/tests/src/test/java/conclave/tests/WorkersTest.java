package conclave.tests;

import static conclave.tests.Support.LONG;
import static conclave.tests.Support.assertFails;
import static conclave.tests.Support.eventually;
import static conclave.tests.Support.next;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import conclave.client.Batch;
import conclave.client.Bytes;
import conclave.client.ConclaveClient;
import conclave.client.Enqueued;
import conclave.client.Guard;
import conclave.client.LostException;
import conclave.client.NewTask;
import conclave.client.NotAppliedException;
import conclave.client.PoolOptions;
import conclave.client.Pools;
import conclave.client.QueueOptions;
import conclave.client.QueueSettings;
import conclave.client.Queues;
import conclave.client.RejectedException;
import conclave.client.Worker;
import conclave.client.WorkerTrouble;
import conclave.junit.ConclaveExtension;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

/** The cases share one cluster, so each needs its own names for pools and queues. */
class WorkersTest {
  @RegisterExtension
  static final ConclaveExtension conclave = new ConclaveExtension();

  @Test
  void anItemReportsNewValuesOfAnySize(ConclaveClient client) throws Exception {
    String large = "x".repeat(10_000);
    client.pools().create("values");
    client.put("values/a", large);
    BlockingQueue<String> seen = new LinkedBlockingQueue<>();
    Worker worker = client.serve("values", PoolOptions.defaults(), item -> {
      do {
        seen.add(item.value().text());
      } while (item.awaitChange());
      seen.add("stopped");
    });
    assertEquals(large, next(seen));
    for (String value : List.of("small", large + "y")) {
      client.put("values/a", value);
      assertEquals(value, next(seen));
    }
    worker.drain();
    worker.await();
    assertEquals("stopped", seen.remove());
  }

  @Test
  void aFailedItemShowsItsError(ConclaveClient client) throws Exception {
    client.pools().create("explained");
    client.put("explained/a", "");
    client.serve("explained", PoolOptions.defaults(), item -> {
      throw new IllegalStateException("on purpose");
    });
    eventually(() -> conclave.run("pools", "explained", "-o", "json").contains("on purpose"));
  }

  @Test
  void operatorsMoveItemsAndARestartKeepsThem(ConclaveClient client) throws Exception {
    Pools pools = client.pools();
    assertTrue(pools.create("shards", 11, Pools.Settings.none().delay(Duration.ofSeconds(1))));
    pools.update("shards", Pools.Settings.none().rejoin(Duration.ofSeconds(2)));
    eventually(() -> pools.describe("shards").unserved().equals(Map.of("NO_WORKERS", 11L)));
    assertEquals(Duration.ofSeconds(2),
        pools.list().stream().filter(pool -> pool.name().equals("shards")).findAny().orElseThrow().rejoin());
    assertEquals("00", pools.items("shards").get(0).name());

    Worker first = client.serve("shards", PoolOptions.defaults().name("first"), item -> Thread.sleep(LONG.toMillis()));
    eventually(() -> pools.unsettledItems("shards").isEmpty());
    client.serve("shards", PoolOptions.defaults().name("second"), item -> item.sleep(LONG));
    eventually(() -> pools.describe("shards").workers().size() == 2);
    pools.drainWorker("shards", "second");
    eventually(() -> pools.items("shards").stream().allMatch(item -> item.worker().equals(Optional.of("first"))));
    pools.undrainWorker("shards", "second");
    eventually(() -> pools.unsettledItems("shards").isEmpty()
        && pools.describe("shards").workers().stream().allMatch(each -> each.items() >= 5));
    String moved = pools.items("shards").stream().filter(item -> item.worker().equals(Optional.of("first"))).findAny().orElseThrow().name();
    pools.move("shards", moved, "second");
    assertEquals(0, pools.retryAll("shards"));

    first.drain(LONG);
    first.await();
    assertTrue(pools.unsettledItems("shards").stream().anyMatch(item -> item.freeIn().compareTo(Duration.ofMinutes(5)) > 0));
    pools.delete("shards");
  }

  @Test
  void weightsAndThePaceAreSet(ConclaveClient client) throws Exception {
    Pools pools = client.pools();
    pools.create("weighed", 3, Pools.Settings.none());
    pools.setItemWeights("weighed", Map.of("0", 1_000_000, "1", 5));
    pools.setItemWeights("weighed", Map.of("1", 1, "2", 7));
    pools.setPace("weighed", 30);
    assertFails(RejectedException.class, "NO_ITEM", () -> pools.setItemWeights("weighed", Map.of("1", 2, "missing", 2)));
    assertThrows(IllegalArgumentException.class, () -> pools.setItemWeights("weighed", Map.of("1", 0)));
    assertThrows(IllegalArgumentException.class, () -> pools.setPace("weighed", -1));
    client.serve("weighed", PoolOptions.defaults().name("w"), item -> item.sleep(LONG));
    eventually(() -> pools.details("weighed").loads().equals(Map.of("w", 1_000_008L)));
    assertEquals(Map.of("0", 1_000_000, "2", 7), pools.itemWeights("weighed"));
    Pools.Details details = pools.details("weighed");
    assertEquals(List.of(3L, 30L, 2L), List.of(details.description().items(), details.movesPerMinute(), details.weightedItems()));
    pools.setPace("weighed", 0);
    assertEquals(0, pools.details("weighed").movesPerMinute());
  }

  @Test
  void aWorkerThatFailsItsItemsGivesEachBackAndIsNamed(ConclaveClient client) throws Exception {
    Pools pools = client.pools();
    pools.create("failing", 10, Pools.Settings.none());
    client.serve("failing", PoolOptions.defaults().name("good"), item -> item.sleep(LONG));
    eventually(() -> pools.describe("failing").workers().size() == 1);
    BlockingQueue<String> grants = new LinkedBlockingQueue<>();
    Worker bad = client.serve("failing", PoolOptions.defaults().name("bad"), item -> {
      grants.add(item.name() + " " + item.token());
      throw new IllegalStateException("on purpose");
    });
    eventually(() -> !pools.details("failing").setAside().isEmpty() && pools.describe("failing").workers().get(1).items() == 10);
    WorkerTrouble trouble = pools.details("failing").setAside().get(0);
    assertEquals(List.of("bad", pools.describe("failing").workers().get(0).session()), List.of(trouble.worker(), trouble.session()));
    assertTrue(trouble.count() >= 3 && grants.stream().anyMatch(grant -> grant.startsWith(trouble.last() + " ")), trouble::toString);
    bad.drain();
    bad.await();
    assertEquals(grants.size(), Set.copyOf(grants).size());
  }

  @Test
  void aWorkerThatFailsItsTasksIsNamed(ConclaveClient client) throws Exception {
    client.work("spoilt", QueueOptions.defaults().name("busy").atOnce(1), task -> task.sleep(LONG));
    client.work("spoilt", QueueOptions.defaults().name("bad"), task -> {
      throw new IllegalStateException("on purpose");
    });
    IntStream.range(0, 8).forEach(number -> client.enqueue("spoilt", NewTask.of("").named("t" + number)));
    eventually(() -> !client.queues().details("spoilt").setAside().isEmpty());
    WorkerTrouble trouble = client.queues().details("spoilt").setAside().get(0);
    assertTrue(trouble.worker().equals("bad") && trouble.count() >= 3 && trouble.last().startsWith("t"), trouble::toString);
  }

  @Test
  void shardsKeepTheirNamesWhenAPoolGrows(ConclaveClient client) {
    client.pools().create("grown", 8, Pools.Settings.none());
    client.pools().create("grown", 10, Pools.Settings.none());
    client.pools().create("grown", 16, Pools.Settings.none());
    assertTrue(client.get("grown/9").isPresent() && client.get("grown/00").isEmpty() && client.get("grown/15").isPresent());
  }

  @Test
  void aDrainTellsAllItemsToStopBeforeAnyHasEnded(ConclaveClient client) throws Exception {
    int count = 4000;
    client.pools().create("many", count, Pools.Settings.none());
    CountDownLatch started = new CountDownLatch(count);
    CountDownLatch told = new CountDownLatch(count);
    Semaphore mayEnd = new Semaphore(0);
    Worker worker = client.serve("many", PoolOptions.defaults().capacity(count), item -> {
      started.countDown();
      assertThrows(InterruptedException.class, () -> Thread.sleep(LONG.toMillis()));
      told.countDown();
      mayEnd.acquireUninterruptibly();
    });
    try {
      started.await();
      worker.drain();
      told.await();
      assertEquals(count, client.pools().describe("many").askedBack());
    } finally {
      mayEnd.release(count);
    }
    worker.await();
  }

  @Test
  void aMissingPoolEndsTheWorker(ConclaveClient client) {
    assertFails(RejectedException.class, "NO_POOL", client.serve("missing", PoolOptions.defaults(), Guard::check)::await);
  }

  @Test
  void aTaskThatHangsFailsAndFreesItsPlace(ConclaveClient client) throws Exception {
    client.queues().create("slow", QueueSettings.none().attempts(1));
    client.batch("slow").add(NewTask.of("").named("a")).add(NewTask.of("").named("b")).commit();
    Semaphore never = new Semaphore(0);
    Worker worker = client.work("slow", QueueOptions.defaults().runMax(Duration.ofMillis(50)), task -> never.acquireUninterruptibly());
    eventually(() -> client.queues().describe("slow").dead() == 2);
    assertTrue(client.queues().tasks("slow.dead", 1).get(0).error().contains("runMax"));
    worker.close();
    never.release(2);
    assertEquals(new Queues.Retried(1, 0), client.queues().retry("slow", "a"));
    assertEquals(new Queues.Retried(1, 0), client.queues().retryAll("slow"));
  }

  @Test
  void anInterruptedTaskIsGivenBackEvenIfItSwallowsTheInterrupt(ConclaveClient client) throws Exception {
    String name = client.enqueue("swallowed", "value").name();
    BlockingQueue<String> threads = new LinkedBlockingQueue<>();
    ExecutorService executor = Executors.newSingleThreadExecutor(action -> new Thread(action, "the application's"));
    Worker worker = client.work("swallowed", QueueOptions.defaults().executor(executor), task -> {
      threads.add(Thread.currentThread().getName());
      assertThrows(InterruptedException.class, () -> Thread.sleep(LONG.toMillis()));
    });
    assertEquals("the application's", next(threads));
    worker.close();
    worker.await();
    executor.shutdown();
    Queues.TaskDescription task = client.queues().describeTask("swallowed", name);
    assertEquals(List.of(Queues.TaskState.WAITING, 0L, Optional.of(Bytes.of("value"))),
        List.of(task.state(), task.attempts(), task.value()));
  }

  @Test
  void aTaskThatCompletesItselfIsNotInterrupted(ConclaveClient client) throws Exception {
    client.enqueue("own", "");
    BlockingQueue<Boolean> wasInterrupted = new LinkedBlockingQueue<>();
    client.work("own", QueueOptions.defaults(), task -> {
      client.batch("own-next").add(NewTask.of("")).guard(task).commit();
      client.txn().delete(task.key()).guard(task).commit();
      task.whenEnded().join();
      assertThrows(LostException.class, () -> client.batch("own-next").add(NewTask.of("")).guard(task).commit());
      wasInterrupted.add(Thread.interrupted());
    });
    assertFalse(next(wasInterrupted));
    assertEquals(1, client.queues().describe("own-next").waiting());
  }

  @Test
  void troubleOfTheClusterCostsNoAttempt(ConclaveClient client) throws Exception {
    client.enqueue("refused", "");
    BlockingQueue<Integer> attempts = new LinkedBlockingQueue<>();
    client.work("refused", QueueOptions.defaults(), task -> {
      attempts.add(task.attempt());
      throw new CompletionException(new NotAppliedException("NO_QUORUM", "as told"));
    });
    assertEquals(List.of(1, 1), List.of(next(attempts), next(attempts)));
  }

  @Test
  void operatorsManageAQueue(ConclaveClient client) throws Exception {
    Queues queues = client.queues();
    assertTrue(queues.create("managed", QueueSettings.none().backoff(Duration.ofSeconds(2)).startsPerSecond(0.5)));
    assertFails(RejectedException.class, "QUEUE_DIFFERS", () -> queues.create("managed", QueueSettings.none().attempts(3)));
    QueueSettings settings = queues.update("managed", QueueSettings.none().paused(true));
    assertEquals(List.of(Optional.of(true), Optional.of(0.5), Optional.of(Duration.ofSeconds(2)), Optional.empty()),
        List.of(settings.paused(), settings.startsPerSecond(), settings.backoff(), settings.runningMax()));

    Batch unique = client.batch("managed").add(NewTask.of("").named("once").delay(LONG)).uniqueFor(LONG);
    assertTrue(unique.commit().get(0).isNew());
    assertEquals(Enqueued.Result.ALREADY_THERE, unique.commitAsync().get().get(0).result());
    assertEquals(Queues.TaskState.LATER, queues.cancel("managed", "once"));
    for (int round = 0; round < 9; round++) {
      Batch batch = client.batch("managed");
      IntStream.range(0, 128).forEach(i -> batch.add(NewTask.of("").prefix("acme:")));
      batch.commit();
    }
    assertEquals(9 * 128, queues.tasks("managed").size());
    assertTrue(queues.list().stream().anyMatch(queue -> queue.name().equals("managed")));
    assertEquals(new Queues.Purged(9 * 128, 0), queues.purge("managed"));
    queues.delete("managed");
  }

  @Test
  void twoSchedulesEnqueueOneTaskInEachPeriod(ConclaveClient first, ConclaveClient second) throws Exception {
    first.queues().create("ticks", QueueSettings.none());
    List<Worker> schedules =
        Stream.of(first, second).map(client -> client.every(Duration.ofMillis(200), "ticks", Bytes.EMPTY, "tick")).toList();
    BlockingQueue<String> names = new LinkedBlockingQueue<>();
    first.work("ticks", QueueOptions.defaults(), task -> names.add(task.name()));
    Set<String> seen = new HashSet<>();
    while (seen.size() < 4) {
      String name = next(names);
      assertTrue(name.matches("tick:\\d+[02468]00") && seen.add(name), name);
    }
    first.drain();
    second.close();
    for (Worker schedule : schedules) {
      schedule.await();
    }
  }
}
