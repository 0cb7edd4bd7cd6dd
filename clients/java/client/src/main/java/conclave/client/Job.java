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
 * @param <A> a record or class whose fields are the named arguments, or Void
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
  /** This is zero if the job shares the service's worker. */
  final int atOnce;

  private final String queue;
  private final Class<A> argumentsType;
  private final Class<R> resultType;
  /** This is null for plain tasks, whose results are bytes. */
  private final JsonCodec codec;

  private final QueueSettings settings;

  private Job(String queue, Class<A> argumentsType, Class<R> resultType, JsonCodec codec, QueueSettings settings, double runMax,
      int atOnce) {
    this.queue = queue;
    this.argumentsType = Objects.requireNonNull(argumentsType);
    this.resultType = Objects.requireNonNull(resultType);
    this.codec = codec;
    this.settings = settings;
    this.runMax = runMax;
    this.atOnce = atOnce;
  }

  /** Declares a job without a result. The queue is the job's own, and its tasks' values are the arguments as a JSON object. */
  public static <A> Job<A, Void> of(String queue, Class<A> arguments, JsonCodec codec) {
    return new Job<>(Checks.name(queue), arguments, Void.class, Objects.requireNonNull(codec), QueueSettings.none(), Clock.NEVER, 0);
  }

  /** Declares a job without arguments or a result. Its function gets null as its arguments, and {@link #task()} makes a call. */
  public static Job<Void, Void> of(String queue, JsonCodec codec) {
    return of(queue, Void.class, codec);
  }

  static Job<Bytes, Bytes> plain(String queue) {
    return new Job<>(Checks.name(queue), Bytes.class, Bytes.class, null, QueueSettings.none(), Clock.NEVER, 0);
  }

  /** Gives the job a result of up to 16 KiB, which the cluster keeps for this long after the task is done. */
  public <T> Job<A, T> returning(Class<T> result, Duration keep) {
    return new Job<>(queue, argumentsType, result, codec, settings.keepResult(keep), runMax, atOnce);
  }

  /** Adds settings of the job's queue, which its workers declare as in {@link ConclaveService#declareQueue}. */
  public Job<A, R> settings(QueueSettings added) {
    return new Job<>(queue, argumentsType, resultType, codec, new QueueSettings(settings.fields.with(added.fields)), runMax, atOnce);
  }

  /** Returns the settings that the job's workers declare. */
  public QueueSettings settings() {
    return settings;
  }

  /** Limits the time of one attempt. See {@link QueueOptions#runMax}. */
  public Job<A, R> runMax(Duration limit) {
    return new Job<>(queue, argumentsType, resultType, codec, settings, QueueOptions.defaults().runMax(limit).runMax, atOnce);
  }

  /**
   * Gives the job a worker of its own in each service, which runs this many of its tasks at once. It then neither takes nor needs the slots
   * of the other jobs. The worker's other options are those of {@link ConclaveService#jobWorker}.
   */
  public Job<A, R> atOnce(int tasks) {
    return new Job<>(queue, argumentsType, resultType, codec, settings, runMax, QueueOptions.defaults().atOnce(tasks).common.capacity());
  }

  /** Has another job called with the arguments of each task that dies, also in a crash. See {@link QueueSettings#onDead(String)}. */
  public Job<A, R> onDead(Job<? super A, ?> other) {
    return settings(QueueSettings.none().onDead(other.queue));
  }

  /** Returns the name of the job's queue. */
  public String queue() {
    return queue;
  }

  /** Returns a call with a random name. See {@link #task(Object, EnqueueOptions)}. */
  public JobCall<R> task(A arguments) {
    return task(arguments, EnqueueOptions.defaults());
  }

  /**
   * Returns a call as a value, and sends nothing.
   *
   * @throws IllegalArgumentException if the codec cannot write the arguments as a JSON object, or read them again
   */
  public JobCall<R> task(A arguments, EnqueueOptions options) {
    return new JobCall<>(this, encodeArguments(arguments), options);
  }

  /** Returns a call of a job without arguments. */
  public JobCall<R> task() {
    return task(EnqueueOptions.defaults());
  }

  /** Returns a call of a job without arguments, with these options. */
  public JobCall<R> task(EnqueueOptions options) {
    return task(null, options);
  }

  /**
   * Returns the tasks of this job that the running task has awaited. Children with the same prefix come in the order in which they were
   * given. An iteration reads one page at a time from the cluster, and throws the errors of that.
   */
  public Iterable<AwaitedTask<R>> awaited(Task running) {
    return () -> running.awaitedIn.apply(queue)
        .map(each -> new AwaitedTask<R>(queue, each.name(), () -> decodeResult(each.name(), each.result()))).iterator();
  }

  private Bytes encodeArguments(A arguments) {
    if (argumentsType == Void.class) {
      return Bytes.of("{}");
    }
    Objects.requireNonNull(arguments, () -> "the job '" + queue + "' needs its arguments");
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
    R result = function.run(argumentsType == Void.class ? null : decodeArguments(task.value()), task);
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

  private A decodeArguments(Bytes value) throws Exception {
    // A schedule's runs have an empty value by default.
    A arguments = codec.decode(value.size() == 0 ? Bytes.of("{}") : value, argumentsType);
    if (arguments == null) {
      throw new IllegalArgumentException("the task's value must be a JSON object, not null");
    }
    return arguments;
  }

  Bytes encodeResult(R result) throws Exception {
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
    } else if (codec == null) {
      return resultType.cast(result);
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
