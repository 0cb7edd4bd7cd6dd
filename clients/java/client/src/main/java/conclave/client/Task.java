package conclave.client;

import conclave.client.runtime.Threads;

/** A task of a queue. */
public final class Task extends Guard {
  private final String queue;
  private final Bytes value;
  private final int attempt;

  Task(Grant grant, String queue, Bytes value, int attempt, Threads threads) {
    super(grant, threads);
    this.queue = queue;
    this.value = value;
    this.attempt = attempt;
  }

  /** Returns the name of the queue. */
  public String queue() {
    return queue;
  }

  /** Returns the task's key, {@code QUEUE/NAME}. A transaction that the task guards completes it by deleting this key. */
  public String key() {
    return queue + "/" + name();
  }

  /** Returns what was enqueued. */
  public Bytes value() {
    return value;
  }

  /** Returns the number of this attempt. The first is 1. */
  public int attempt() {
    return attempt;
  }
}
