package conclave.client.runtime;

import java.lang.System.Logger;
import java.util.ArrayDeque;
import java.util.Queue;
import java.util.ResourceBundle;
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
  private long dropped;
  private boolean isDelivering;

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
  public synchronized void log(Level level, ResourceBundle bundle, String message, Throwable thrown) {
    try {
      if (lines.size() < LINES_MAX) {
        lines.add(new Line(level, message, thrown));
      } else {
        dropped++;
      }
      if (!isDelivering) {
        Threads.daemon("conclave-log", this::deliver).start();
        isDelivering = true;
      }
    } catch (VirtualMachineError exhausted) {
      // There is no room for the line or the thread. The next line starts the thread.
    }
  }

  /** The client's lines have no parameters. */
  @Override
  public void log(Level level, ResourceBundle bundle, String message, Object... parameters) {
    log(level, bundle, message, (Throwable) null);
  }

  /** Waits until all lines have been delivered, or until the deadline. */
  public synchronized boolean flush(double deadline) throws InterruptedException {
    for (long nanos; isDelivering && (nanos = Clock.nanosUntil(deadline)) > 0; ) {
      wait(nanos / 1_000_000 + 1);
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
      notifyAll();
    }
    return lines.poll();
  }
}
