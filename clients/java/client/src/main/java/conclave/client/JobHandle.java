package conclave.client;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;

/**
 * One task of a job. Another process gets the same handle from {@link ConclaveClient#handle}.
 *
 * @param <R> the job's result
 */
public final class JobHandle<R> {
  private final Engine engine;
  private final Job<?, ? extends R> job;
  private final String name;
  private final boolean isNew;

  JobHandle(Engine engine, Job<?, ? extends R> job, String name, boolean isNew) {
    this.engine = engine;
    this.job = job;
    this.name = name;
    this.isNew = isNew;
  }

  /** Returns the task's name. */
  public String name() {
    return name;
  }

  /** Returns false if the enqueue was skipped because the name was taken, and for a handle that was made from a name. */
  public boolean isNew() {
    return isNew;
  }

  /**
   * Waits for the task, and returns what the job has returned. It throws the errors of {@link ConclaveClient#taskResult}.
   *
   * @throws IllegalStateException if the task is done, but its result does not fit the job's type
   */
  public R result(Duration limit) throws InterruptedException {
    return job.decodeResult(name, newWait(limit).await());
  }

  /** Like {@link #result}, without a thread that waits. */
  public CompletableFuture<R> resultAsync(Duration limit) {
    CompletableFuture<Bytes> stored = engine.threads.inBackground(newWait(limit));
    CompletableFuture<R> decoded = stored.thenApply(result -> job.decodeResult(name, result));
    // A caller that gives up ends the wait.
    decoded.whenComplete((result, failure) -> stored.cancel(false));
    return decoded;
  }

  private ResultWait newWait(Duration limit) {
    return new ResultWait(engine, job.queue(), name, limit, job.settings().keepsResults());
  }

  @Override
  public String toString() {
    return "JobHandle[" + job.queue() + "/" + name + "]";
  }
}
