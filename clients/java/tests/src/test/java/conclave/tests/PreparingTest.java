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
import conclave.client.ConclaveService;
import conclave.client.NotAppliedException;
import conclave.client.Offer;
import conclave.client.PoolOptions;
import conclave.client.Pools;
import conclave.client.Preparer;
import conclave.client.RejectedException;
import conclave.client.Router;
import conclave.client.Worker;
import conclave.junit.ConclaveExtension;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

/** The conformance class Deploys has the ordinary handovers. */
class PreparingTest {
  @RegisterExtension
  static final ConclaveExtension conclave = new ConclaveExtension();

  private final BlockingQueue<String> seen = new LinkedBlockingQueue<>();
  /** It returns only when it is cancelled. */
  private final Preparer<String> late = new Preparer<>() {
    @Override
    public String prepare(Offer offer) {
      seen.add("preparing " + offer.value().size());
      try {
        Thread.sleep(LONG.toMillis());
        return "never";
      } catch (InterruptedException interrupt) {
        return offer.key() + " " + offer.isCancelled();
      }
    }

    @Override
    public void discard(String unused) {
      seen.add("discarded " + unused);
    }
  };

  @Test
  void aServiceEndsWithinItsGraceWhileTheNextOwnerHangs(ConclaveClient client) throws Exception {
    client.pools().create("hang", 0, Pools.Settings.none().prepareTimeout(LONG));
    client.put("hang/a", "x".repeat(5000));
    try (ConclaveService old = new ConclaveService(conclave.builder()).grace(Duration.ofSeconds(6))) {
      old.serve("hang", PoolOptions.defaults(), Offer::name, (item, name) -> {
        seen.add("serving " + name);
        item.sleep(LONG);
      }).start();
      assertEquals("serving a", next(seen));
      Worker successor = client.serve("hang", PoolOptions.defaults().name("next"), late, (item, value) -> seen.add("served"));
      eventually(() -> client.pools().describe("hang").workers().size() == 2);
      long begunAt = System.nanoTime();
      old.stop();
      assertTrue(System.nanoTime() - begunAt >= 2.9e9, "it has not waited for the next owner");
      assertEquals(Optional.empty(), old.failure());
      assertEquals("preparing 5000", next(seen));
      eventually(() -> client.pools().items("hang").get(0).worker().equals(Optional.of("next")));
      successor.close();
      assertEquals("discarded hang/a true", next(seen));
      assertFalse(seen.contains("served"));
    }
  }

  @Test
  void aValueThatComesAfterTheWithdrawalIsDiscardedOnce(ConclaveClient client) throws Exception {
    client.pools().create("late", 1, Pools.Settings.none().prepareTimeout(LONG).startWait(Duration.ofMillis(1)));
    Worker old = client.serve("late", PoolOptions.defaults(), item -> item.sleep(LONG));
    eventually(() -> client.pools().items("late").get(0).worker().isPresent());
    Worker successor = client.serve("late", PoolOptions.defaults().name("next"), late, (item, value) -> seen.add("served"));
    eventually(() -> client.pools().describe("late").workers().size() == 2);
    client.pools().move("late", "0", "next");
    assertEquals("preparing 0", next(seen));
    assertEquals(Optional.of("next"), client.pools().itemDetails("late").get(0).offeredTo());
    Pools.Handovers handovers = client.pools().handovers("late");
    assertEquals(List.of(LONG, Duration.ofMillis(1), 1L), List.of(handovers.prepareTimeout(), handovers.startWait(), handovers.offered()));
    client.delete("late/0");
    assertEquals("discarded late/0 true", next(seen));
    successor.close();
    old.close();
    assertEquals(List.of(), List.copyOf(seen));
  }

  @Test
  void aServiceThatFailsThreeItemsSaysWhyItIsNotReady() throws Exception {
    try (ConclaveService service = new ConclaveService(conclave.builder())) {
      service.declarePool("broken", 3, Pools.Settings.none()).serve("broken", item -> {
        seen.add(item.name());
        throw new IllegalStateException("no such bucket");
      }).start();
      eventually(() -> seen.containsAll(List.of("0", "1", "2")) && !service.isReady());
      String message = assertFails(NotAppliedException.class, "TIMED_OUT", () -> service.awaitReady(Duration.ZERO)).getMessage();
      assertTrue(message.contains("no such bucket"), message);
      assertTrue(service.isHealthy());
    }
  }

  @Test
  void aRouterRefusesABadShardAndALookupAfterItsEnd(ConclaveClient client) throws Exception {
    Router router = client.route("absent");
    assertEquals(Optional.empty(), router.owner("a", Duration.ZERO, 0));
    assertThrows(IllegalArgumentException.class, () -> router.ownerOfShard(-1));
    router.close();
    assertFails(RejectedException.class, "CLIENT_CLOSED", () -> router.owner("a"));
  }
}
