package conclave.client.runtime;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

class MonitorTest {
  private final Monitor monitor = new Monitor();
  private final Threads threads = new Threads();
  private final List<String> steps = new ArrayList<>();

  @AfterEach
  void close() {
    threads.close();
  }

  private Monitor.Deferred deferred(String name) {
    return monitor.newDeferred(threads.prepare(() -> steps.add(monitor.isHeldByThisThread() ? "under the lock" : name)));
  }

  @Test
  void aDeferredActionRunsOnceWhenTheOutermostHoldEnds() {
    Monitor.Deferred action = deferred("deferred");
    for (int round = 0; round < 2; round++) {
      monitor.run(() -> {
        monitor.run(action::request);
        action.request();
        steps.add("held");
      });
    }
    monitor.run(() -> steps.add("no request"));
    assertEquals(List.of("held", "deferred", "held", "deferred", "no request"), steps);
  }

  @Test
  void allDeferredActionsRunAlthoughTheHolderThrows() {
    Monitor.Deferred first = deferred("first");
    Monitor.Deferred second = deferred("second");
    assertThrows(IllegalStateException.class, () -> monitor.get(() -> {
      first.request();
      second.request();
      throw new IllegalStateException("as told");
    }));
    assertEquals(List.of("first", "second"), steps.stream().sorted().toList());
  }
}
