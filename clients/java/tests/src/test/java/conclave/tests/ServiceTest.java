package conclave.tests;

import static conclave.tests.Support.LONG;
import static conclave.tests.Support.assertFails;
import static conclave.tests.Support.eventually;
import static conclave.tests.Support.next;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import conclave.client.ConclaveClient;
import conclave.client.ConclaveException;
import conclave.client.ConclaveService;
import conclave.client.Guard;
import conclave.client.NotAppliedException;
import conclave.client.PoolOptions;
import conclave.client.Pools;
import conclave.client.QueueOptions;
import conclave.client.QueueSettings;
import conclave.client.RejectedException;
import conclave.client.ScheduleSettings;
import conclave.client.Work;
import conclave.junit.ConclaveExtension;
import conclave.spring.ConclaveLifecycle;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import java.util.logging.Logger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.context.support.GenericApplicationContext;

/** tests/libraries/frameworks takes a service through outages, tuning and a deploy. */
class ServiceTest {
  @RegisterExtension
  static final ConclaveExtension conclave = new ConclaveExtension();

  private final ConclaveService service = new ConclaveService(conclave.builder().ttl(Duration.ofMinutes(1)));
  private final BlockingQueue<String> seen = new LinkedBlockingQueue<>();

  @AfterEach
  void stop() {
    service.stop();
  }

  @Test
  void itStartsAgainAndHasItsHookOnTheThreadOfAllWork(ConclaveClient client) throws Exception {
    ThreadLocal<String> kind = new ThreadLocal<>();
    Work<Guard, Exception> stay = guard -> {
      seen.add(kind.get());
      guard.sleep(LONG);
    };
    service.work("again/q", task -> seen.add(kind.get())).serve("again/p", stay).lead("again/e", stay).around((guard, next) -> {
      kind.set(guard.getClass().getSimpleName());
      next.run();
    });
    client.put("again/p/item", "");
    for (int round = 0; round < 2; round++) {
      client.enqueue("again/q", "");
      service.start();
      assertThrows(IllegalStateException.class, service::start);
      assertThrows(IllegalStateException.class, () -> service.lead("late", stay));
      assertEquals(Set.of("Task", "Item", "Term"), Set.copyOf(List.of(next(seen), next(seen), next(seen))));
      assertTrue(service.isHealthy());
      service.stop();
      assertFalse(service.isHealthy());
      assertEquals(Optional.empty(), service.failure());
    }
  }

  @Test
  void itIsReadyAsAStandbyAndHasRoomForItsShards(ConclaveClient client) throws Exception {
    Work<Guard, Exception> stay = guard -> guard.sleep(LONG);
    try (ConclaveService leader = new ConclaveService(conclave.builder()).lead("ready/e", stay)) {
      leader.start();
      leader.awaitReady(LONG);
      service.lead("ready/e", stay).cron("ready/c", "@yearly", stay)
          .declarePool("ready/all", 101, Pools.Settings.none()).serve("ready/all", stay)
          .declarePool("ready/some", 5, Pools.Settings.none()).serve("ready/some", PoolOptions.defaults().capacity(2).weight(2), stay)
          .start();
      service.awaitReady(LONG);
    }
    assertEquals(1, client.queues().describe("ready/c").workers());
    assertEquals(101, client.pools().describe("ready/all").workers().get(0).capacity());
    assertEquals(2, client.pools().describe("ready/some").workers().get(0).capacity());
    service.stop();
    assertFalse(service.isReady());
  }

  @Test
  void oneThatCannotConnectIsHealthyButNotReady() {
    try (ConclaveService wrong = new ConclaveService(conclave.builder().endpoints("https://" + conclave.endpoints()))) {
      wrong.work("wrong", task -> {}).start();
      assertFails(NotAppliedException.class, "TIMED_OUT", () -> wrong.awaitReady(Duration.ofMillis(100)));
      assertTrue(wrong.isHealthy());
    }
  }

  @Test
  void aWorkerWithoutSettingsNeedsOnlyItsOwnSession() throws Exception {
    try (ConclaveService bare = new ConclaveService(conclave.builder().ttl(Duration.ofSeconds(77)))) {
      bare.work("bare", task -> {}).start();
      bare.awaitReady(LONG);
      assertEquals(2, conclave.run("sessions", "-o", "json").split("\"ttl_ms\"\\W+77000").length);
    }
  }

  @Test
  void itServesQueuesByPriority(ConclaveClient client) throws Exception {
    List.of("low", "high", "high").forEach(queue -> client.enqueue(queue, ""));
    service.work(List.of("high", "low"), QueueOptions.defaults(), task -> seen.add(task.queue())).start();
    assertEquals(List.of("high", "high", "low"), List.of(next(seen), next(seen), next(seen)));
  }

  @Test
  void aTaskThatIsDeletedAsItFailsIsNotLoggedAsDead(ConclaveClient client) throws Exception {
    Logger log = Logger.getLogger("conclave");
    log.setFilter(line -> !seen.add(line.getMessage()));
    try {
      for (int i = 0; i < 100; i++) {
        client.put("deleting/" + i, "");
      }
      // The failure must arrive after the deletion, but before the leader has taken the task away. Some of these tasks hit that moment.
      service.declareQueue("deleting", QueueSettings.none().open(true).backoff(Duration.ofHours(1))).work("deleting", task -> {
        new Thread(() -> client.delete(task.key())).start();
        LockSupport.parkNanos(task.token() % 10 * 100_000);
        throw new IllegalStateException("on purpose");
      }).start();
      eventually(() -> client.getPrefix("deleting/").keyValues().isEmpty());
      service.close();
      assertEquals(List.of(true, false), List.of(seen.toString().contains("has failed"), seen.toString().contains("is dead")));
    } finally {
      log.setFilter(null);
    }
  }

  @Test
  void itLogsAttemptsDeathsAndShortTerms(ConclaveClient client) throws Exception {
    Logger log = Logger.getLogger("conclave");
    log.setFilter(line -> seen.add(line.getMessage()));
    try {
      client.put("bad/t", "");
      service.declareQueue("bad", QueueSettings.none().open(true).attempts(2).backoff(Duration.ofMillis(1))).work("bad", task -> {
        throw new IllegalStateException("on purpose");
      }).lead("short", term -> {}).start();
      for (String text : List.of("'bad/t' has failed in attempt 1", "'bad/t' is dead after attempt 2", "'short' keeps returning")) {
        eventually(() -> seen.toString().contains(text));
      }
      assertFalse(seen.toString().contains("'bad/t' is dead after attempt 1"));
    } finally {
      log.setFilter(null);
    }
  }

  @Test
  void aLeaderComesBackHoweverItFails() throws Exception {
    failOnce("refusal", term -> {
      throw new RejectedException("NO_POOL", "one of its own calls was refused");
    });
    failOnce("error", term -> {
      throw new StackOverflowError();
    });
    failOnce("interrupt", term -> Thread.currentThread().interrupt());
    service.start();
    assertEquals(Set.of("refusal", "error", "interrupt"), Set.copyOf(List.of(next(seen), next(seen), next(seen))));
    assertTrue(service.isHealthy());
  }

  private void failOnce(String election, Work<Guard, Exception> fail) {
    AtomicBoolean hasFailed = new AtomicBoolean();
    service.lead(election, term -> {
      if (hasFailed.getAndSet(true)) {
        seen.add(election);
        term.sleep(LONG);
      } else {
        fail.run(term);
      }
    });
  }

  @Test
  void aRefusalEndsAllOfIt(ConclaveClient client) {
    assertThrows(IllegalStateException.class, service::run);
    client.pools().create("refused/p");
    service.lead("refused/e", term -> term.sleep(LONG)).work("refused/p", task -> {});
    assertThrows(IllegalArgumentException.class, () -> service.work("refused/p", task -> {}));
    assertEquals(assertFails(RejectedException.class, "IS_A_POOL", service::run), service.failure().orElseThrow());
    assertFails(RejectedException.class, "IS_A_POOL", () -> service.awaitReady(LONG));
    assertFalse(service.isHealthy());
  }

  @Test
  void itKeepsWhatItDoesNotNameAndABadLineEndsOnlyItsOwnCopy(ConclaveClient client) throws Exception {
    client.schedules().create("line", ScheduleSettings.of("@daily", "line").timeZone("Asia/Tokyo"));
    client.pools().create("tuned", 2, Pools.Settings.none().delay(Duration.ofSeconds(1)));
    service.cron("line", "@yearly", task -> {}).declarePool("tuned", 4, Pools.Settings.none().delay(Duration.ofSeconds(2))).start();
    eventually(() -> client.schedules().describe("line").settings().expression().equals("@yearly"));
    eventually(() -> client.pools().describe("tuned").items() == 4);
    assertEquals("Asia/Tokyo", client.schedules().describe("line").settings().timeZone());
    assertEquals(Duration.ofSeconds(1), client.pools().describe("tuned").delay());
    assertThrows(RejectedException.class, new ConclaveService(conclave.builder()).cron("line", "61 * * * *", task -> {})::run);
    assertTrue(service.isHealthy());
  }

  @Test
  void aStopKeepsToItsGraceAndReleasesNothingThatRuns(ConclaveClient client) throws Exception {
    CompletableFuture<Void> mayEnd = new CompletableFuture<>();
    Work<Guard, Exception> hang = guard -> {
      seen.add("begun");
      seen.add("goes on: " + guard.sleep(LONG));
      mayEnd.join();
    };
    client.enqueue("stuck/q", "");
    service.grace(Duration.ofMillis(300)).work("stuck/q", hang).lead("stuck/e", hang).start();
    assertEquals(List.of("begun", "begun"), List.of(next(seen), next(seen)));
    service.stop();
    assertEquals("STILL_WORKING", ((ConclaveException) service.failure().orElseThrow()).reason());
    assertEquals(List.of("goes on: false", "goes on: false"), List.of(next(seen), next(seen)));
    assertEquals(1, client.queues().describe("stuck/q").running());
    assertTrue(client.leader("stuck/e").isPresent());
    mayEnd.complete(null);
    eventually(() -> client.queues().describe("stuck/q").waiting() == 1 && client.leader("stuck/e").isEmpty());
    assertEquals(0, client.queues().tasks("stuck/q").get(0).attempts());
  }

  @Test
  void itsWorkCanStopItAndGuardTheCallsOfAnotherClient(ConclaveClient client) {
    client.enqueue("own", "");
    service.work("own", task -> {
      service.stop();
      client.txn().put("result", "").delete(task.key()).guard(task).commit();
    }).run();
    assertTrue(client.get("result").isPresent());
  }

  @Test
  void springLetsATaskFinishBeforeItDestroysAnyBean(ConclaveClient client) throws Exception {
    client.enqueue("spring", "");
    service.work("spring", task -> {
      seen.add("begun");
      eventually(() -> !service.isHealthy());
      Thread.sleep(200);
      seen.add("finished");
    });
    try (GenericApplicationContext context = new GenericApplicationContext()) {
      context.registerBean(ConclaveLifecycle.class, () -> new ConclaveLifecycle(service));
      context.registerBean(DisposableBean.class, () -> () -> seen.add("destroyed"));
      context.refresh();
      assertEquals("begun", next(seen));
    }
    assertEquals(List.of("finished", "destroyed"), List.copyOf(seen));
    assertEquals(List.of(), client.queues().tasks("spring"));
  }
}
