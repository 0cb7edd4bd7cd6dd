package conclave.client;

import static conclave.client.runtime.Threads.LOG;
import static java.lang.System.Logger.Level.WARNING;

import conclave.client.transport.Cluster;
import conclave.client.wire.Reasons;

/** Decides for a long-running activity whether it goes on after an error, and reports each new cause once. */
final class Retries {
  /** An activity waits this many seconds before it tries again. */
  static final double DELAY = 0.5;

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

  void reportOrThrow(ConclaveException error, Cluster cluster) {
    if (error instanceof RejectedException && !Reasons.PASSING.contains(error.reason()) && !cluster.waitsOut(error)) {
      throw error;
    }
    report(error);
  }
}
