package conclave.client.runtime;

import java.lang.System.Logger;
import java.util.ArrayDeque;
import java.util.Queue;
import java.util.ResourceBundle;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * Passes lines to the application's logger on a thread of its own, because that logger may block or throw. Logging here does neither.
 * The thread runs only while there are lines.
 */
public final class BufferedLog implements Logger {
  static final int LINES_MAX = 1000;

  private record Line(Level level, String message, Throwable thrown) {
    void writeTo(Logger logger) {
      logger.log(level, message, thrown);
    }
  }

  private final Supplier<Logger> target;
  private final Queue<Line> lines = new ArrayDeque<>(LINES_MAX + 1);
  private final Consumer<Line> add = this::add;
  private long dropped;
  private volatile boolean isDelivering;

  BufferedLog(Supplier<Logger> target) {
    this.target = target;
  }

  @Override
  public String getName() {
    return "conclave";
  }

  /** Always returns true, because asking the application's logger could block. */
  @Override
  public boolean isLoggable(Level level) {
    return true;
  }

  @Override
  public void log(Level level, ResourceBundle bundle, String message, Throwable thrown) {
    try {
      Pinning.run(add, new Line(level, message, thrown));
    } catch (VirtualMachineError exhausted) {
      // There is no room for the line or the thread. The next line starts the thread.
    }
  }

  private synchronized void add(Line line) {
    if (lines.size() < LINES_MAX) {
      lines.add(line);
    } else {
      dropped++;
    }
    if (!isDelivering) {
      Threads.daemon("conclave-log", this::deliver).start();
      isDelivering = true;
    }
  }

  /** The client's lines have no parameters. */
  @Override
  public void log(Level level, ResourceBundle bundle, String message, Object... parameters) {
    log(level, bundle, message, (Throwable) null);
  }

  /** Waits until all lines have been delivered, or until the deadline. It takes no lock, for the reason in {@link Pinning}. */
  public boolean flush(double deadline) throws InterruptedException {
    while (isDelivering && Clock.now() < deadline) {
      Thread.sleep(1);
    }
    return !isDelivering;
  }

  private void deliver() {
    while (true) {
      try {
        Line line = take();
        if (line == null) {
          return;
        }
        line.writeTo(target.get());
      } catch (Throwable ignored) {
        // A logger that fails leaves no place to say so.
      }
    }
  }

  /** Returns null if nothing is left, and the thread must then end. */
  private synchronized Line take() {
    if (lines.isEmpty() && dropped > 0) {
      lines.add(new Line(Level.WARNING, "Conclave: " + dropped + " lines were dropped, because the log did not keep up", null));
      dropped = 0;
    }
    if (lines.isEmpty()) {
      isDelivering = false;
    }
    return lines.poll();
  }
}
