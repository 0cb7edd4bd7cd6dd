package conclave.client.core;

import conclave.client.wire.Message;
import java.util.ArrayList;
import java.util.List;

/** One numbered request of a session, and the claim that it makes, if any. Only {@link Operations} changes it. */
public final class Operation {
  /** How far an operation has come. */
  public enum Stage {
    /** Another claim of this session has the name. */
    BLOCKED,
    READY,
    SENT,
    /** The claim waits at the server. */
    QUEUED,
    HELD,
    WITHDRAWING,
    FINISHED
  }

  /** The name of a lock or election with an empty member, or a group with the name of a member. */
  public record ClaimName(String name, String member) {}

  /** The name of its field in SessionRequest. */
  final String kind;
  final Message body;
  volatile Stage stage = Stage.READY;
  long sequence;
  double retryAt = Double.NEGATIVE_INFINITY;
  int attemptsInDoubt;
  int refusalsInDoubt;
  /** Set while it waits for its retry without a number. */
  Operations.Deadline rest;
  String lastRefusal = "";
  String lastRefusalReason = "";
  boolean isReported;
  /** For a release or cancel, this is the claim that it withdraws. */
  Operation target;
  /** What it adds to a merged operation, or zero if it goes alone. */
  int mergedBytes;
  String series;
  /** This is null except for a merged operation. */
  List<Operation> parts;
  /** The merged operation that it is a part of, or null. */
  Operation whole;

  // The remaining fields belong to operations that make a claim.
  ClaimName name;
  long token;
  long revision;
  boolean wasQueued;
  Runnable onAccepted;
  final List<Message> earlyNotifications = new ArrayList<>();
  Operations.Deadline deadline;
  double waitUntil;
  Outcome cancelledAs;
  String cancelReason = "";

  Operation(String kind, Message body) {
    this.kind = kind;
    this.body = body;
  }

  public Stage stage() {
    return stage;
  }

  public boolean isHeld() {
    return stage == Stage.HELD;
  }

  public long token() {
    return token;
  }

  /** Has the action run when the cluster has granted or queued this claim. */
  public void whenAccepted(Runnable action) {
    onAccepted = action;
  }

  public boolean wasQueued() {
    return wasQueued;
  }

  /** Why a server refused the last attempt, or an empty string. */
  public String lastRefusal() {
    return lastRefusal;
  }

  public String lastRefusalReason() {
    return lastRefusalReason;
  }
}
