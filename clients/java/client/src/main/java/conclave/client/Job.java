package conclave.client;

import conclave.client.core.Assignments;
import conclave.client.wire.Message;
import java.util.concurrent.CompletableFuture;

/** An item or task, from its arrival until it is reported. It is changed under the monitor. */
final class Job {
  final Session session;
  final Assignments assignments;
  final Assignments.Id id;
  /** This completes once the job is reported. */
  final CompletableFuture<Void> ended = new CompletableFuture<>();

  /** The newest OwnedItem. */
  volatile Message item;
  volatile boolean isCalledOff;
  volatile boolean ranTooLong;
  /** This is null until the work starts. */
  Grant grant;

  Grant.Value newValue;
  boolean isFinished;

  Job(Session session, Assignments assignments, Assignments.Id id, Message item) {
    this.session = session;
    this.assignments = assignments;
    this.id = id;
    this.item = item;
  }

  void callOff(String reason, String message, boolean isLost) {
    isCalledOff = true;
    if (grant == null) {
      session.changed.wake();
    } else if (isLost) {
      grant.lose(reason, message);
    } else {
      grant.stop(reason, message);
    }
  }
}
