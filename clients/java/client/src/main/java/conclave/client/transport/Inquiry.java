package conclave.client.transport;

import static conclave.client.runtime.Clock.NEVER;
import static conclave.client.runtime.Clock.now;

import conclave.client.runtime.Threads;
import conclave.client.wire.Limits;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * Finds a server that has a leader while another one keeps the client waiting.
 *
 * <p>A server that is frozen or cut off closes no connection, and waiting for two of them in turn would use up a TTL. So the others are
 * asked meanwhile, one at a time and in random order, and no question waits for an earlier one. docs/internals/libraries.md has the rule.
 */
final class Inquiry {
  private static final double LONG_AGO = Double.NEGATIVE_INFINITY;

  /** The state of one endpoint. Its times say when the client sent a question, and not when the answer came. */
  private static final class Report {
    boolean isBeingAsked;
    double askedAt = LONG_AGO;
    double silentSince = NEVER;
    /** This is set only if the last answer said so, and the endpoint has not failed since. */
    double hadLeaderAt = LONG_AGO;

    String replacedLeader = "";
  }

  private final Settings settings;
  private final ClusterChoice choice;
  private final Threads threads;
  private final Supplier<List<Endpoint>> learned;
  /** This runs after each answer, without the lock. */
  private final Runnable onProgress;

  private final Map<Endpoint, Report> reports = new HashMap<>();
  /** Those that have not had their turn in this round, the next one last. */
  private final List<Endpoint> unasked = new ArrayList<>();

  private double askedAt = LONG_AGO;
  private volatile double patience = Limits.SUSPECT_AFTER;

  Inquiry(Settings settings, ClusterChoice choice, Threads threads, Supplier<List<Endpoint>> learned, Runnable onProgress) {
    this.settings = settings;
    this.choice = choice;
    this.threads = threads;
    this.learned = learned;
    this.onProgress = onProgress;
  }

  /** An answer that is as slow as the last one is no reason to ask anybody. */
  void onRoundTrip(double seconds) {
    patience = Math.min(Math.max(2 * seconds, Limits.SUSPECT_AFTER), Limits.SUSPECT_AFTER_MAX);
  }

  /** Returns whether another server has reported that this one was replaced. It asks one if it is time for that. */
  synchronized boolean isReplacedLeader(Endpoint endpoint, double since) {
    if (settings.endpoints().size() == 1 || now() < since + patience) {
      return false;
    }
    askAnother(endpoint, since);
    String voter = choice.voterAt(endpoint);
    return !voter.isEmpty() && reports.values().stream().anyMatch(report -> report.hadLeaderAt > since && report.replacedLeader.equals(voter));
  }

  /**
   * Returns the endpoint that has had a leader last, or null. The failed one is not offered again before it has answered anew.
   * An answer from before the last success is of no use, and would shun a server that has restarted since.
   */
  synchronized Endpoint successorOf(Endpoint failed, double workedAt) {
    forgetOldReports();
    reportOf(failed).hadLeaderAt = LONG_AGO;
    return bestOtherThan(failed, workedAt);
  }

  /** Asks all other given endpoints at once. The answers leave no report, because nothing has gone wrong. */
  void findServerForBusySession(Endpoint current, Consumer<Endpoint> onFound) {
    try {
      settings.endpoints().stream().distinct().filter(each -> !each.equals(current)).forEach(other -> threads.start(() -> {
        ClusterChoice.Answer answer = choice.identify(other, settings.attemptTimeout());
        if (answer.takesBusySessions() && isLed(answer)) {
          onFound.accept(other);
        }
      }));
    } catch (OutOfMemoryError noMemoryOrThread) {
      // A move only saves time, and must not cost the session.
    }
  }

  /** Returns whether the server has a leader, and is of a cluster that this client may use. */
  private boolean isLed(ClusterChoice.Answer answer) {
    return answer.name() != null && answer.hasLeader() && choice.allows(answer.name());
  }

  private Report reportOf(Endpoint endpoint) {
    return reports.computeIfAbsent(endpoint, absent -> new Report());
  }

  private Endpoint bestOtherThan(Endpoint endpoint, double since) {
    Endpoint best = null;
    double latest = since;
    for (Endpoint other : candidates(endpoint)) {
      double hadLeaderAt = reportOf(other).hadLeaderAt;
      boolean counts = !other.isLearned() || hadLeaderAt >= otherGivenSilentSince(endpoint) + Limits.GIVEN_HEAD_START;
      if (counts && !other.equals(endpoint) && hadLeaderAt > latest) {
        best = other;
        latest = hadLeaderAt;
      }
    }
    return best;
  }

  private List<Endpoint> candidates(Endpoint suspect) {
    List<Endpoint> all = new ArrayList<>(settings.endpoints());
    if (otherGivenSilentSince(suspect) < NEVER) {
      all.addAll(learned.get());
    }
    return all;
  }

  /** Learned addresses are a last resort. A given endpoint that only lacks a leader may be a load balancer during an election. */
  private double otherGivenSilentSince(Endpoint suspect) {
    double latest = LONG_AGO;
    for (Endpoint given : settings.endpoints()) {
      latest = given.equals(suspect) ? latest : Math.max(latest, reportOf(given).silentSince);
    }
    return latest;
  }

  private void forgetOldReports() {
    double oldest = now() - Limits.INQUIRY_MEMORY;
    reports.values().removeIf(report -> !report.isBeingAsked && report.askedAt < oldest);
  }

  private void askAnother(Endpoint suspect, double since) {
    // The questions become rarer, so that they add little to a cluster that is merely overloaded.
    if (now() < askedAt + Math.max(Limits.INQUIRY_INTERVAL_MIN, (askedAt - since) / 4)) {
      return;
    }
    askedAt = now();
    forgetOldReports();
    List<Endpoint> free = candidates(suspect);
    free.removeIf(each -> each.equals(suspect) || reportOf(each).isBeingAsked);
    unasked.retainAll(free);
    if (unasked.isEmpty()) {
      Collections.shuffle(free);
      unasked.addAll(free);
    }
    if (!unasked.isEmpty()) {
      ask(unasked.remove(unasked.size() - 1));
    }
  }

  private void ask(Endpoint endpoint) {
    Report report = reportOf(endpoint);
    // If no thread can be started, the report stays as it is.
    threads.start(() -> {
      ClusterChoice.Answer answer = null;
      try {
        answer = choice.identify(endpoint, settings.attemptTimeout());
      } finally {
        note(report, answer);
      }
      onProgress.run();
    });
    report.isBeingAsked = true;
    report.askedAt = now();
    report.silentSince = Math.min(report.silentSince, report.askedAt);
  }

  /** The answer is null after an error in this process. */
  private synchronized void note(Report report, ClusterChoice.Answer answer) {
    report.isBeingAsked = false;
    report.hadLeaderAt = LONG_AGO;
    if (answer == null || answer.status() == 0) {
      return;
    }
    report.silentSince = NEVER;
    if (isLed(answer)) {
      report.hadLeaderAt = report.askedAt;
      report.replacedLeader = answer.replacedLeader();
      choice.remember(answer);
    }
  }
}
