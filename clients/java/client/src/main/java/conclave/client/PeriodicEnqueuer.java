package conclave.client;

import conclave.client.runtime.Threads;
import conclave.client.transport.Effect;
import conclave.client.wire.Limits;
import conclave.client.wire.Message;
import java.time.Duration;
import java.util.HexFormat;
import java.util.List;
import java.util.Set;

/** Enqueues a task once in each period. */
final class PeriodicEnqueuer implements Engine.Activity {
  /** The wall clock can jump, and the machine can be suspended, so a long sleep looks at the clock this often. */
  private static final long CLOCK_CHECK_MILLIS = 1000;

  private final Engine engine;
  private final long periodMillis;
  private final String queue;
  private final Bytes value;
  private final String name;
  private final String lock;
  private final Retries retries;
  private Thread thread;
  private volatile boolean isStopped;

  PeriodicEnqueuer(Engine engine, Duration period, String queue, Bytes value, String name) {
    if (name.contains("/") || name.isEmpty() || Bytes.of(name).size() > Limits.SCHEDULE_NAME_BYTES_MAX) {
      throw new RejectedException("INVALID_NAME",
          "a schedule's name has 1 to " + Limits.SCHEDULE_NAME_BYTES_MAX + " bytes without slashes: '" + Checks.shorten(name, 60) + "'");
    }
    this.engine = engine;
    periodMillis = PeriodRecord.periodMillis(period);
    this.queue = queue;
    this.value = value;
    this.name = name;
    // The queue's permission covers this name, and keys this far down are not tasks.
    lock = Checks.name(queue + "/.every/" + name);
    retries = new Retries("enqueue the periodic task '" + name + "' to '" + queue + "'");
  }

  /** This is FNV-1a. The other clients derive the same name, so that programs in all languages share a schedule. */
  static String defaultName(Duration period, Bytes value) {
    int digest = 0x811c9dc5;
    for (Bytes part : List.of(Bytes.of(PeriodRecord.periodMillis(period) + " "), value)) {
      for (byte each : part.toArray()) {
        digest = (digest ^ (each & 0xff)) * 16777619;
      }
    }
    return "every-" + HexFormat.of().toHexDigits(digest);
  }

  Worker start() {
    return Worker.start(engine, retries.activity, this, this::live);
  }

  @Override
  public void drain(long keepMillis) {
    stop();
  }

  @Override
  public void stop() {
    isStopped = true;
    if (thread != null) {
      thread.interrupt();
    }
  }

  private void live() {
    engine.monitor.run(() -> thread = Thread.currentThread());
    try {
      while (!isStopped) {
        try {
          runPeriod();
        } catch (OutOfMemoryError full) {
          Threads.waitForMemory();
        }
      }
    } catch (InterruptedException | ConclaveException error) {
      if (!isStopped) {
        throw Threads.unchecked(error);
      }
    } finally {
      engine.monitor.run(() -> thread = null);
      // The application's callbacks for the end of the worker run on this thread.
      Thread.interrupted();
    }
  }

  private void runPeriod() throws InterruptedException {
    PeriodRecord record = new PeriodRecord(engine, lock, periodMillis);
    try {
      enqueueOnce(record);
    } catch (ConclaveException error) {
      // A record from the future passes or is deleted, and space is freed.
      if (error.reason().equals("FUTURE_RECORD") || error.reason().equals("NO_SPACE")) {
        retries.report(error);
      } else {
        retries.reportOrThrow(error, engine.cluster);
      }
      Threads.sleep(Retries.DELAY);
      return;
    }
    retries.onSuccess();
    for (long moment; (moment = System.currentTimeMillis()) >= record.start && moment < record.end; ) {
      Thread.sleep(Math.min(record.end - moment, CLOCK_CHECK_MILLIS));
    }
  }

  /**
   * The task is put in the transaction that writes the record. After an unknown outcome that is never repeated under the same claim: the
   * next claim fences the transaction off, and then reads whether it was applied.
   */
  private void enqueueOnce(PeriodRecord record) throws InterruptedException {
    if (record.isDone()) {
      return;
    }
    try {
      // A plain put would neither declare the queue nor notice a pool of its name.
      engine.call("/v1/queue/create", Message.of("name", queue), Effect.READ);
    } catch (RejectedException refusal) {
      if (Set.of("IS_A_POOL", "NAME_TAKEN", "INVALID_REQUEST").contains(refusal.reason())) {
        throw refusal;
      }
    }
    Held held = new LockClaim(engine, lock, LockOptions.defaults(), false).acquire();
    try {
      if (!record.isDone()) {
        record.write(new Txn(engine).put(Bytes.of(queue + "/" + name + ":" + record.start), value).guard(held));
      }
    } finally {
      held.release();
    }
  }
}
