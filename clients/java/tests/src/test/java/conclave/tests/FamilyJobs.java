package conclave.tests;

import conclave.client.AwaitedTask;
import conclave.client.ConclaveClient;
import conclave.client.ConclaveException;
import conclave.client.ConclaveService;
import conclave.client.DoNotRetryException;
import conclave.client.EnqueueOptions;
import conclave.client.Job;
import conclave.client.JobCall;
import conclave.client.JobHandle;
import conclave.client.JsonCodec;
import conclave.client.QueueOptions;
import conclave.client.QueueSettings;
import conclave.client.Task;
import conclave.client.wire.Message;
import conclave.jackson.JacksonCodec;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;

/** The jobs that clients/conformance/README.md describes under "Families". */
final class FamilyJobs {
  record Operand(long n) {}

  record Label(String label) {}

  record Total(long count, long sum, List<String> errors) {}

  private static final JsonCodec CODEC = new JacksonCodec();
  private static final Duration KEEP = Duration.ofHours(1);

  private final ConclaveClient client;
  private final String prefix;
  private final Job<Operand, Long> square;
  private final Job<Label, Void> report;
  private final Job<Label, Total> total;
  private final Job<Void, String> ping;
  private final Job<Void, Void> slow;
  private final Job<Void, String> waiter;

  FamilyJobs(ConclaveClient client, String prefix) {
    this.client = client;
    this.prefix = prefix;
    square = Job.of(prefix + "/square", Operand.class, CODEC).returning(Long.class, KEEP);
    report = Job.of(prefix + "/report", Label.class, CODEC).returning(Void.class, KEEP);
    total = Job.of(prefix + "/total", Label.class, CODEC).returning(Total.class, KEEP).onDead(report);
    ping = Job.of(prefix + "/ping", CODEC).returning(String.class, KEEP);
    slow = Job.of(prefix + "/slow", CODEC).returning(Void.class, KEEP).atOnce(1);
    waiter = Job.of(prefix + "/waiter", CODEC).returning(String.class, KEEP).settings(QueueSettings.none().attempts(1));
  }

  /** An empty list stands for all jobs. */
  void handle(ConclaveService service, List<String> only) {
    service.jobWorker(QueueOptions.defaults().atOnce(1));
    for (String job : only.isEmpty() ? List.of("square", "report", "total", "ping", "slow", "waiter") : only) {
      switch (job) {
        case "square" -> service.job(square, (operand, task) -> squareOf(operand.n()));
        case "report" ->
            service.voidJob(report, (dead, task) -> client.put(prefix + ".reports/" + dead.label(), task.headers().get("conclave-error")));
        case "total" -> service.job(total, (label, task) -> totalOf(task));
        case "ping" -> service.job(ping, (none, task) -> "pong");
        case "slow" -> service.voidJob(slow, (none, task) -> {
          while (client.get(prefix + ".go").isEmpty()) {
            Thread.sleep(50);
          }
        });
        case "waiter" -> service.job(waiter, (none, task) -> client.enqueue(ping.task()).result(Duration.ofDays(1)));
        default -> throw new UnsupportedOperationException("unknown job " + job);
      }
    }
  }

  private long squareOf(long n) {
    if (n < 0 && client.get(prefix + ".repaired").isEmpty()) {
      throw new DoNotRetryException("the number is negative");
    }
    return n * n;
  }

  private Total totalOf(Task task) {
    long count = 0;
    long sum = 0;
    List<String> errors = new ArrayList<>();
    for (AwaitedTask<Long> child : square.awaited(task)) {
      try {
        sum += child.result() * (count + 1);
        count++;
      } catch (ConclaveException error) {
        errors.add(error.reason());
      }
    }
    return new Total(count, sum, errors);
  }

  /** Returns whether all tasks are new. */
  boolean callFamily(Message command) {
    List<JobCall<Long>> children =
        command.list("numbers", Object.class).stream().map(n -> square.task(new Operand(Long.parseLong(n.toString())))).toList();
    if (!command.has("task")) {
      return client.enqueueAll(children).stream().allMatch(JobHandle::isNew);
    }
    EnqueueOptions options = EnqueueOptions.defaults().named(command.text("task"));
    Label label = new Label(command.text("task"));
    return client.enqueueAll(children, total.task(label, command.flag("after_failures") ? options.afterFailures() : options)).isNew();
  }

  /** Returns whether the task is new. */
  boolean callJob(Message command) {
    Job<Void, ?> job = switch (command.text("job")) {
      case "ping" -> ping;
      case "slow" -> slow;
      case "waiter" -> waiter;
      default -> throw new UnsupportedOperationException("unknown job " + command);
    };
    Duration delay = Duration.ofMillis(command.number("delay_ms"));
    return client.enqueue(job.task(EnqueueOptions.defaults().named(command.text("task")).delay(delay))).isNew();
  }
}
