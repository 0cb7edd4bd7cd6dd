package conclave.client;

import static conclave.client.runtime.Threads.LOG;
import static java.lang.System.Logger.Level.ERROR;

import conclave.client.runtime.Clock;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Objects;

/**
 * Declares a function that a worker runs for its callers: its queue, and the types of its arguments and result. Producers and workers share
 * the declaration. It is immutable, so each method that takes a value returns a changed copy.
 *
 * <pre>{@code
 * static final Job<Order, Total> INVOICE = Job.of("shop/invoice", Order.class, codec).returning(Total.class, Duration.ofHours(1));
 *
 * service.job(INVOICE, (order, task) -> totalOf(order));
 * Total total = client.enqueue(INVOICE, order).result(Duration.ofSeconds(30));
 * }</pre>
 *
 * @param <A> a record or class whose fields are the named arguments
 * @param <R> the result, or Void
 */
public final class Job<A, R> {
  /**
   * The function of a job. If it throws, the task is tried again later.
   *
   * @param <A> the arguments
   * @param <R> the result
   */
  @FunctionalInterface
  public interface Function<A, R> {
    /** Does the work. The task has the attempt, the headers and the signal to stop, and guards writes. */
    R run(A arguments, Task task) throws Exception;
  }

  /**
   * The function of a job that has no result.
   *
   * @param <A> the arguments
   */
  @FunctionalInterface
  public interface VoidFunction<A> {
    /** Does the work. See {@link Function#run}. */
    void run(A arguments, Task task) throws Exception;
  }

  /** A worker of any language stores this, followed by the cause, in place of a result that it cannot encode. */
  private static final String UNENCODABLE = "conclave: unencodable result: ";

  final double runMax;

  private final String queue;
  private final Class<A> argumentsType;
  private final Class<R> resultType;
  private final JsonCodec codec;
  private final QueueSettings settings;

  private Job(String queue, Class<A> argumentsType, Class<R> resultType, JsonCodec codec, QueueSettings settings, double runMax) {
    this.queue = queue;
    this.argumentsType = Objects.requireNonNull(argumentsType);
    this.resultType = Objects.requireNonNull(resultType);
    this.codec = Objects.requireNonNull(codec);
    this.settings = settings;
    this.runMax = runMax;
  }

  /** Declares a job without a result. The queue is the job's own, and its tasks' values are the arguments as a JSON object. */
  public static <A> Job<A, Void> of(String queue, Class<A> arguments, JsonCodec codec) {
    return new Job<>(Checks.name(queue), arguments, Void.class, codec, QueueSettings.none(), Clock.NEVER);
  }

  /** Gives the job a result of up to 16 KiB, which the cluster keeps for this long after the task is done. */
  public <T> Job<A, T> returning(Class<T> result, Duration keep) {
    return new Job<>(queue, argumentsType, result, codec, settings.keepResult(keep), runMax);
  }

  /** Adds settings of the job's queue, which its workers declare as in {@link ConclaveService#declareQueue}. */
  public Job<A, R> settings(QueueSettings added) {
    return new Job<>(queue, argumentsType, resultType, codec, new QueueSettings(settings.fields.with(added.fields)), runMax);
  }

  /** Returns the settings that the job's workers declare. */
  public QueueSettings settings() {
    return settings;
  }

  /** Limits the time of one attempt. See {@link QueueOptions#runMax}. */
  public Job<A, R> runMax(Duration limit) {
    return new Job<>(queue, argumentsType, resultType, codec, settings, QueueOptions.defaults().runMax(limit).runMax);
  }

  /** Returns the name of the job's queue. */
  public String queue() {
    return queue;
  }

  Bytes encodeArguments(A arguments) {
    Objects.requireNonNull(arguments, "arguments");
    String refusal = "cannot enqueue the job '" + queue + "': ";
    Bytes value;
    try {
      value = codec.encode(arguments);
      // Refuse arguments that no worker could decode, because each of their attempts would fail.
      codec.checkArrival(arguments, codec.decode(value, argumentsType));
    } catch (Exception error) {
      throw new IllegalArgumentException(refusal + error.getMessage(), error);
    }
    if (!value.text().stripLeading().startsWith("{")) {
      throw new IllegalArgumentException(
          refusal + "its arguments must be a record or class with named fields, not " + argumentsType.getName());
    }
    return value;
  }

  void run(Function<? super A, ? extends R> function, Task task) throws Exception {
    // A schedule's runs have an empty value by default.
    A arguments = codec.decode(task.value().size() == 0 ? Bytes.of("{}") : task.value(), argumentsType);
    if (arguments == null) {
      throw new IllegalArgumentException("the task's value must be a JSON object, not null");
    }
    R result = function.run(arguments, task);
    if (resultType == Void.class || (result == null && task.result().isPresent())) {
      return;
    }
    try {
      task.setResult(encodeResult(result));
    } catch (Exception | StackOverflowError error) {
      // The work is done, so no trouble with its result may make it run again.
      LOG.log(ERROR, "Conclave: the task '" + task.key() + "' is done, but its result cannot be encoded", error);
      task.setResult(Bytes.of(UNENCODABLE + "%.1000s".formatted(Objects.toString(error.getMessage(), error.toString()))));
    }
  }

  private Bytes encodeResult(R result) throws Exception {
    Bytes encoded = codec.encode(result);
    R arrived;
    try {
      arrived = codec.decode(encoded, resultType);
    } catch (Exception error) {
      // A class that only encodes may be meant for a caller in another language. One in Java gets this error itself.
      return encoded;
    }
    codec.checkArrival(result, arrived);
    return encoded;
  }

  R decodeResult(String task, Bytes result) {
    if (resultType == Void.class) {
      return null;
    }
    String done = "the task '" + queue + "/" + task + "' is done, but ";
    if (result.size() == 0) {
      throw new IllegalStateException(done + "has no result; if its worker could not encode one, its log says why");
    }
    String text = new String(result.toArray(), StandardCharsets.UTF_8);
    if (text.startsWith(UNENCODABLE)) {
      throw new IllegalStateException(done + "has no result: " + text.substring(UNENCODABLE.length()));
    }
    try {
      return codec.decode(result, resultType);
    } catch (Exception error) {
      throw new IllegalStateException(done + "its result does not decode: " + error.getMessage(), error);
    }
  }

  @Override
  public String toString() {
    return "Job[" + queue + "]";
  }
}
