package conclave.tests;

import static conclave.tests.Support.LONG;
import static conclave.tests.Support.assertFails;
import static conclave.tests.Support.next;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import conclave.client.AwaitedTask;
import conclave.client.Bytes;
import conclave.client.ConclaveClient;
import conclave.client.ConclaveService;
import conclave.client.DoNotRetryException;
import conclave.client.EnqueueOptions;
import conclave.client.Held;
import conclave.client.Job;
import conclave.client.JobCall;
import conclave.client.JobHandle;
import conclave.client.JsonCodec;
import conclave.client.LostException;
import conclave.client.NewTask;
import conclave.client.PostponeException;
import conclave.client.QueueOptions;
import conclave.client.QueueSettings;
import conclave.client.Queues;
import conclave.client.RejectedException;
import conclave.client.RetryAfterException;
import conclave.client.ScheduleSettings;
import conclave.client.Task;
import conclave.client.TaskDeadException;
import conclave.client.TestTask;
import conclave.jackson.JacksonCodec;
import conclave.junit.ConclaveExtension;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.IntStream;
import java.util.stream.StreamSupport;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.function.Executable;

/** Calls as values, bulk enqueues, and what the conformance suite leaves out of jobs that wait for other jobs. */
class FamiliesTest {
  record Count(int n) {}

  @RegisterExtension
  static final ConclaveExtension conclave = new ConclaveExtension();

  private static final JsonCodec CODEC = new JacksonCodec();
  private static final EnqueueOptions NONE = EnqueueOptions.defaults();
  private static final Count ONE = new Count(1);

  private final ConclaveService service = new ConclaveService(conclave.builder().ttl(Duration.ofMinutes(1)));

  private static Job<Count, Integer> job(String queue) {
    return Job.of(queue, Count.class, CODEC).returning(Integer.class, LONG).settings(QueueSettings.none().attempts(1));
  }

  private static <R> List<R> resultsOf(Iterable<AwaitedTask<R>> awaited) {
    return StreamSupport.stream(awaited.spliterator(), false).map(AwaitedTask::result).toList();
  }

  private static void assertRefused(String cause, Executable call) {
    String message = assertThrows(IllegalArgumentException.class, call).getMessage();
    assertTrue(message.contains(cause), message);
  }

  @AfterEach
  void stop() {
    service.stop();
  }

  @Test
  void callsAreEqualIfTheirQueuesValuesAndOptionsAre() {
    JobCall<Integer> call = job("a").task(ONE, NONE.named("t").uniqueFor(LONG));
    JobCall<Integer> same = job("a").task(new Count(1), NONE.uniqueFor(LONG).named("t"));
    assertEquals(same, call);
    assertEquals(same.hashCode(), call.hashCode());
    assertNotEquals(job("b").task(ONE, call.options()), call);
    assertNotEquals(job("a").task(new Count(2), call.options()), call);
    assertNotEquals(job("a").task(ONE, call.options().delay(LONG)), call);
    assertEquals("JobCall[a, {\"n\":1}, EnqueueOptions{named=t, uniqueFor=PT10M}]", call.toString());
    assertEquals(Optional.of("a/t"), call.key());
    assertEquals(Optional.empty(), job("a").task(ONE).key());
    assertEquals(Bytes.of("{}"), Job.of("a", CODEC).task().value());
    assertThrows(NullPointerException.class, () -> job("a").task());
    assertRefused("need the task's name", () -> job("a").task(ONE, NONE.ifAbsent()));
  }

  @Test
  void aTransactionAndAScheduleTakeACallButDropNoOption(ConclaveClient client) throws Exception {
    Job<Count, Integer> job = job("uses").settings(QueueSettings.none().open(true));
    BlockingQueue<Integer> ran = new LinkedBlockingQueue<>();
    service.job(job, (count, task) -> ran.add(count.n()) ? count.n() : 0).schedule("yearly", "@yearly", job.task(new Count(3))).start();
    service.awaitReady(LONG);
    client.txn().put(job.task(ONE, NONE.named("t"))).commit();
    assertEquals(1, client.handle(job, "t").result(LONG));
    client.txn().put(job.task(new Count(2), NONE.prefix("acme:"))).commit();
    assertEquals(List.of(1, 2), List.of(next(ran), next(ran)));
    assertEquals(3, client.handle(job, client.schedules().run("yearly")).result(LONG));
    assertRefused("delay=PT10M", () -> client.txn().put(job.task(ONE, NONE.delay(LONG))));
    assertRefused("named=t", () -> ScheduleSettings.of("@daily", job.task(ONE, NONE.named("t"))));
  }

  @Test
  void aBulkEnqueueHonoursTheOptionsOfEachCall(ConclaveClient client) {
    Job<Count, Integer> job = job("mixed");
    JobCall<Integer> unique = job.task(ONE, NONE.named("once").ifAbsent());
    List<JobHandle<Object>> handles = client.enqueueAll(List.of(unique, NewTask.of("x").headers(Map.of("a", "b")).in("plain"), unique,
        job.task(ONE, NONE.named("late").delay(Duration.ofDays(400)))));
    assertEquals(List.of(true, true, false, true), handles.stream().map(JobHandle::isNew).toList());
    assertEquals(Map.of("a", "b"), client.queues().taskDetails("plain", handles.get(1).name()).headers());
    assertEquals(Queues.TaskState.LATER, client.queues().describeTask("mixed", "late").state());
    assertEquals(List.of(), client.enqueueAll(List.of()));
  }

  @Test
  void aBulkEnqueueKeepsItsOrderThroughSmallAndLargeParts(ConclaveClient client) {
    List<JobHandle<Bytes>> handles = client.enqueueAll(IntStream.range(0, 2000)
        .mapToObj(i -> NewTask.of("x".repeat(i / 100 == 7 ? 20_000 : 1)).in("ordered")).toList());
    List<Long> revisions = handles.stream().map(each -> client.get("ordered/" + each.name()).orElseThrow().createRevision()).toList();
    assertEquals(revisions.stream().sorted().toList(), revisions);
    List<String> names = handles.stream().map(JobHandle::name).toList();
    assertEquals(names.stream().sorted().toList(), names);
  }

  @Test
  void aBadFamilyIsRefusedBeforeAnythingIsEnqueued(ConclaveClient client) throws Exception {
    Job<Count, Integer> child = job("bad/child");
    Job<Count, Integer> parent = job("bad/parent");
    List<JobCall<Integer>> good = List.of(child.task(ONE));
    assertRefused("no name", () -> client.enqueueAll(List.of(child.task(ONE), child.task(ONE, NONE.named("t"))), parent.task(ONE)));
    assertRefused("at most 16", () -> client.enqueueAll(
        IntStream.range(0, 17).mapToObj(i -> child.task(ONE, NONE.prefix(i + ":"))).toList(), parent.task(ONE)));
    assertRefused("await itself", () -> client.enqueueAll(good, parent.task(ONE, NONE.prefix("p:").after(List.of("bad/parent/p:")))));
    assertRefused("1 MiB", () -> client.enqueueAll(good, NewTask.of("x".repeat(2 << 20)).in("bad/parent")));
    assertRefused("QUEUE/TASK", () -> NONE.after(List.of("task")));
    assertRefused("includes it", () -> NONE.after(List.of("q/a:", "q/a:b")));
    assertFails(RejectedException.class, "INVALID_NAME", () -> client.enqueueAll(good, parent.task(ONE, NONE.named("a/b"))));
    assertFails(RejectedException.class, "RESULTS_NOT_KEPT",
        () -> client.enqueueAll(List.of(child.task(ONE), Job.of("bad/forgetful", CODEC).task()), parent.task(ONE)));
    Held released = client.lock("released", LONG);
    released.close();
    assertThrows(LostException.class, () -> client.enqueueAll(good, parent.task(ONE), released));
    assertEquals(List.of(), client.getPrefix("bad/").keyValues());
  }

  @Test
  void aParentAwaitsSeveralQueuesAndTheChildrenOfItsChildren(ConclaveClient client) throws Exception {
    Job<Count, Integer> tree = job("tree");
    Job<Count, Integer> leaf = job("leaf");
    Job<Void, String> parent = Job.of("root", CODEC).returning(String.class, LONG);
    JobHandle<String> handle = client.enqueueAll(List.of(tree.task(new Count(2)), leaf.task(new Count(7))), parent.task());
    Queues.TaskDescription blocked = client.queues().describeTask("root", handle.name());
    assertTrue(blocked.blocked());
    assertEquals(List.of(1L, 1L), blocked.awaited().stream().map(Queues.Awaited::unfinished).toList());
    assertEquals(1, client.queues().describe("root").blocked());
    service.job(leaf, (count, task) -> count.n()).job(tree, (count, task) -> {
      if (count.n() > 0) {
        client.enqueueAll(List.of(tree.task(new Count(count.n() - 1), NONE.prefix(task.name() + ":"))), task);
      }
      return count.n();
    }).job(parent, (none, task) -> resultsOf(tree.awaited(task)) + " " + resultsOf(leaf.awaited(task))).start();
    assertEquals("[2, 1, 0] [7]", handle.result(LONG));
  }

  @Test
  void aPlainTaskAwaitsNamesAndPrefixes(ConclaveClient client) throws Exception {
    client.queues().create("parts", QueueSettings.none().keepResult(LONG));
    client.batch("parts").add(NewTask.of("a").named("one")).add(NewTask.of("").named("more:1")).commit();
    client.enqueue("whole", NewTask.of("").after(List.of("parts/one", "parts/more:")).afterFailures());
    BlockingQueue<AwaitedTask<Bytes>> awaited = new LinkedBlockingQueue<>();
    service.work("whole", task -> task.awaited().forEach(awaited::add)).work("parts", task -> {
      if (task.value().size() == 0) {
        throw new DoNotRetryException("it is empty");
      }
      task.setResult(task.value());
    }).start();
    assertEquals(Bytes.of("a"), next(awaited).result());
    AwaitedTask<Bytes> dead = next(awaited);
    assertEquals("parts more:1", dead.queue() + " " + dead.name());
    assertTrue(assertThrows(TaskDeadException.class, dead::result).error().contains("it is empty"));
  }

  @Test
  void aTestSuppliesAwaitedResultsAndFailures() {
    Job<Count, Integer> job = job("child");
    Task task = TestTask.of("").awaited(job, "a", 4).awaited("other", "b", Bytes.of("x"))
        .awaitedFailure("child", "c", new TaskDeadException("child/c", "broken", "")).build();
    List<AwaitedTask<Integer>> children = new ArrayList<>();
    job.awaited(task).forEach(children::add);
    assertEquals(List.of("a", "c"), children.stream().map(AwaitedTask::name).toList());
    assertEquals(4, children.get(0).result());
    assertThrows(TaskDeadException.class, children.get(1)::result);
    assertEquals(3, StreamSupport.stream(task.awaited().spliterator(), false).count());
  }

  @Test
  void aJobWithItsOwnLimitCanBeAwaitedByAnother(ConclaveClient client) throws Exception {
    Job<Count, Integer> inner = job("inner").atOnce(1);
    Job<Count, Integer> outer = job("outer");
    service.jobWorker(QueueOptions.defaults().atOnce(1)).job(inner, (count, task) -> count.n() + 1)
        .job(outer, (count, task) -> client.enqueue(inner, count).result(LONG)).start();
    service.awaitReady(LONG);
    assertEquals(2, client.enqueue(outer, ONE).result(LONG));
  }

  @Test
  void aDeadlockFailsOnlyTheInnermostOfAChainOfWaits(ConclaveClient client) throws Exception {
    Job<Count, Integer> chain = job("chain");
    Job<Count, Integer> top = job("top");
    service.jobWorker(QueueOptions.defaults().atOnce(2))
        .job(top, (count, task) -> client.enqueue(chain, count).result(LONG))
        .job(chain, (count, task) -> count.n() == 0 ? 0 : client.enqueue(chain, new Count(0)).resultAsync(LONG).join()).start();
    TaskDeadException dead = assertThrows(TaskDeadException.class, () -> client.enqueue(top, ONE).result(LONG));
    assertTrue(dead.error().contains("is dead") && dead.error().contains("RESULT_WAIT_DEADLOCK"), dead.error());
    assertFalse(dead.error().contains("'top' waits"), dead.error());
  }

  @Test
  void onlyDelaysExceedThirtyDays() {
    Duration year = Duration.ofDays(365);
    assertEquals(year, new PostponeException(year).delay());
    assertThrows(IllegalArgumentException.class, () -> new RetryAfterException(year, "why"));
    assertThrows(IllegalArgumentException.class, () -> NONE.uniqueFor(year));
    assertThrows(IllegalArgumentException.class, () -> QueueSettings.none().keepResult(year));
    assertThrows(IllegalArgumentException.class, () -> QueueSettings.none().backoffMax(year));
  }
}
