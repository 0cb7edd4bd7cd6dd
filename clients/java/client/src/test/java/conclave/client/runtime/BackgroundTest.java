package conclave.client.runtime;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;

class BackgroundTest {
  @Test
  void stepsThatOutlastErrorsAreRepeated() throws Exception {
    Background background = new Background(Thread::new, Runnable::run);
    Steps<Integer> steps = new Steps<>() {
      private int count;

      @Override
      public Integer step(Waker waker) {
        if (++count < 3) {
          throw new OutOfMemoryError("as told");
        }
        return count;
      }

      @Override
      public boolean outlastsErrors() {
        return true;
      }
    };
    assertEquals(3, background.start(steps).get(60, SECONDS));
    background.close();
  }
}
