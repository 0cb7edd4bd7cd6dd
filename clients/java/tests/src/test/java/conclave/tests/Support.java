package conclave.tests;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import conclave.client.ConclaveException;
import java.time.Duration;
import java.util.concurrent.BlockingQueue;
import java.util.function.BooleanSupplier;
import org.junit.jupiter.api.function.Executable;

/** junit-platform.properties limits the time of each test. */
final class Support {
  static final Duration LONG = Duration.ofMinutes(10);

  private Support() {}

  static void eventually(BooleanSupplier condition) throws InterruptedException {
    while (!condition.getAsBoolean()) {
      Thread.sleep(20);
    }
  }

  static <T> T next(BlockingQueue<T> queue) throws InterruptedException {
    T next = queue.poll(90, SECONDS);
    assertNotNull(next, "nothing has arrived");
    return next;
  }

  static <T extends ConclaveException> T assertFails(Class<T> kind, String reason, Executable call) {
    T error = assertThrows(kind, call);
    assertEquals(reason, error.reason(), error::getMessage);
    return error;
  }
}
