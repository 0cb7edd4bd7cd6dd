package conclave.tests;

import static conclave.tests.Support.LONG;
import static conclave.tests.Support.next;
import static java.util.concurrent.TimeUnit.NANOSECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import conclave.client.ConclaveClient;
import conclave.junit.ConclaveExtension;
import conclave.spring.ConclaveLockRegistry;
import java.io.IOException;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.locks.Lock;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.event.EventListener;
import org.springframework.integration.leader.DefaultCandidate;
import org.springframework.integration.leader.event.OnGrantedEvent;
import org.springframework.integration.leader.event.OnRevokedEvent;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;

class SpringIntegrationTest {
  @RegisterExtension
  static final ConclaveExtension conclave = ConclaveExtension.withServers(3);

  /** Lets Spring Integration elect a leader through the registry. */
  @Configuration(proxyBeanMethods = false)
  static class Application {
    private ConclaveLockRegistry registry;

    public static void main(String[] arguments) throws IOException {
      Program.runSpring(Application.class, arguments[0]);
    }

    @Bean
    LockRegistryLeaderInitiator initiator(ConclaveClient client) {
      registry = new ConclaveLockRegistry(client, "spring/");
      return new LockRegistryLeaderInitiator(registry, new DefaultCandidate("candidate", "leader"));
    }

    @EventListener(OnGrantedEvent.class)
    void onGranted() {
      Program.tell("granted " + registry.held("leader").token());
    }

    @EventListener(OnRevokedEvent.class)
    void onRevoked() {
      Program.tell("revoked");
    }
  }

  @Test
  void leadershipOutlivesAKilledServerAndPassesOnFromAKilledHolder() throws Exception {
    BlockingQueue<String> lines = new LinkedBlockingQueue<>();
    Program first = new Program(Application.class, "first", conclave.endpoints(), lines);
    long firstToken;
    Program second = null;
    try {
      try (first) {
        firstToken = tokenOf("first", lines);
        second = new Program(Application.class, "second", conclave.endpoints(), lines);
        for (String line = next(lines); !line.equals("second started"); line = next(lines)) {
          assertEquals("first started", line);
        }
        conclave.run("dev", "kill", "leader");
        // This outlasts the TTL, so the holder has renewed its session with the new leader.
        assertNull(lines.poll(12, SECONDS));
      }
      long secondToken = tokenOf("second", lines);
      assertTrue(secondToken > firstToken);

      conclave.run("locks", "break", "spring/leader", "--now", "--yes", "--reason", "a test");
      assertEquals("second revoked", next(lines));
      assertTrue(tokenOf("second", lines) > secondToken);
    } finally {
      if (second != null) {
        second.close();
      }
      conclave.run("dev", "resume");
    }
  }

  private static long tokenOf(String name, BlockingQueue<String> lines) throws InterruptedException {
    String line = next(lines);
    if (line.endsWith("started")) {
      return tokenOf(name, lines);
    }
    assertTrue(line.startsWith(name + " granted "), line);
    return Long.parseLong(line.substring(line.lastIndexOf(' ') + 1));
  }

  @Test
  void locksAreReentrantAndBelongToTheirThread(ConclaveClient client) throws Exception {
    ConclaveLockRegistry registry = new ConclaveLockRegistry(client, "spring/");
    Lock lock = registry.obtain(7);
    assertTrue(lock.tryLock(1, NANOSECONDS));
    lock.unlock();
    registry.executeLocked(7, () -> {
      long token = registry.held(7).token();
      assertEquals(token, registry.executeLocked(7, LONG, () -> registry.held(7).token()));
      CompletableFuture.runAsync(() -> {
        assertFalse(lock.tryLock());
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
      }).join();
    });
    assertThrows(IllegalMonitorStateException.class, () -> registry.held(7));
    Thread.currentThread().interrupt();
    lock.lock();
    try {
      assertTrue(Thread.interrupted());
    } finally {
      lock.unlock();
    }
  }
}
