package conclave.tests;

import static java.nio.charset.StandardCharsets.UTF_8;

import conclave.client.ConclaveClient;
import conclave.client.ConclaveException;
import conclave.client.Guard;
import conclave.client.Held;
import conclave.client.LockOptions;
import conclave.client.NewTask;
import conclave.client.PoolOptions;
import conclave.client.QueueOptions;
import conclave.client.Task;
import conclave.client.Worker;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.net.Socket;
import java.net.URI;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import java.util.logging.ConsoleHandler;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
import java.util.stream.IntStream;

/** The Java worker of tests/libraries/under_faults/languages_test.py, which describes it: FleetWorker ENDPOINTS RESOURCE ID TTL_SECONDS. */
final class FleetWorker {
  private static final Duration STEP = Duration.ofMillis(50);
  private static final Duration HEAP_FULL = Duration.ofSeconds(6);
  private static final int UNTIL_TOLD = -1;
  private static final Logger LOG = Logger.getLogger("conclave");

  private final ConclaveClient client;
  private final URI resource;
  private final String id;
  private final Set<String> sicknesses = ConcurrentHashMap.newKeySet();
  private final AtomicBoolean mustFail = new AtomicBoolean();
  private final AtomicBoolean mustExit = new AtomicBoolean();
  private volatile ExecutorService executor;
  private volatile Worker tasks;
  private volatile Object[] ballast;

  private FleetWorker(ConclaveClient client, URI resource, String id) {
    this.client = client;
    this.resource = resource;
    this.id = id;
  }

  public static void main(String[] arguments) throws IOException, InterruptedException {
    Duration ttl = Duration.ofSeconds(Long.parseLong(arguments[3]));
    ConclaveClient client = ConclaveClient.builder().endpoints(arguments[0]).ttl(ttl).build();
    new FleetWorker(client, URI.create("//" + arguments[1]), arguments[2]).run();
  }

  private void run() throws IOException, InterruptedException {
    LOG.setUseParentHandlers(false);
    LOG.addHandler(new SickHandler());
    client.serve("fleet-pool", PoolOptions.defaults(), item -> visit("item/" + item.name(), item, UNTIL_TOLD));
    startTasks();
    Runtime.getRuntime().addShutdownHook(new Thread(() -> {
      client.drain();
      tasks.whenEnded().join();
      client.close();
    }));
    new Thread(this::lockForever).start();
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    for (String word = input.readLine(); word != null; word = input.readLine()) {
      System.out.println(obey(word));
      // The answer must be out before the process ends.
      mustExit.compareAndSet(false, word.equals("exit"));
    }
  }

  // ---- The work ----

  private void lockForever() {
    while (true) {
      try {
        LockSupport.parkNanos(STEP.toNanos());
        lockOnce();
      } catch (OutOfMemoryError heapIsFull) {
        // The next turn tries again.
      }
    }
  }

  private void lockOnce() {
    try (Held held = client.lock("fleet-lock")) {
      visit("lock", held, 4);
      client.put("fleet-terms/" + held.token(), id, held);
    } catch (ConclaveException | IOException | InterruptedException error) {
      System.err.println(error);
    }
  }

  private void holdForGood() {
    try (Held held = client.lock("fleet-held/" + id)) {
      visit("held/" + id, held, UNTIL_TOLD);
    } catch (ConclaveException | IOException | InterruptedException error) {
      System.err.println(error);
    }
  }

  private void startTasks() {
    executor = Executors.newCachedThreadPool();
    tasks = client.work("fleet-queue", QueueOptions.defaults().atOnce(2).executor(executor), this::runTask);
  }

  private void runTask(Task task) throws IOException {
    if (mustExit.getAndSet(false)) {
      System.exit(0);
    }
    if (mustFail.getAndSet(false)) {
      throw new IllegalStateException("as told");
    }
    if (visit("task/" + task.name(), task, 4)) {
      client.txn().delete(task.key()).put("fleet-results/" + task.name() + "/" + task.token(), id).guard(task).commit();
    }
  }

  /** Returns whether all steps went through. It swallows an interrupt, as much real code does. */
  private boolean visit(String subject, Guard guard, int steps) throws IOException {
    String visitor = " " + guard.token() + " " + id + " " + subject + "\n";
    byte[] leave = ("leave" + visitor).getBytes(UTF_8);
    try (Socket socket = new Socket(resource.getHost(), resource.getPort())) {
      InputStream answers = socket.getInputStream();
      OutputStream lines = socket.getOutputStream();
      try {
        ask(lines, answers, ("enter" + visitor).getBytes(UTF_8));
        for (int step = 0; step != steps; step++) {
          Thread.sleep(STEP.toMillis());
          if (steps != UNTIL_TOLD && !guard.isHeld()) {
            return false;
          }
          ask(lines, answers, ("write" + visitor).getBytes(UTF_8));
        }
        return true;
      } catch (InterruptedException toldToStop) {
        return false;
      } finally {
        leave(lines, answers, leave);
      }
    }
  }

  /** The resource must hear of the end even while the heap is full, or it would see an overlap. */
  private static void leave(OutputStream lines, InputStream answers, byte[] line) throws IOException {
    while (true) {
      try {
        ask(lines, answers, line);
        return;
      } catch (OutOfMemoryError heapIsFull) {
        LockSupport.parkNanos(STEP.toNanos());
      }
    }
  }

  private static void ask(OutputStream lines, InputStream answers, byte[] line) throws IOException {
    lines.write(line);
    if (!new String(answers.readNBytes(3), UTF_8).equals("ok\n")) {
      throw new IOException("the resource has refused the token");
    }
  }

  // ---- The sicknesses ----

  private String obey(String word) throws InterruptedException {
    sicknesses.add(word);
    switch (word) {
      case "log", "throwing" -> mustFail.set(true);
      case "callback" -> new Thread(this::handOverCallbacks).start();
      case "flood" -> IntStream.range(0, 70).forEach(number -> new Thread(() -> flood(number)).start());
      case "hold" -> new Thread(this::holdForGood).start();
      case "heal" -> sicknesses.clear();
      case "executor" -> replaceExecutor();
      case "heap" -> fillHeap();
      case "burst" -> {
        return word + " " + burst();
      }
      default -> {}
    }
    return word;
  }

  private void suffer(String sickness) {
    while (sicknesses.contains(sickness)) {
      LockSupport.parkNanos(STEP.toNanos());
    }
  }

  private final class SickHandler extends ConsoleHandler {
    @Override
    public synchronized void publish(LogRecord line) {
      suffer("log");
      if (sicknesses.contains("throwing")) {
        throw new AssertionError("the log handler is sick");
      }
      super.publish(line);
    }
  }

  private void handOverCallbacks() {
    client.txn().put("fleet-sickness.key", id).commitAsync().whenComplete((result, error) -> suffer("callback"));
    client.lockAsync("fleet-sickness/" + id, LockOptions.defaults()).thenAccept(held -> {
      try (held) {
        held.whenEnded().thenRun(() -> suffer("callback"));
        suffer("callback");
      }
    });
  }

  private void flood(int number) {
    while (sicknesses.contains("flood")) {
      try {
        client.enqueue("fleet-flood", NewTask.of("").named(Integer.toString(number)));
      } catch (ConclaveException quotaIsFull) {
        // That is what the flood is for.
      }
      LockSupport.parkNanos(STEP.toNanos());
    }
  }

  private void replaceExecutor() throws InterruptedException {
    executor.shutdownNow();
    // Closing the worker at once would tell the library that the tasks were stopped, which it must find out by itself.
    if (!executor.awaitTermination(1, TimeUnit.MINUTES)) {
      throw new IllegalStateException("the tasks do not stop");
    }
    Thread.sleep(1000);
    tasks.close();
    startTasks();
  }

  private void fillHeap() {
    long end = System.nanoTime() + HEAP_FULL.toNanos();
    long pause = STEP.toNanos();
    // A method's first call can need memory.
    LockSupport.parkNanos(pause);
    int size = 1 << 18;
    while (System.nanoTime() - end < 0) {
      try {
        Object[] more = new Object[size];
        more[0] = ballast;
        ballast = more;
      } catch (OutOfMemoryError heapIsFull) {
        size = size > 8 ? size / 8 : 1;
        LockSupport.parkNanos(pause);
      }
    }
    ballast = null;
  }

  private int burst() {
    List<CompletableFuture<Held>> asked = IntStream.range(0, 1300)
        .mapToObj(number -> client.lockAsync("fleet-burst/" + id + "/" + number, LockOptions.defaults()).exceptionally(error -> null)).toList();
    List<Held> granted = asked.stream().map(CompletableFuture::join).filter(Objects::nonNull).toList();
    // One release after the other would take minutes on a busy machine.
    ExecutorService releasing = Executors.newFixedThreadPool(32);
    granted.stream().map(held -> CompletableFuture.runAsync(held::close, releasing).exceptionally(lost -> null)).toList()
        .forEach(CompletableFuture::join);
    releasing.shutdown();
    return granted.size();
  }
}
