package conclave.tests;

import static conclave.tests.Support.LONG;
import static conclave.tests.Support.next;
import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import conclave.client.ConclaveClient;
import conclave.client.LockOptions;
import conclave.client.NotAcquiredException;
import conclave.junit.ConclaveExtension;
import conclave.shedlock.ConclaveLockProvider;
import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ScheduledExecutorService;
import java.util.stream.Stream;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockAssert;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockExtender;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import net.javacrumbs.shedlock.util.TrackingLockProviderWrapper;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;

class ShedLockTest {
  @RegisterExtension
  static final ConclaveExtension conclave = ConclaveExtension.withServers(3);

  /** Has one job that runs until its process is killed, and one that must not run again for an hour. */
  @Configuration(proxyBeanMethods = false)
  @EnableScheduling
  @EnableSchedulerLock(defaultLockAtMostFor = "2h")
  static class Application {
    public static void main(String[] arguments) throws IOException {
      Program.runSpring(Application.class, arguments[0]);
    }

    @Bean
    ConclaveLockProvider provider(ConclaveClient client) {
      return new ConclaveLockProvider(client, "jobs/");
    }

    @Bean
    Jobs jobs(ConclaveLockProvider provider) {
      return new Jobs(provider);
    }

    @Bean
    ScheduledExecutorService scheduler() {
      return Executors.newScheduledThreadPool(2);
    }
  }

  static class Jobs {
    private final ConclaveLockProvider provider;

    Jobs(ConclaveLockProvider provider) {
      this.provider = provider;
    }

    @Scheduled(fixedDelay = 200)
    @SchedulerLock(name = "endless")
    public void endless() throws InterruptedException {
      run("endless");
    }

    @Scheduled(fixedDelay = 200)
    @SchedulerLock(name = "hourly", lockAtLeastFor = "1h")
    public void hourly() throws InterruptedException {
      run("hourly");
    }

    private void run(String job) throws InterruptedException {
      LockAssert.assertLocked();
      Program.tell(job + " " + provider.held(job).token());
      provider.held(job).sleep(LONG);
      Program.tell(job + " stopped");
    }
  }

  @Test
  void aJobOutlivesAKilledServerAndPassesOnFromAKilledHolder() throws Exception {
    BlockingQueue<String> lines = new LinkedBlockingQueue<>();
    Program first = new Program(Application.class, "first", conclave.endpoints(), lines);
    Program second = null;
    try {
      List<String> begun;
      try (first) {
        begun = Stream.of(next(lines), next(lines), next(lines)).sorted().toList();
        assertTrue(String.join(",", begun).matches("first endless \\d+,first hourly \\d+,first started"), begun::toString);
        second = new Program(Application.class, "second", conclave.endpoints(), lines);
        assertEquals("second started", next(lines));
        conclave.run("dev", "kill", "leader");
        // This outlasts the TTL, so the holder has renewed its session with the new leader.
        assertNull(lines.poll(12, SECONDS));
      }
      String successor = next(lines);
      assertTrue(successor.startsWith("second endless ") && tokenIn(successor) > tokenIn(begun.get(0)), successor);
      // The other lock has ended with the same session, but its hour has not.
      assertNull(lines.poll(2, SECONDS));
      conclave.run("kv", "del", "jobs/hourly.shedlock/until");
      assertTrue(next(lines).startsWith("second hourly "));
    } finally {
      if (second != null) {
        second.close();
      }
      conclave.run("dev", "resume");
    }
  }

  private static long tokenIn(String line) {
    return Long.parseLong(line.substring(line.lastIndexOf(' ') + 1));
  }

  private static LockConfiguration configuration(String name, Duration atMost, Duration atLeast) {
    return new LockConfiguration(Instant.now(), name, atMost, atLeast);
  }

  @Test
  void lockAtLeastForOutlivesTheUnlockAndTheSession(ConclaveClient first, ConclaveClient second) {
    new ConclaveLockProvider(first, "").lock(configuration("rare", LONG, LONG)).orElseThrow().unlock();
    first.close();
    ConclaveLockProvider provider = new ConclaveLockProvider(second, "");
    assertEquals(Optional.empty(), provider.lock(configuration("rare", LONG, Duration.ZERO)));
    second.put("rare.shedlock/until", Instant.now().minusSeconds(1).toString());
    provider.lock(configuration("rare", LONG, Duration.ZERO)).orElseThrow().extend(LONG, LONG).orElseThrow().unlock();
    assertEquals(Optional.empty(), provider.lock(configuration("rare", LONG, Duration.ZERO)));
  }

  private static void runWithShedLock(LockProvider provider, String name, Duration atMost, Runnable job) {
    assertTrue(assertDoesNotThrow(() -> new DefaultLockingTaskExecutor(provider).executeWithLock(() -> {
      job.run();
      return null;
    }, configuration(name, atMost, Duration.ZERO))).wasExecuted());
    assertFalse(Thread.interrupted());
  }

  private static void takeAway(String lock) {
    CompletableFuture.runAsync(() -> conclave.run("locks", "break", lock, "--now", "--yes", "--reason", "a test")).join();
  }

  private static void awaitInterrupt() {
    assertThrows(InterruptedException.class, () -> Thread.sleep(LONG.toMillis()));
  }

  @Test
  void aJobThatShedLockRunsIsInterruptedAtLockAtMostForAndKeepsItsLockUntilItEnds(ConclaveClient client, ConclaveClient other) {
    runWithShedLock(new TrackingLockProviderWrapper(new ConclaveLockProvider(client, "")), "hung", Duration.ofMillis(100), () -> {
      awaitInterrupt();
      assertThrows(NotAcquiredException.class, () -> other.lock("hung", LockOptions.defaults().waitAtMost(Duration.ofMillis(500))).close());
      assertThrows(LockExtender.LockCanNotBeExtendedException.class, () -> LockExtender.extendActiveLock(LONG, Duration.ZERO));
      Thread.currentThread().interrupt();
    });
    other.lockAsync("hung", LockOptions.defaults()).join().close();
  }

  @Test
  void aJobThatShedLockRunsIsInterruptedWhenItsExtendedLockIsLost(ConclaveClient client) {
    ConclaveLockProvider provider = new ConclaveLockProvider(client, "");
    runWithShedLock(wanted -> provider.lock(configuration(wanted.getName(), LONG, Duration.ZERO)), "taken", LONG, () -> {
      LockExtender.extendActiveLock(LONG, Duration.ZERO);
      takeAway("taken");
      awaitInterrupt();
    });
  }

  @Test
  void aThreadThatTakesALockItselfIsNotInterrupted(ConclaveClient client, ConclaveClient other) {
    ConclaveLockProvider provider = new ConclaveLockProvider(client, "");
    Runnable handOn = () -> {
      SimpleLock overdue = provider.lock(configuration("overdue", Duration.ofMillis(100), Duration.ZERO)).orElseThrow();
      SimpleLock lost = provider.lock(configuration("lost", LONG, Duration.ZERO)).orElseThrow();
      other.lockAsync("overdue", LockOptions.defaults()).join().close();
      takeAway("lost");
      provider.held("lost").whenEnded().join();
      assertFalse(provider.held("lost").isHeld() || provider.held("overdue").isHeld());
      assertFalse(Thread.interrupted());
      overdue.unlock();
      lost.unlock();
    };
    handOn.run();
    runWithShedLock(provider, "outer", LONG, handOn);
  }
}
