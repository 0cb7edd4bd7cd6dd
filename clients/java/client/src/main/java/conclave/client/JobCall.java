package conclave.client;

import java.util.Objects;
import java.util.Optional;

/**
 * A call of a job as a value, from {@link Job#task(Object)} or {@link NewTask#in}. Nothing is sent until it is passed to
 * {@link ConclaveClient#enqueue(JobCall)}, {@link ConclaveClient#enqueueAll(java.util.List)}, {@link Txn#put(JobCall)} or a schedule. Two
 * calls are equal if their queues, values and options are.
 *
 * @param <R> the job's result
 */
public final class JobCall<R> {
  final Job<?, R> job;

  private final Bytes value;
  private final EnqueueOptions options;

  JobCall(Job<?, R> job, Bytes value, EnqueueOptions options) {
    Batch.checkNamedIfUnique(options.task, options.conditions.isUnique());
    this.job = job;
    this.value = value;
    this.options = options;
  }

  /** Returns the name of the job's queue. */
  public String queue() {
    return job.queue();
  }

  /** Returns the task's value, which is a job's arguments as JSON. */
  public Bytes value() {
    return value;
  }

  /** Returns the task's key, {@code QUEUE/NAME}, if it is named. */
  public Optional<String> key() {
    return options.task.isNamed ? Optional.of(queue() + "/" + options.task.name) : Optional.empty();
  }

  /** Returns the options that the call was made with. */
  public EnqueueOptions options() {
    return options;
  }

  /** Refuses a call that has other options than those which a use can honour. */
  void checkOptions(EnqueueOptions honoured, String rule) {
    if (!options.equals(honoured)) {
      throw new IllegalArgumentException(rule + ", but the call of '" + queue() + "' has " + options);
    }
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof JobCall<?> that && queue().equals(that.queue()) && value.equals(that.value) && options.equals(that.options);
  }

  @Override
  public int hashCode() {
    return Objects.hash(queue(), value, options);
  }

  @Override
  public String toString() {
    return "JobCall[" + queue() + ", " + value + ", " + options + "]";
  }
}
