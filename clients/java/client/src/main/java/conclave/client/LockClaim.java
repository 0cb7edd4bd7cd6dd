package conclave.client;

import static conclave.client.runtime.Clock.now;

import conclave.client.core.Turns.Turn;
import conclave.client.runtime.Clock;
import conclave.client.runtime.Threads;
import java.util.concurrent.CompletableFuture;

/** A claim on a lock, which first waits for its turn among this client's callers. */
final class LockClaim extends Claim {
  private final LockOptions options;
  private final double deadline;
  private final CompletableFuture<Void> mayClaim = new CompletableFuture<>();
  private Turn turn;

  LockClaim(Engine engine, String name, LockOptions options) {
    super(engine, "acquire", name, options.request(name), options.ridesOut);
    this.options = options;
    deadline = now() + (options.isTry() ? engine.settings.timeout() : options.wait);
  }

  @Override
  public void stop() {
    super.stop();
    mayClaim.complete(null);
  }

  @Override
  void onReleased() {
    super.onReleased();
    endTurn();
  }

  /** If the lock belongs to this thread, that is interrupted when the work must stop. */
  Held acquire(boolean belongsToThread) throws InterruptedException {
    Held held = null;
    try {
      if (Thread.interrupted()) {
        throw new InterruptedException();
      }
      Grant grant = awaitGrant(deadline, awaitTurn());
      grant.listeners.add(() -> {
        // Work that hangs must not hold up this client's other callers after its lock was taken away.
        if (isGone()) {
          engine.threads.execute(this::endTurn);
        }
      });
      Grant.Cause loss = grant.loss();
      if (loss != null) {
        throw new NotAppliedException(loss.reason(), "it was lost before the work could begin");
      }
      grant.caller = belongsToThread ? Thread.currentThread() : null;
      held = new Held(this, grant, belongsToThread ? Interrupter.ofThisThread(grant, engine.threads) : null, engine.threads);
      return held;
    } catch (ConclaveException error) {
      String detail = "cannot acquire '" + name + "': " + error.detail();
      boolean isFinal = error instanceof RejectedException && !error.reason().equals("WOULD_BLOCK");
      throw isFinal ? new RejectedException(error.reason(), detail) : new NotAcquiredException(error.reason(), detail);
    } finally {
      if (held == null) {
        release();
      }
    }
  }

  /** Returns the number of the session to claim with. */
  private int awaitTurn() throws InterruptedException {
    Turn own = new Turn(name, options.atOnce, session -> {
      engine.keepSession(session);
      mayClaim.complete(null);
    });
    engine.monitor.run(() -> {
      if (deadline == Clock.NEVER && engine.isHeldByThisThread(name)) {
        throw new RejectedException("ALREADY_HELD", "this thread already holds it and would wait for ever: locks are not re-entrant");
      }
      engine.add(this);
      turn = own;
      engine.turns.enter(own);
      if (!own.hasStarted() && options.isTry()) {
        throw new RejectedException("WOULD_BLOCK", "this client already holds or waits for the lock");
      }
    });
    boolean isInTime = Threads.await(mayClaim, deadline);
    engine.checkOpen();
    if (!isInTime) {
      throw new NotAppliedException("TIMED_OUT", "the wait has timed out, behind another caller of this client");
    }
    return own.session();
  }

  private void endTurn() {
    engine.monitor.run(() -> {
      if (turn != null) {
        Turn ended = turn;
        turn = null;
        engine.turns.leave(ended);
        if (ended.hasStarted()) {
          engine.letGoOfSession(ended.session());
        }
      }
    });
  }
}
