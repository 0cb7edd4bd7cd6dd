package conclave.client;

import static conclave.client.Prefetcher.tasksAhead;
import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;

class PrefetcherTest {
  @Test
  void tasksAheadFollowTheRateWithinTheirLimits() {
    assertEquals(0, tasksAhead(64, 0, 1000, 1));
    assertEquals(64, tasksAhead(64, 0, 3200, 1));
    assertEquals(192, tasksAhead(64, 0, 1_000_000, 1));
    assertEquals(100, tasksAhead(900, 0, 1_000_000, 1));
    assertEquals(192, tasksAhead(64, 192, 6400, 1));
    assertEquals(64, tasksAhead(64, 192, 3000, 1));
    assertEquals(0, tasksAhead(64, 64, 0, 1));
  }
}
