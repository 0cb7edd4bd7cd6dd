package conclave.client.core;

import conclave.client.wire.Message;

/** What the owner of a session hears from it. */
public sealed interface Event {
  /** Each operation ends once. */
  record Ended(Operation operation, Outcome outcome, String reason, String message, Message answer) implements Event {
    public Ended(Operation operation, Outcome outcome, String reason, String message) {
      this(operation, outcome, reason, message, new Message());
    }

    public boolean isDone() {
      return outcome == Outcome.DONE;
    }
  }

  /** A claim that was held is gone. */
  record ClaimLost(Operation operation, String reason, String note) implements Event {}

  /** Somebody asks the holder to release its claim. */
  record ReleaseWanted(Operation operation, String note) implements Event {}

  /** The session would be faster at the leader, and may look for it. */
  record Busy() implements Event {}

  /** The session's items or tasks have changed. */
  record ItemsUpdated(Message items, long revision) implements Event {}
}
