package conclave.client;

import conclave.client.runtime.Clock;
import conclave.client.wire.Limits;
import java.time.Duration;
import java.util.concurrent.Executor;

/** How a worker works on queues. It is immutable, so each method returns a changed copy. */
public final class QueueOptions {
  final WorkRunner.Options common;
  final double runMax;

  private QueueOptions(WorkRunner.Options common, double runMax) {
    this.common = common;
    this.runMax = runMax;
  }

  /** Returns the options of a worker with a made-up name, which runs one task at a time for as long as it takes. */
  public static QueueOptions defaults() {
    return new QueueOptions(WorkRunner.Options.of(1), Clock.NEVER);
  }

  /** Names the worker for operators. */
  public QueueOptions name(String name) {
    return new QueueOptions(common.withName(name), runMax);
  }

  /** Sets how many tasks run at once, up to 1,000. */
  public QueueOptions atOnce(int tasks) {
    return new QueueOptions(common.withCapacity(Checks.count("atOnce", tasks, 1, Limits.TASKS_PER_WORKER_MAX)), runMax);
  }

  /** Interrupts a task after this time, and fails the attempt. Work that has not ended a second later no longer counts as running. */
  public QueueOptions runMax(Duration limit) {
    return new QueueOptions(common, Clock.seconds(Checks.between("runMax", limit, Duration.ofMillis(1), Limits.QUEUE_TIME_MAX)));
  }

  /**
   * Runs the work there, and not on the client's own threads. It should be able to run {@link #atOnce} tasks at once. If it is shut down,
   * tasks that have not begun are given back, and the worker drains.
   */
  public QueueOptions executor(Executor executor) {
    return new QueueOptions(common.withExecutor(executor), runMax);
  }

  /** Lets the work outlast an outage, during which the checks of {@link Guard} block. */
  public QueueOptions rideOut() {
    return new QueueOptions(common.ridingOut(), runMax);
  }
}
