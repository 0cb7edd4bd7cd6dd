package conclave.tests;

import static conclave.tests.Support.LONG;
import static conclave.tests.Support.assertFails;
import static conclave.tests.Support.eventually;
import static java.util.stream.Collectors.toSet;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import conclave.client.Bytes;
import conclave.client.ConclaveClient;
import conclave.client.ConclaveService;
import conclave.client.EnqueueOptions;
import conclave.client.Job;
import conclave.client.JobHandle;
import conclave.client.JsonCodec;
import conclave.client.NewTask;
import conclave.client.NotAppliedException;
import conclave.client.QueueOptions;
import conclave.client.QueueSettings;
import conclave.client.Queues;
import conclave.client.RejectedException;
import conclave.client.Task;
import conclave.client.TaskDeadException;
import conclave.client.TestTask;
import conclave.jackson.JacksonCodec;
import conclave.junit.ConclaveExtension;
import java.math.BigDecimal;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

/** The conformance suite covers the results and headers of plain tasks. */
class JobsTest {
  record Line(int count, BigDecimal price) {}

  record Order(LocalDate day, List<Line> lines) {}

  record Greeting(String name) {}

  record NewGreeting(String name, String word) {
    NewGreeting {
      word = word == null ? "hello" : word;
    }
  }

  record Anything(Object value) {}

  record Nothing() {}

  @RegisterExtension
  static final ConclaveExtension conclave = new ConclaveExtension();

  private static final JsonCodec CODEC = new JacksonCodec();
  private static final Greeting ANN = new Greeting("ann");

  private final ConclaveService service = newService();

  private static ConclaveService newService() {
    return new ConclaveService(conclave.builder().ttl(Duration.ofMinutes(1)));
  }

  /** With one attempt, any failure shows as a dead task. */
  private static <A> Job<A, String> job(String queue, Class<A> arguments) {
    return Job.of(queue, arguments, CODEC).returning(String.class, LONG).settings(QueueSettings.none().attempts(1));
  }

  @AfterEach
  void stop() {
    service.stop();
  }

  @Test
  void aJobHasItsArgumentsItsTaskAndTheHookAndGivesItsResultToAnyClient(ConclaveClient client, ConclaveClient other) throws Exception {
    Job<Order, Order> echo = Job.of("echo", Order.class, CODEC).returning(Order.class, LONG);
    Order order = new Order(LocalDate.of(2027, 1, 4), List.of(new Line(2, new BigDecimal("9.950"))));
    EnqueueOptions options = EnqueueOptions.defaults().named("17").uniqueFor(LONG).headers(Map.of("tenant", "acme"));
    assertTrue(client.enqueue(echo, order, options).isNew());
    assertEquals("{\"day\":\"2027-01-04\",\"lines\":[{\"count\":2,\"price\":9.950}]}", client.get("echo/17").orElseThrow().value().text());
    List<String> seen = new CopyOnWriteArrayList<>();
    service.around((guard, next) -> {
      seen.add("around " + guard.name());
      next.run();
    }).job(echo, (given, task) -> {
      seen.add(task.headers() + " " + task.attempt());
      return given;
    }).start();
    assertEquals(order, other.handle(echo, "17").result(LONG));
    assertEquals(List.of("around 17", "{tenant=acme} 1"), seen);
    assertFalse(client.enqueue(echo, order, options).isNew());
    assertTrue(client.queues().taskDetails("echo", "17").result().isPresent());
  }

  @Test
  void aTransactionEnqueuesOnlyIntoAQueueThatIsDeclaredOpen(ConclaveClient client) throws Exception {
    QueueSettings open = QueueSettings.none().open(true);
    client.queues().create("open-created", open);
    // A queue that begins paused is created before it is declared, and must take this task then.
    client.put("open-paused/early", "");
    Job<Greeting, String> typed = job("open-typed", Greeting.class).settings(open);
    service.declareQueue("open-paused", open.paused(true)).work("open-paused", task -> {}).work("closed", task -> {})
        .job(typed, (greeting, task) -> greeting.name()).start();
    eventually(service::isReady);
    for (String queue : List.of("open-created", "open-paused", "open-typed")) {
      assertTrue(client.queues().describe(queue).settings().open().orElseThrow(), queue);
      client.txn().put(queue + "/t", "{\"name\":\"ann\"}").commit();
    }
    assertEquals("ann", client.handle(typed, "t").result(LONG));
    assertFails(RejectedException.class, "NAME_TAKEN", () -> client.txn().put("closed/t", "").commit());
  }

  @Test
  void aJobWithoutArgumentsOrAResultTakesAnEmptyValue(ConclaveClient client) throws Exception {
    Job<Nothing, Void> ping = Job.of("ping", Nothing.class, CODEC).settings(QueueSettings.none().keepResult(LONG));
    service.voidJob(ping, (nothing, task) -> client.put("pinged", task.name(), task)).start();
    assertNull(client.enqueue(ping, new Nothing()).result(LONG));
    assertNull(client.handle(ping, client.enqueue("ping", NewTask.of("").named("empty")).name()).result(LONG));
    assertEquals("empty", client.get("pinged").orElseThrow().value().text());
  }

  @Test
  void aJobStartsAtATimeOfDay(ConclaveClient client) {
    Job<Greeting, String> greet = job("later", Greeting.class);
    JobHandle<String> handle = client.enqueue(greet, ANN, EnqueueOptions.defaults().at(Instant.now().plus(Duration.ofHours(2))));
    assertEquals(1, client.queues().describeTask("later", handle.name()).dueIn().minusMinutes(1).toHours());
    assertFails(NotAppliedException.class, "TASK_NOT_FINISHED", () -> handle.result(Duration.ZERO));
    String past = client.enqueue(greet, ANN, EnqueueOptions.defaults().at(Instant.EPOCH)).name();
    assertEquals(Queues.TaskState.WAITING, client.queues().describeTask("later", past).state());
    EnqueueOptions tooLate = EnqueueOptions.defaults().at(Instant.now().plus(Duration.ofDays(401)));
    assertThrows(IllegalArgumentException.class, () -> client.enqueue(greet, ANN, tooLate));
  }

  @Test
  void whatCannotBeEncodedIsRefusedAtTheProducer(ConclaveClient client) {
    String message = assertThrows(IllegalArgumentException.class,
        () -> client.enqueue(job("refused", Anything.class), new Anything(new Object()))).getMessage();
    assertTrue(message.contains("the field 'value'"), message);
    assertThrows(IllegalArgumentException.class, () -> client.enqueue(job("refused", String.class), "no object"));
    assertEquals(List.of(), client.getPrefix("refused/").keyValues());
  }

  @Test
  void aValueThatDoesNotDecodeNamesItsFieldAndNotItsContent(ConclaveClient client) {
    Job<Order, String> job = job("undecodable", Order.class);
    service.job(job, (order, task) -> "ran").start();
    String name = client.enqueue("undecodable", "{\"lines\": [{\"count\": \"secret\"}]}").name();
    TaskDeadException dead = assertFails(TaskDeadException.class, "TASK_DEAD", () -> client.handle(job, name).result(LONG));
    assertTrue(dead.error().contains("'lines[0].count'"), dead.error());
    assertFalse((dead.error() + dead.taskStackTrace()).contains("secret"), dead.taskStackTrace());
  }

  @Test
  void aResultThatCannotBeEncodedDoesNotFailTheTask(ConclaveClient client) {
    Job<Greeting, Anything> job = Job.of("unencodable", Greeting.class, CODEC).returning(Anything.class, LONG);
    service.job(job, (greeting, task) -> new Anything(new Object())).start();
    JobHandle<Anything> handle = client.enqueue(job, ANN);
    String message = assertThrows(IllegalStateException.class, () -> handle.result(LONG)).getMessage();
    assertTrue(message.contains("the field 'value'"), message);
    assertEquals(Queues.TaskState.DONE, client.queues().describeTask("unencodable", handle.name()).state());
  }

  @Test
  void eachJobHasItsOwnTimeLimit(ConclaveClient client) {
    Job<Greeting, String> slow = job("slow", Greeting.class).runMax(Duration.ofMillis(50));
    service.job(slow, (greeting, task) -> "slept: " + task.sleep(LONG)).start();
    TaskDeadException dead = assertThrows(TaskDeadException.class, () -> client.enqueue(slow, ANN).result(LONG));
    assertTrue(dead.error().contains("runMax"), dead.error());
  }

  @Test
  void manyJobsShareOneSessionAndTakeTurns(ConclaveClient client) throws Exception {
    List<Job<Greeting, String>> jobs = IntStream.range(0, 200).mapToObj(i -> job("turns" + i, Greeting.class)).toList();
    List<String> order = new CopyOnWriteArrayList<>();
    jobs.forEach(job -> service.job(job, (greeting, task) -> Boolean.toString(order.add(task.queue()))));
    IntStream.range(0, 20).forEach(i -> client.enqueue(jobs.get(0), ANN));
    JobHandle<String> last = client.enqueue(jobs.get(199), ANN);
    Set<String> before = sessions();
    service.jobWorker(QueueOptions.defaults().atOnce(1)).start();
    last.result(LONG);
    assertTrue(order.indexOf("turns199") <= 1, order::toString);
    // The session of an earlier case may expire meanwhile, so only new ones count.
    assertEquals(1, sessions().stream().filter(session -> !before.contains(session)).count());
  }

  private static Set<String> sessions() {
    return Pattern.compile("\"session\":\"\\w+").matcher(conclave.run("sessions", "-o", "json")).results()
        .map(MatchResult::group).collect(toSet());
  }

  @Test
  void aQueueBelongsToOneJobOrHandler() {
    Job<Greeting, String> job = job("twice", Greeting.class);
    service.job(job, (greeting, task) -> "");
    assertThrows(IllegalArgumentException.class, () -> service.job(job, (greeting, task) -> ""));
    assertThrows(IllegalArgumentException.class, () -> service.work("twice", task -> {}));
    assertThrows(IllegalArgumentException.class, () -> service.declareQueue("twice", QueueSettings.none()));
    assertThrows(IllegalArgumentException.class, () -> newService().work("twice", task -> {}).job(job, (greeting, task) -> ""));
  }

  @Test
  void aReleaseThatLacksAJobLeavesItsTasksAlone(ConclaveClient client) throws Exception {
    Job<Greeting, String> old = job("old", Greeting.class);
    Job<Greeting, String> added = job("added", Greeting.class);
    service.job(old, (greeting, task) -> "old release").start();
    JobHandle<String> waiting = client.enqueue(added, ANN);
    assertEquals("old release", client.enqueue(old, ANN).result(LONG));
    try (ConclaveService next = newService()) {
      next.job(old, (greeting, task) -> "new release").job(added, (greeting, task) -> "attempt " + task.attempt()).start();
      assertEquals("attempt 1", waiting.result(LONG));
    }
  }

  @Test
  void releasesThatDifferInAnArgumentRunTheTasksOfEachOther(ConclaveClient client) throws Exception {
    Job<Greeting, String> old = job("greet", Greeting.class);
    Job<NewGreeting, String> changed = job("greet", NewGreeting.class);
    service.job(old, (greeting, task) -> greeting.name() + " " + task.attempt()).start();
    assertEquals("ann 1", client.enqueue(changed, new NewGreeting("ann", "hi")).result(LONG));
    service.stop();
    try (ConclaveService next = newService()) {
      next.job(changed, (greeting, task) -> greeting.word() + " " + greeting.name() + " " + task.attempt()).start();
      assertEquals("hello ann 1", client.enqueue(old, ANN).result(LONG));
    }
  }

  @Test
  void aThousandCallersWaitAndHoldUpNoOtherCall(ConclaveClient client) throws Exception {
    Job<Greeting, String> job = job("crowd", Greeting.class);
    List<CompletableFuture<String>> results =
        IntStream.range(0, 1000).mapToObj(i -> client.enqueue(job, new Greeting("n" + i)).resultAsync(LONG)).toList();
    client.lock("beside-the-crowd", LONG).close();
    assertTrue(client.put("beside-the-crowd-key", "") > 0);
    assertTrue(results.stream().noneMatch(CompletableFuture::isDone));
    service.job(job, (greeting, task) -> greeting.name()).start();
    assertEquals(IntStream.range(0, 1000).mapToObj(i -> "n" + i).toList(), results.stream().map(CompletableFuture::join).toList());
  }

  @Test
  void aWaitEndsWithAnInterruptOrItsClient(ConclaveClient client) throws Exception {
    JobHandle<String> handle = client.enqueue(job("unserved", Greeting.class), ANN);
    Thread.currentThread().interrupt();
    assertThrows(InterruptedException.class, () -> handle.result(LONG));
    CompletableFuture<String> waiting = handle.resultAsync(LONG);
    client.close();
    eventually(waiting::isCompletedExceptionally);
    assertFails(RejectedException.class, "CLIENT_CLOSED", () -> handle.result(LONG));
  }

  @Test
  void theHookAddsHeadersAndNeverFailsAnEnqueue() {
    Map<String, String> own = Map.of("tenant", "acme");
    try (var traced = conclave.builder().injectHeaders(headers -> headers.putAll(Map.of("trace", "1", "tenant", "none"))).build();
        var large = conclave.builder().injectHeaders(headers -> headers.put("trace", "x".repeat(2040))).build();
        var broken = conclave.builder().injectHeaders(headers -> List.of().get(headers.size())).build()) {
      assertEquals(Map.of("trace", "1", "tenant", "none"), headersStoredBy(traced, Map.of()));
      assertEquals(Map.of("trace", "1", "tenant", "acme"), headersStoredBy(traced, own));
      assertEquals(own, headersStoredBy(large, own));
      assertEquals(own, headersStoredBy(broken, own));
    }
  }

  private static Map<String, String> headersStoredBy(ConclaveClient client, Map<String, String> own) {
    return client.queues().taskDetails("hooked", client.enqueue("hooked", NewTask.of("").headers(own)).name()).headers();
  }

  @Test
  void aTaskThatATestHasMadeGuardsWritesAndCanBeStopped(ConclaveClient client) throws Exception {
    Task task = TestTask.of("ann").queue("mail").named("t").attempt(2).token(7).headers(Map.of("a", "b")).build();
    assertEquals("mail/t ann 2 7 {a=b}",
        task.key() + " " + task.value() + " " + task.attempt() + " " + task.token() + " " + task.headers());
    assertTrue(task.isHeld() && task.sleep(Duration.ofMillis(1)) && task.remaining().compareTo(LONG) > 0);
    client.queues().create("made", QueueSettings.none().open(true));
    client.put("made/key", "", task);
    assertTrue(client.batch("made").add(NewTask.of("")).guard(task).commit().get(0).isNew());
    assertEquals(2, client.deletePrefix("made/", task));
    task.setResult("sent");
    assertEquals(Bytes.of("sent"), task.result().orElseThrow());
    var ended = task.whenEnded();
    TestTask.tellToStop(task);
    assertEquals("CANCELLED", ended.get().reason());
    assertFalse(task.sleep(LONG));
  }
}
