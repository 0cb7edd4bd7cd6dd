package conclave.client.runtime;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledForJreRange;
import org.junit.jupiter.api.condition.JRE;

class InterruptWatchTest {
  /** The woken thread often runs before the interrupting one has closed the watch's channel. */
  @Test
  @DisabledForJreRange(min = JRE.JAVA_21, disabledReason = "it wakes the thread outside of the lock that orders two interrupts")
  void noticesAnInterruptThatIsStillBeingDelivered() throws Exception {
    for (int round = 0; round < 300; round++) {
      CompletableFuture<Boolean> wasNoticed = new CompletableFuture<>();
      Thread worker = new Thread(() -> {
        InterruptWatch watch = InterruptWatch.begin();
        try {
          new CountDownLatch(1).await();
        } catch (InterruptedException swallowed) {
          wasNoticed.complete(watch.endAssumingTheWorst());
        }
      });
      worker.start();
      while (worker.getState() != Thread.State.WAITING) {
        Thread.sleep(1);
      }
      worker.interrupt();
      assertTrue(wasNoticed.get(60, SECONDS), "round " + round);
    }
  }

  @Test
  void doesNotTakeItsOwnProbeForAnInterrupt() {
    assertFalse(InterruptWatch.begin().endAssumingTheWorst());
    assertFalse(Thread.interrupted());
  }
}
