package conclave.client;

import conclave.client.runtime.Clock;
import java.util.List;
import java.util.Map;

/** The worker for a service's jobs, or for one that has its own limit. Their queues take turns, and its session also declares them. */
final class JobRunner extends QueueRunner {
  record Entry(Job<?, ?> job, Work<Task, Exception> work) {}

  private final Map<String, Entry> jobs;
  private volatile boolean isDeclared;

  JobRunner(Engine engine, Map<String, Entry> jobs, QueueOptions options, Work<Task, Exception> work) {
    super(engine, List.copyOf(jobs.keySet()), true, options, work);
    this.jobs = jobs;
  }

  /** No task is taken until this has returned, so that none runs under the settings of the previous release. */
  void declareQueues(Declarer declarer) throws InterruptedException {
    for (Entry entry : jobs.values()) {
      declarer.declareQueue(entry.job().queue(), entry.job().settings());
    }
    isDeclared = true;
    sessionForDeclarations().changed.wake();
  }

  Session sessionForDeclarations() {
    Session session = currentSession();
    if (session == null) {
      throw new RejectedException("CLIENT_CLOSED", "the worker is ending");
    }
    return session;
  }

  @Override
  void register(Session session) {
    if (!isDeclared) {
      // A declaration replaces a session that has ended, and a drain wakes only the newest. So this waits a moment at a time.
      session.changed.awaitUninterruptibly(() -> isDraining || isDeclared, Clock.now() + Retries.DELAY);
      return;
    }
    super.register(session);
  }

  @Override
  double runMaxOf(Unit unit) {
    double own = jobs.get(unit.id.source()).job().runMax;
    return own == Clock.NEVER ? super.runMaxOf(unit) : own;
  }
}
