package conclave.client.runtime;

import static java.lang.System.Logger.Level.WARNING;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.List;
import java.util.ResourceBundle;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(60)
class BufferedLogTest {
  private record Target(Consumer<String> onLine) implements System.Logger {
    @Override
    public String getName() {
      return "target";
    }

    @Override
    public boolean isLoggable(Level level) {
      return true;
    }

    @Override
    public void log(Level level, ResourceBundle bundle, String message, Throwable thrown) {
      onLine.accept(message);
    }

    @Override
    public void log(Level level, ResourceBundle bundle, String message, Object... parameters) {
      onLine.accept(message);
    }
  }

  @Test
  void aLoggerThatBlocksAndThrowsGetsTheOldestLinesAndTheNumberOfTheOthers() throws InterruptedException {
    CompletableFuture<Void> isBlocked = new CompletableFuture<>();
    CompletableFuture<Void> healed = new CompletableFuture<>();
    List<String> lines = new ArrayList<>();
    BufferedLog log = new BufferedLog(() -> new Target(line -> {
      isBlocked.complete(null);
      healed.join();
      lines.add(line);
      throw new AssertionError("as told");
    }));
    log.log(WARNING, "0");
    isBlocked.join();
    IntStream.rangeClosed(1, BufferedLog.LINES_MAX + 7).forEach(i -> log.log(WARNING, Integer.toString(i)));
    assertFalse(log.flush(Clock.now() + 0.01));
    healed.complete(null);
    assertTrue(log.flush(Clock.NEVER));
    assertTrue(lines.remove(lines.size() - 1).contains(" 7 lines were dropped"));
    assertEquals(IntStream.rangeClosed(0, BufferedLog.LINES_MAX).mapToObj(Integer::toString).toList(), lines);

    log.log(WARNING, "later");
    assertTrue(log.flush(Clock.NEVER) && lines.contains("later"));
  }
}
