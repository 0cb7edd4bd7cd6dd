package conclave.client.transport;

import static conclave.client.runtime.Clock.now;

import conclave.client.runtime.Threads;
import conclave.client.runtime.Timer;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Future;

/**
 * Ends the calls to a leader that has fallen silent as soon as the cluster has replaced it, which is long before they would time out.
 *
 * <p>It also ends a call that the JDK has failed to time out, which shows that an Error has ended the JDK's thread for the connections.
 */
final class SilenceWatch {
  /** Another server is asked once a call has had no answer for this many seconds. */
  private static final double SUSPECT_AFTER = 0.2;

  private static final double ASK_INTERVAL_MIN = 0.1;
  /** The JDK gets this many seconds beyond a call's deadline. */
  private static final double OVERDUE_AFTER = 0.25;

  /** A call on the thread that has begun it, which is interrupted if the call is hopeless. No such interrupt remains after close(). */
  final class Call implements AutoCloseable {
    private final Endpoint endpoint;
    private final Thread thread = Thread.currentThread();
    private final double begunAt = now();
    private Timer.Alarm overdue;
    private boolean isClosed;
    /** Why the call is hopeless, or null. */
    private volatile String trouble;

    private Call(Endpoint endpoint) {
      this.endpoint = endpoint;
    }

    /** Throws NoAnswer if the interrupt is this watch's, and else returns it. */
    InterruptedException explain(InterruptedException interrupt) throws NoAnswer {
      if (trouble != null) {
        throw new NoAnswer(trouble);
      }
      return interrupt;
    }

    @Override
    public void close() {
      forget(this);
      if (trouble != null) {
        Thread.interrupted();
      }
    }
  }

  private final Settings settings;
  private final ClusterChoice choice;
  private final Http http;
  private final Threads threads;
  /** The oldest call comes first. */
  private final Set<Call> waiting = new LinkedHashSet<>();

  private boolean isCheckDue;
  private int asked;

  SilenceWatch(Settings settings, ClusterChoice choice, Http http, Threads threads) {
    this.settings = settings;
    this.choice = choice;
    this.http = http;
    this.threads = threads;
  }

  synchronized Call begin(Endpoint endpoint, double deadline, boolean isAnsweredAtOnce) {
    Call call = new Call(endpoint);
    try {
      call.overdue = threads.at(deadline + OVERDUE_AFTER, () -> onOverdue(call));
      if (isAnsweredAtOnce && settings.endpoints().size() > 1) {
        waiting.add(call);
        if (!isCheckDue) {
          threads.at(call.begunAt + SUSPECT_AFTER, this::check);
          isCheckDue = true;
        }
      }
    } catch (Error error) {
      forget(call);
      throw error;
    }
    return call;
  }

  private synchronized void forget(Call call) {
    call.isClosed = true;
    waiting.remove(call);
    if (call.overdue != null) {
      call.overdue.cancel();
    }
  }

  private synchronized void onOverdue(Call call) {
    if (!call.isClosed) {
      http.distrust(true);
      end(call, "no answer in time");
    }
  }

  private static void end(Call call, String trouble) {
    if (call.trouble == null) {
      call.trouble = trouble;
      call.thread.interrupt();
    }
  }

  private synchronized void check() {
    isCheckDue = !waiting.isEmpty();
    if (!isCheckDue) {
      return;
    }
    Call oldest = waiting.iterator().next();
    double waited = now() - oldest.begunAt;
    List<Endpoint> others = settings.endpoints().stream().filter(each -> !each.equals(oldest.endpoint)).toList();
    if (waited >= SUSPECT_AFTER && !others.isEmpty()) {
      Endpoint witness = others.get(Math.floorMod(asked++, others.size()));
      Future<?> question = threads.start(() -> giveUpOn(choice.replacedLeader(witness)));
      threads.at(now() + settings.attemptTimeout(), () -> question.cancel(true));
    }
    threads.at(waited < SUSPECT_AFTER ? oldest.begunAt + SUSPECT_AFTER : now() + Math.max(ASK_INTERVAL_MIN, waited / 4), this::check);
  }

  private synchronized void giveUpOn(List<Endpoint> replaced) {
    for (Call call : waiting) {
      if (replaced.contains(call.endpoint) && now() >= call.begunAt + SUSPECT_AFTER) {
        end(call, "it is silent, and another server has replaced it as the leader");
      }
    }
  }
}
