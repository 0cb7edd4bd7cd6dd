package conclave.client.runtime;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.ThreadFactory;

/** Takes the steps of all calls that no thread waits for, on one thread. After close(), that ends with the last of them. */
final class Background {
  private final ThreadFactory factory;
  private final Completions completions;
  private Timer timer;
  private int running;
  private boolean isClosed;

  Background(ThreadFactory factory, Executor pool) {
    this.factory = factory;
    completions = new Completions(pool);
  }

  /** The first step is taken on this thread, so calls begin in the order in which they were made. */
  <T> CompletableFuture<T> start(Steps<T> steps) {
    Timer own = enter();
    Run<T> run;
    try {
      run = new Run<>(steps, own);
    } catch (Error error) {
      leave();
      throw error;
    }
    run.advance.runNow();
    return run.result;
  }

  synchronized void close() {
    isClosed = true;
    endIfIdle();
  }

  private synchronized Timer enter() {
    if (timer == null) {
      timer = new Timer(factory);
    }
    running++;
    return timer;
  }

  private synchronized void leave() {
    running--;
    endIfIdle();
  }

  private void endIfIdle() {
    if (isClosed && running == 0 && timer != null) {
      timer.close();
      timer = null;
    }
  }

  private final class Run<T> extends Waker {
    final CompletableFuture<T> result = new CompletableFuture<>();
    final Timer.Alarm advance;
    private final Steps<T> steps;
    private final Timer timer;
    private final Runnable deliver = Threads.withCallersLoader(this::deliver);
    private Timer.Alarm alarm;
    private double alarmAt = Clock.NEVER;
    private T value;
    private Throwable failure;
    private volatile boolean isHandedOver;

    Run(Steps<T> steps, Timer timer) {
      this.steps = steps;
      this.timer = timer;
      advance = timer.at(Clock.NEVER, this::advance);
      result.handle((given, thrown) -> {
        run();
        return null;
      });
    }

    @Override
    public void run() {
      if (!isHandedOver) {
        advance.runAtOnce();
      }
    }

    @Override
    public boolean isGivenUp() {
      return result.isDone();
    }

    /** The timer repeats this if it throws. */
    private synchronized void advance() {
      if (value == null && failure == null) {
        try {
          value = steps.step(this);
        } catch (RuntimeException | Error error) {
          if (steps.outlastsErrors()) {
            throw error;
          }
          failure = error;
        }
      }
      boolean hasEnded = value != null || failure != null;
      ringAt(hasEnded ? Clock.NEVER : takeTime());
      if (hasEnded && !isHandedOver) {
        completions.add(deliver, timer);
        isHandedOver = true;
      }
    }

    private void ringAt(double time) {
      if (time != alarmAt) {
        Timer.Alarm replaced = alarm;
        alarm = time == Clock.NEVER ? null : timer.at(time, this);
        alarmAt = time;
        if (replaced != null) {
          replaced.cancel();
        }
      }
    }

    private void deliver() {
      leave();
      if (failure != null) {
        Threads.fail(result, failure);
      } else if (result.isDone() || !result.complete(value)) {
        steps.discard(value);
      }
    }
  }
}
