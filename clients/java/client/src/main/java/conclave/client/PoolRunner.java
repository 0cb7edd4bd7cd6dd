package conclave.client;

import static conclave.client.runtime.Threads.LOG;
import static java.lang.System.Logger.Level.WARNING;

import conclave.client.core.Event.Ended;
import conclave.client.core.Operation;
import conclave.client.core.Operations;
import conclave.client.runtime.Clock;
import conclave.client.runtime.Threads;
import conclave.client.runtime.Timer;
import conclave.client.wire.Message;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;

/** Serves a pool. */
final class PoolRunner<P> extends WorkRunner<Item> {
  final String pool;
  final TrackRecord trackRecord;

  private final Message serve;
  /** This is null unless the worker prepares. */
  private final Offers<P> offers;

  private final PreparedWork<? super P> work;
  private boolean hasServed;
  private Operation claim;
  private volatile long keepMillis;

  PoolRunner(Engine engine, String pool, PoolOptions options, TrackRecord trackRecord, Preparer<P> preparer, PreparedWork<? super P> work) {
    super(engine, "serve '" + pool + "'", options.common);
    this.pool = Checks.name(pool);
    this.trackRecord = trackRecord;
    this.work = Objects.requireNonNull(work, "work");
    offers = preparer == null ? null : new Offers<>(this, engine, preparer);
    serve = Message.of(
        "pool", pool, "worker", name, "address", options.address.toArray(),
        "capacity", options.common.capacity(), "weight", options.weight);
    if (offers != null) {
      serve.set("prepares", true);
    }
  }

  static PreparedWork<Object> withoutPreparing(Work<? super Item, Exception> work) {
    Objects.requireNonNull(work, "work");
    return (item, nothing) -> work.run(item);
  }

  @Override
  void register(Session session) {
    try {
      serveWith(session);
    } finally {
      if (offers != null) {
        engine.monitor.run(offers::withdrawAll);
      }
    }
  }

  private void serveWith(Session session) {
    CompletableFuture<Ended> result = engine.monitor.get(() -> {
      // After the first time, a successor may have taken the name, and must not be evicted.
      Message body = serve.with(Message.of("if_free", hasServed));
      claim = session.operations.claim("serve", body, new Operation.ClaimName(pool + ".workers", name), Clock.NEVER);
      return startAndWake(session, claim);
    });
    if (!awaitUnlessDraining(session, result::isDone)) {
      return;
    }
    Ended ended = result.join();
    if (ended.reason().equals("NO_POOL")) {
      throw new RejectedException(
          "NO_POOL", "the pool '" + pool + "' does not exist or is being deleted; pools().create() or `conclave pool create` makes one");
    }
    if (!ended.isDone()) {
      throw engine.monitor.get(() -> session.errorOf(ended));
    }
    hasServed = true;
    engine.onRegistered.accept("pool", pool);
    retries.onSuccess();
    if (awaitUnlessDraining(session, () -> !session.holds(claim))) {
      LOG.log(WARNING, "Conclave: the pool '" + pool + "' has lost its worker '" + name + "', which serves again once the name is free");
    }
  }

  @Override
  public void drain(long keep) {
    // No successor would ever come under a name that was made up.
    if (!isDraining && !options.name().isEmpty()) {
      keepMillis = keep;
    }
    super.drain(keep);
    if (offers != null) {
      offers.drain();
    }
  }

  @Override
  void onAssigned(Unit unit) {
    if (offers != null) {
      offers.onAssigned(unit);
    }
  }

  @Override
  void afterItems(Message items) {
    if (offers != null) {
      offers.onItems(items);
    }
  }

  @Override
  void afterSession() {
    if (offers != null) {
      offers.awaitEnd();
    }
  }

  @Override
  void runWork(Item guard) throws Exception {
    Interrupter.<Item, Exception>run(item -> {
      P prepared = offers == null ? null : offers.take(item);
      Timer.Alarm lasted = engine.threads.at(Clock.now() + TrackRecord.LASTING, trackRecord::onLasted);
      try {
        work.run(item, prepared);
      } finally {
        lasted.cancel();
      }
    }, guard);
  }

  @Override
  void unregister(Session session) {
    if (keepMillis > 0) {
      // The items are given back only after this, because the cluster would otherwise assign them to this worker again.
      CompletableFuture<Ended> left = engine.monitor.get(() -> session.withdraw(claim));
      if (left != null) {
        Threads.awaitUninterruptibly(left, Clock.now() + engine.settings.timeout());
      }
      engine.monitor.run(() -> units.values().forEach(unit -> unit.callOff("WANTED", "the worker is restarting", false)));
      return;
    }
    try {
      // The cluster then recalls each item for its next owner.
      session.perform("serve", serve.with(Message.of("capacity", 0, "update", true)));
    } catch (ConclaveException error) {
      engine.monitor.run(this::stop);
    }
  }

  @Override
  Bytes taskKeyOf(Unit unit) {
    return null;
  }

  @Override
  Item guardOf(Unit unit, Grant grant, Bytes value) {
    return new Item(grant, unit, value, engine.threads);
  }

  @Override
  Report reportOf(Unit unit, Throwable failure) {
    if (failure == null && !unit.isCalledOff) {
      LOG.log(WARNING, "Conclave: the work on '" + unit.id.key() + "' returned while it still owned the item, so the item is given back");
      trackRecord.onFailed(unit.id.name(), "the work returned while it still owned the item");
    }
    Report report = giveBack(unit);
    if (failure != null && !unit.isCalledOff) {
      report.body().set("error", Failures.errorOf(failure));
      trackRecord.onFailed(unit.id.name(), report.body().text("error"));
    }
    return report;
  }

  @Override
  Report giveBack(Unit unit) {
    Report report = super.giveBack(unit);
    report.body().set("keep_ms", keepMillis);
    return report;
  }

  @Override
  void onValue(Unit unit, Message item) {
    if (item.number("revision") > unit.item.number("revision")) {
      unit.item = item;
      Runnable passOn = () -> passOnValue(unit, item);
      engine.threads.execute(() -> Threads.outlastFullHeap(passOn));
    }
  }

  private void passOnValue(Unit unit, Message item) {
    while (item.equals(unit.item) && !unit.ended.isDone() && !unit.isCalledOff) {
      Bytes value = valueOf(unit.id.key(), item);
      if (value != null) {
        engine.monitor.run(() -> {
          if (item.equals(unit.item)) {
            unit.newValue = new Grant.Value(value, item.number("revision"));
            if (unit.grant != null) {
              unit.grant.newValue = unit.newValue;
              unit.grant.changed();
            }
          }
        });
        return;
      }
      Threads.pause(Operations.RETRY_DELAY);
    }
  }
}
