package conclave.client.runtime;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(60)
class TimerTest {
  private final Timer timer = new Timer(action -> Threads.daemon("timer of a test", action));

  @AfterEach
  void close() {
    timer.close();
  }

  @Test
  void alarmsRunInTheOrderOfTheirTimesUnlessTheyAreCancelled() throws InterruptedException {
    BlockingQueue<String> rung = new LinkedBlockingQueue<>();
    double start = Clock.now();
    timer.at(start + 3600, () -> rung.add("far"));
    // An action runs on the timer's thread, so nothing else runs before it has returned.
    timer.at(start, () -> {
      timer.at(start + 0.03, () -> rung.add("second"));
      timer.at(start + 0.02, () -> rung.add("cancelled")).cancel();
      timer.at(start + 0.01, () -> rung.add("first"));
    });
    assertEquals(List.of("first", "second"), List.of(rung.take(), rung.take()));
  }

  @Test
  void anActionThatThrowsIsRepeatedAndHoldsUpNoOther() throws InterruptedException {
    CountDownLatch failures = new CountDownLatch(3);
    timer.at(Clock.now(), () -> {
      failures.countDown();
      throw new OutOfMemoryError("as told");
    });
    failures.await();
    CountDownLatch others = new CountDownLatch(2);
    timer.at(Clock.now(), others::countDown);
    timer.at(Clock.NEVER, others::countDown).runSoon();
    others.await();
  }
}
