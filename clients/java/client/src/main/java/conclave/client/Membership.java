package conclave.client;

import static conclave.client.runtime.Clock.now;
import static conclave.client.runtime.Threads.LOG;
import static java.lang.System.Logger.Level.WARNING;

import conclave.client.core.Event.Ended;
import conclave.client.core.Operation;
import conclave.client.runtime.Clock;
import conclave.client.runtime.Threads;
import conclave.client.wire.Message;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.locks.ReentrantLock;

/** A place in a group until {@link #close}. If it is lost, the client joins again as soon as the name is free. */
public final class Membership implements AutoCloseable {
  private record Attempt(Session session, Operation operation, Bytes value, CompletableFuture<Ended> result) {}

  private final Engine engine;
  private final Operation.ClaimName name;
  private final Engine.Activity activity = this::withdraw;
  private final ReentrantLock updating = new ReentrantLock();
  private volatile Bytes value;
  private volatile Attempt attempt;
  private volatile boolean hasLeft;
  private Future<?> keeper;

  private Membership(Engine engine, String group, String member, Bytes value) {
    this.engine = engine;
    name = new Operation.ClaimName(Checks.name(group), Checks.name(member));
    this.value = value;
  }

  static Membership join(Engine engine, String group, String member, Bytes value) {
    Membership membership = new Membership(engine, group, member, value);
    engine.add(membership.activity);
    try {
      membership.join(now() + engine.settings.timeout(), false);
    } catch (RuntimeException error) {
      membership.close();
      throw error;
    }
    Runnable keep = membership::keep;
    engine.monitor.run(() -> membership.keeper = engine.threads.start(() -> Threads.outlastFullHeap(keep)));
    return membership;
  }

  /** Returns whether this process is known to be a member at this moment. */
  public boolean isMember() {
    Attempt current = attempt;
    return current != null && current.operation().isHeld() && current.session().mayWork();
  }

  /** Changes the member's value. While the membership is lost, the next join carries it. */
  public void update(Bytes newValue) {
    if (hasLeft) {
      throw new LostException("NOT_MEMBER", "this process is no longer a member of '" + name.name() + "'");
    }
    updating.lock();
    try {
      Bytes previous = value;
      value = Objects.requireNonNull(newValue);
      try {
        publish();
      } catch (RejectedException refusal) {
        value = previous;
        throw refusal;
      }
    } finally {
      updating.unlock();
    }
  }

  /** Changes the member's value to text. */
  public void update(String newValue) {
    update(Bytes.of(newValue));
  }

  /** Leaves the group. */
  @Override
  public void close() {
    CompletableFuture<Ended> left = engine.monitor.get(this::withdraw);
    if (left != null) {
      Threads.awaitUninterruptibly(left, now() + engine.settings.attemptTimeout());
    }
  }

  private CompletableFuture<Ended> withdraw() {
    hasLeft = true;
    if (keeper != null) {
      keeper.cancel(true);
    }
    Attempt current = attempt;
    attempt = null;
    CompletableFuture<Ended> left = current == null ? null : current.session().withdraw(current.operation());
    engine.remove(activity);
    return left;
  }

  private Message body(Bytes with) {
    return Message.of("group", name.name(), "member", name.member(), "value", with.toArray());
  }

  private void publish() {
    Attempt current = attempt;
    if (current != null && current.operation().isHeld()) {
      try {
        current.session().perform("update", body(value));
      } catch (ConclaveException error) {
        if (!error.reason().equals("NOT_MEMBER") && !current.session().core.hasEnded()) {
          throw error;
        }
      }
    }
  }

  /** Leaving ends the wait, because it cancels the claim. */
  private void join(double deadline, boolean ifFree) {
    while (true) {
      Attempt current = engine.monitor.get(() -> begin(deadline, ifFree));
      Ended ended = current.result().join();
      engine.checkOpen();
      if (ended.isDone()) {
        catchUp(current.value());
        return;
      }
      ConclaveException error = engine.monitor.get(() -> current.session().errorOf(ended));
      if (error instanceof RejectedException || !current.session().core.hasEnded() || now() >= deadline) {
        throw error;
      }
    }
  }

  private Attempt begin(double deadline, boolean ifFree) {
    Session session = engine.session(0);
    if (hasLeft) {
      throw new RejectedException("CANCELLED", "the membership was closed");
    }
    Bytes sent = value;
    attempt = session.wholly(() -> {
      Operation operation = session.operations.claim("join", body(sent).set("if_free", ifFree), name, deadline);
      return new Attempt(session, operation, sent, session.start(operation));
    });
    return attempt;
  }

  private void catchUp(Bytes sent) {
    if (sent.equals(value)) {
      // The thread that joins again need not queue behind the callers of update().
      return;
    }
    updating.lock();
    try {
      if (!sent.equals(value)) {
        publish();
      }
    } finally {
      updating.unlock();
    }
  }

  private void keep() {
    Retries retries = new Retries("join '" + name.name() + "' as '" + name.member() + "'");
    try {
      for (Attempt current; (current = attempt) != null; ) {
        Operation operation = current.operation();
        Session session = current.session();
        // A full heap may have ended the wait for this attempt.
        Threads.await(current.result(), Clock.NEVER);
        if (session.holds(operation)) {
          retries.onSuccess();
          session.changed.await(() -> !session.holds(operation), Clock.NEVER);
          if (!hasLeft) {
            LOG.log(WARNING, "Conclave: the group '" + name.name() + "' has lost its member '" + name.member()
                + "', which joins again once the name is free");
          }
        }
        try {
          // A successor may have taken the name in the meantime, and must not be evicted.
          join(Clock.NEVER, true);
        } catch (ConclaveException error) {
          if (!hasLeft) {
            retries.report(error);
            Threads.sleep(Retries.DELAY);
          }
        }
      }
    } catch (InterruptedException left) {
      Thread.currentThread().interrupt();
    }
  }
}
