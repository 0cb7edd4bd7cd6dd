package conclave.client.transport;

import static conclave.client.runtime.Clock.now;

import conclave.client.runtime.Clock;
import conclave.client.runtime.Threads;
import conclave.client.wire.Limits;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Future;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/** Ends the calls to a leader that has fallen silent as soon as the cluster has replaced it, which is long before they would time out. */
final class SilenceWatch {
  /** A call, or a stream's wait for the next byte. */
  record Wait(Endpoint endpoint, double begunAt, BooleanSupplier hasEnded, Consumer<String> giveUp) {}

  private final Settings settings;
  private final ClusterChoice choice;
  private final Threads threads;
  /** The oldest call comes first. Those that have ended are taken out now and then. */
  private final List<Wait> waiting = new ArrayList<>();

  private int pruneAt;
  private boolean isCheckDue;
  private int asked;

  SilenceWatch(Settings settings, ClusterChoice choice, Threads threads) {
    this.settings = settings;
    this.choice = choice;
    this.threads = threads;
  }

  void add(Exchange exchange) {
    if (!exchange.post.kind().isStream() && exchange.post.timeout() < Clock.NEVER) {
      add(new Wait(exchange.endpoint, exchange.begunAt, () -> exchange.hasEnded, exchange::giveUp));
    }
  }

  void add(Wait wait) {
    if (settings.endpoints().size() > 1) {
      watch(wait);
    }
  }

  private synchronized void watch(Wait wait) {
    if (waiting.size() >= pruneAt) {
      prune();
    }
    waiting.add(wait);
    if (!isCheckDue) {
      threads.at(wait.begunAt + Limits.SUSPECT_AFTER, this::check);
      isCheckDue = true;
    }
  }

  private void prune() {
    waiting.removeIf(wait -> wait.hasEnded.getAsBoolean());
    pruneAt = 2 * waiting.size() + 64;
  }

  private synchronized void check() {
    prune();
    isCheckDue = !waiting.isEmpty();
    if (!isCheckDue) {
      return;
    }
    Wait oldest = waiting.get(0);
    double waited = now() - oldest.begunAt;
    List<Endpoint> others = settings.endpoints().stream().filter(each -> !each.equals(oldest.endpoint)).toList();
    if (waited >= Limits.SUSPECT_AFTER && !others.isEmpty()) {
      Endpoint witness = others.get(Math.floorMod(asked++, others.size()));
      Future<?> question = threads.start(() -> giveUpOn(choice.replacedLeader(witness)));
      threads.at(now() + settings.attemptTimeout(), () -> question.cancel(true));
    }
    double askAgainAt = now() + Math.max(Limits.INQUIRY_INTERVAL_MIN, waited / 4);
    threads.at(waited < Limits.SUSPECT_AFTER ? oldest.begunAt + Limits.SUSPECT_AFTER : askAgainAt, this::check);
  }

  private synchronized void giveUpOn(List<Endpoint> replaced) {
    for (Wait wait : waiting) {
      if (!wait.hasEnded.getAsBoolean() && replaced.contains(wait.endpoint) && now() >= wait.begunAt + Limits.SUSPECT_AFTER) {
        wait.giveUp.accept("it is silent, and another server has replaced it as the leader");
      }
    }
  }
}
