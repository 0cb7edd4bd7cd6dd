package conclave.client;

import static conclave.client.runtime.Clock.now;

import conclave.client.runtime.Clock;
import conclave.client.runtime.Steps;
import conclave.client.runtime.Waker;
import conclave.client.transport.Cluster;
import conclave.client.transport.Effect;
import conclave.client.wire.Message;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CancellationException;

/**
 * Waits for a task's outcome, and turns it into a result or an error. An ordinary call comes first, after any trouble, and at the
 * deadline. It finds a server that works, which then holds one question after another. Times are seconds.
 */
final class ResultWait implements Steps<Bytes> {
  private static final String PATH = "/v1/queue/outcome";
  /** After the caller's time is up, the last question has this long for its answer. */
  private static final double LAST_ANSWER_TIMEOUT = 2;

  private final Engine engine;
  private final Message request;
  private final String key;
  /** This is null unless the caller is at work for a worker that consumes the awaited queue. */
  private final DeadlockWatch.Slot slot;

  private final double startedAt = now();
  private final double deadline;
  private final double giveUpAt;
  private double askAt = startedAt;
  private double heldSince;
  // At most one of these is under way.
  private Steps<Message> asking;
  private Steps<Optional<Message>> holding;

  ResultWait(Engine engine, String queue, String task, Duration limit, boolean workersKeepResults) {
    if (limit.isNegative()) {
      throw new IllegalArgumentException("the limit must not be negative, but is " + limit);
    }
    this.engine = engine;
    request = Message.of("queue", Checks.name(queue), "task", Checks.name(task), "workers_keep_results", workersKeepResults);
    key = queue + "/" + task;
    slot = limit.isZero() ? null : DeadlockWatch.slotOfThisThread(engine, queue);
    deadline = startedAt + Clock.seconds(limit);
    // A caller that only asks has the client's timeout, as for any call.
    giveUpAt = limit.isZero() ? Clock.NEVER : deadline + LAST_ANSWER_TIMEOUT;
  }

  @Override
  public Bytes await() throws InterruptedException {
    try {
      return Steps.super.await();
    } finally {
      leaveDeadlockWatch();
    }
  }

  @Override
  public Bytes step(Waker waker) {
    boolean goesOn = false;
    try {
      Bytes result = advance(waker);
      goesOn = result == null;
      return result;
    } finally {
      if (!goesOn) {
        leaveDeadlockWatch();
      }
    }
  }

  private void leaveDeadlockWatch() {
    if (slot != null) {
      slot.end(this);
    }
  }

  private Bytes advance(Waker waker) {
    if (waker.isGivenUp()) {
      throw new CancellationException();
    }
    while (true) {
      engine.checkOpen();
      if (holding != null && !waker.hasCome(deadline)) {
        Optional<Message> held = holding.step(waker);
        if (held == null) {
          return null;
        } else if (held.isPresent() && isFinished(held.get())) {
          return resultOf(held.get());
        } else if (held.isEmpty() || now() < heldSince + Cluster.HOLD_MAX / 2) {
          // A server that answers early, as when it stops, must not be asked in a tight loop.
          holding = null;
          leaveDeadlockWatch();
          askAt = Math.min(now() + Retries.DELAY, deadline);
        } else {
          hold(held.get());
        }
        continue;
      }
      holding = null;
      Message task = ask(waker);
      if (task == null) {
        return null;
      } else if (isFinished(task) || now() >= deadline) {
        return resultOf(task);
      }
      hold(task);
    }
  }

  private void hold(Message unfinished) {
    if (slot != null) {
      slot.check(this, key, unfinished);
    }
    heldSince = now();
    holding = engine.cluster.hold(PATH, request.with(Message.of("wait_ms", (long) (Cluster.HOLD_MAX * 1000))));
  }

  /** Returns null until a server has described the task. */
  private Message ask(Waker waker) {
    while (asking != null || waker.hasCome(askAt)) {
      try {
        asking = asking == null ? engine.calling(PATH, request, Effect.READ) : asking;
        Message task = asking.step(waker);
        if (task != null) {
          asking = null;
          return task;
        }
        break;
      } catch (NotAppliedException | RejectedException error) {
        asking = null;
        askAt = now() + Retries.DELAY;
        if (!mayPass(error) || askAt >= giveUpAt) {
          throw error;
        }
      }
    }
    if (waker.hasCome(giveUpAt)) {
      throw engine.cluster.outageError();
    }
    return null;
  }

  private boolean mayPass(ConclaveException error) {
    return now() < deadline && (error instanceof NotAppliedException || engine.cluster.waitsOut(error));
  }

  private static boolean isFinished(Message task) {
    return task.text("state").equals("DONE") || task.text("state").equals("DEAD");
  }

  static Optional<Bytes> resultIn(Message task) {
    boolean hasResult = task.text("result_state").equals("RESULT_KEPT") && !task.flag("values_hidden");
    return hasResult ? Optional.of(Bytes.in(task, "result")) : Optional.empty();
  }

  private Bytes resultOf(Message task) {
    String state = task.text("state", "WAITING");
    String error = task.text("error");
    if (state.equals("DEAD")) {
      throw new TaskDeadException(key, error, task.text("stack_trace"));
    }
    if (!state.equals("DONE")) {
      throw new NotAppliedException("TASK_NOT_FINISHED", "the task '" + key + "' has not finished in time; its state is " + state
          + (task.flag("blocked") ? ", because it waits for other tasks" : "")
          + (error.isEmpty() ? "" : ", and its last attempt has failed with " + error));
    }
    return resultOfDone(key, task);
  }

  static Bytes resultOfDone(String key, Message task) {
    return resultIn(task).orElseThrow(() -> whyNoResult(key, task.text("result_state")));
  }

  private static RejectedException whyNoResult(String key, String resultState) {
    String done = "the task '" + key + "' is done, but ";
    return switch (resultState) {
      case "RESULT_KEPT" -> new RejectedException("PERMISSION_DENIED", done + "this user may not read its result");
      case "RESULT_TOO_LARGE" ->
          new RejectedException("RESULT_TOO_LARGE", done + "its result had more than 16 KiB; store it elsewhere, and return its address");
      case "RESULT_DROPPED" -> new RejectedException("RESULT_DROPPED", done + "its result was dropped, because the cluster was out of room");
      default -> new RejectedException("RESULTS_NOT_KEPT",
          done + "only its name is remembered; the queue's setting keepResult says how long a result is kept");
    };
  }
}
