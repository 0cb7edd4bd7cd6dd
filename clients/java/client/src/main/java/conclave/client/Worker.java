package conclave.client;

import conclave.client.runtime.Clock;
import conclave.client.runtime.Threads;
import conclave.client.runtime.Timer;
import conclave.client.wire.Limits;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;

/**
 * Serves a pool, works on queues or enqueues a periodic task, in the background and through any outage.
 *
 * <p>Its threads are daemons, so a program that does nothing else calls {@link #await}. An error that ends it is also logged.
 */
public final class Worker implements AutoCloseable {
  private final Engine engine;
  private final Engine.Activity activity;
  private final CompletableFuture<Void> ended;
  private final EndFutures<Void> endFutures = new EndFutures<>();

  private Worker(Engine engine, Engine.Activity activity, CompletableFuture<Void> ended) {
    this.engine = engine;
    this.activity = activity;
    this.ended = ended;
  }

  static Worker start(Engine engine, String description, Engine.Activity activity, Runnable life) {
    Timer.Alarm remove = engine.threads.prepare(() -> engine.remove(activity));
    engine.add(activity);
    return new Worker(engine, activity, engine.threads.async(() -> {
      try {
        life.run();
        return null;
      } catch (RuntimeException | Error error) {
        Threads.LOG.log(System.Logger.Level.ERROR, "Conclave: cannot " + description + ": " + error.getMessage());
        throw error;
      } finally {
        remove.runNow();
      }
    }));
  }

  /** Begins to end gently: items are handed over, and tasks are finished. It does not wait, and cannot be undone. */
  public void drain() {
    drain(Duration.ZERO);
  }

  /** Drains for a restart. The items are reserved for up to ten minutes for the next worker of the same {@link PoolOptions#name}. */
  public void drain(Duration keep) {
    long keepMillis = keepMillis(keep);
    engine.monitor.run(() -> activity.drain(keepMillis));
  }

  static long keepMillis(Duration keep) {
    return Checks.millis("keep", keep, Limits.POOL_REJOIN_MAX);
  }

  /**
   * Waits until the worker has been drained or closed, and all its work has ended.
   *
   * @throws RejectedException if that has ended the worker, as for a pool that does not exist
   */
  public void await() throws InterruptedException {
    try {
      ended.get();
    } catch (ExecutionException wrapped) {
      throw Threads.unchecked(wrapped.getCause());
    }
  }

  /**
   * Returns a future that completes when {@link #await} would return. Cancelling it does not end the worker. A future that nothing depends
   * on yet is returned again.
   */
  public CompletableFuture<Void> whenEnded() {
    return endFutures.get(future -> {
      // Unlike copy(), anyOf() can be detached from `ended` again.
      CompletableFuture<Void> dropped = new CompletableFuture<>();
      CompletableFuture.anyOf(ended, dropped).whenComplete((nothing, failure) -> {
        if (failure == null) {
          future.complete(null);
        } else {
          Threads.fail(future, failure);
        }
      });
      return () -> dropped.complete(null);
    });
  }

  void stop() {
    engine.monitor.run(activity::stop);
  }

  /** Interrupts all work, and waits for it for up to the client's timeout. A thread that is itself at work under a guard does not wait. */
  @Override
  public void close() {
    stop();
    if (!Interrupter.isThisThreadAtWork()) {
      Threads.awaitUninterruptibly(ended, Clock.now() + engine.settings.timeout());
    }
  }
}
