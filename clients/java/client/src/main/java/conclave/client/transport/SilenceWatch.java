package conclave.client.transport;

import static conclave.client.runtime.Clock.now;

import conclave.client.runtime.Threads;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Future;

/** Ends the calls to a leader that has fallen silent as soon as the cluster has replaced it, which is long before they would time out. */
final class SilenceWatch {
  /** Another server is asked once a call has had no answer for this many seconds. */
  private static final double SUSPECT_AFTER = 0.2;

  private static final double ASK_INTERVAL_MIN = 0.1;

  /** A call on the thread that has begun it, which is interrupted if the call is hopeless. No such interrupt remains after close(). */
  final class Call implements AutoCloseable {
    private final Endpoint endpoint;
    private final Thread thread = Thread.currentThread();
    private final double begunAt = now();
    private volatile boolean isHopeless;

    private Call(Endpoint endpoint) {
      this.endpoint = endpoint;
    }

    boolean isHopeless() {
      return isHopeless;
    }

    @Override
    public void close() {
      forget(this);
      if (isHopeless) {
        Thread.interrupted();
      }
    }
  }

  private final Settings settings;
  private final ClusterChoice choice;
  private final Threads threads;
  /** The oldest call comes first. */
  private final Set<Call> waiting = new LinkedHashSet<>();

  private boolean isCheckDue;
  private int asked;

  SilenceWatch(Settings settings, ClusterChoice choice, Threads threads) {
    this.settings = settings;
    this.choice = choice;
    this.threads = threads;
  }

  synchronized Call begin(Endpoint endpoint, boolean isAnsweredAtOnce) {
    Call call = new Call(endpoint);
    if (isAnsweredAtOnce && settings.endpoints().size() > 1) {
      waiting.add(call);
      if (!isCheckDue) {
        isCheckDue = true;
        threads.at(call.begunAt + SUSPECT_AFTER, this::check);
      }
    }
    return call;
  }

  private synchronized void forget(Call call) {
    waiting.remove(call);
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
      if (!call.isHopeless && replaced.contains(call.endpoint) && now() >= call.begunAt + SUSPECT_AFTER) {
        call.isHopeless = true;
        call.thread.interrupt();
      }
    }
  }
}
