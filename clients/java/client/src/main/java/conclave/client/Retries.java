package conclave.client;

import static conclave.client.runtime.Threads.LOG;
import static java.lang.System.Logger.Level.WARNING;

import java.util.Set;

/** Decides for a long-running activity whether it goes on after an error, and reports each new cause once. */
final class Retries {
  /** An activity waits this many seconds before it tries again. */
  static final double DELAY = 0.5;
  /** An operator clears the CORRUPT alarm, an upgrade finishes, and a name that was taken becomes free. */
  private static final Set<String> PASSING_REJECTIONS = Set.of("CORRUPT", "NOT_YET", "NOT_MEMBER");

  final String activity;
  private volatile String lastReason = "";

  Retries(String activity) {
    this.activity = activity;
  }

  void onSuccess() {
    lastReason = "";
  }

  void report(ConclaveException error) {
    if (!error.reason().equals(lastReason)) {
      lastReason = error.reason();
      LOG.log(WARNING, "Conclave: cannot " + activity + ": " + error.getMessage() + "; trying again");
    }
  }

  void reportOrThrow(ConclaveException error) {
    if (error instanceof RejectedException && !PASSING_REJECTIONS.contains(error.reason())) {
      throw error;
    }
    report(error);
  }
}
