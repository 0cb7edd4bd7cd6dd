package conclave.client.transport;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

class FailoverTest {
  @Test
  void theClientsOfAServerSpreadAndTryEachOtherOnce() {
    List<Endpoint> endpoints = Stream.of("a", "b", "c", "d").map(host -> Endpoint.parse(host, false)).toList();
    Settings settings = new Settings(endpoints, null, "", List.of(""), 10, 10, null, false, null);
    Set<List<Endpoint>> moves = new HashSet<>();
    for (int client = 0; client < 1000; client++) {
      Failover failover = new Failover(settings, new Failover.Outage(), List::of, (failed, workedAt) -> null);
      List<Endpoint> tried = new ArrayList<>();
      while (tried.size() < endpoints.size()) {
        tried.add(failover.target().endpoint());
        failover.onFailure(failover.target(), NoAnswer.notSent("gone"));
      }
      assertEquals(Set.copyOf(endpoints), Set.copyOf(tried));
      moves.add(tried.subList(0, 2));
    }
    assertEquals(4 * 3, moves.size());
  }
}
