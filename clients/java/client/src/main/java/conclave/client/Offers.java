package conclave.client;

import static conclave.client.runtime.Threads.LOG;
import static java.lang.System.Logger.Level.ERROR;
import static java.lang.System.Logger.Level.WARNING;

import conclave.client.runtime.Clock;
import conclave.client.runtime.Threads;
import conclave.client.transport.Effect;
import conclave.client.wire.Message;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.function.Supplier;
import java.util.stream.Collectors;

/** Prepares what a pool's worker is offered or granted, and answers the offers. Its maps are used under the monitor. */
final class Offers<P> {
  /** A worker that ends waits this many seconds for cancelled preparations and for the discarding of their values. */
  private static final double END_TIMEOUT = 1;

  private static final String UNPREPARED = "it was not prepared within the pool's prepare timeout";

  private record Open<P>(long number, Preparation<P> preparation) {}

  private final PoolRunner<P> runner;
  private final Engine engine;
  private final Preparer<P> preparer;
  private final Executor threads;
  private final Map<String, Open<P>> open = new HashMap<>();
  /** These are of items that were granted, until their work has the value. */
  private final Map<Unit, Preparation<P>> granted = new HashMap<>();

  private final Set<Preparation<P>> unended = ConcurrentHashMap.newKeySet();

  Offers(PoolRunner<P> runner, Engine engine, Preparer<P> preparer) {
    this.runner = runner;
    this.engine = engine;
    this.preparer = preparer;
    ClassLoader loader = Thread.currentThread().getContextClassLoader();
    threads = action -> engine.threads.execute(Threads.withLoader(loader, action));
  }

  /** A granted item takes over the preparation of its offer, unless that has failed. */
  void onAssigned(Unit unit) {
    Open<P> offer = open.remove(unit.id.name());
    if (offer != null && offer.preparation().hasFailed()) {
      offer.preparation().cancel();
    } else if (offer != null) {
      granted.put(unit, offer.preparation());
    }
    unit.ended.thenRun(() -> {
      if (granted.containsKey(unit)) {
        granted.remove(unit).cancel();
      }
    });
  }

  /** This follows onAssigned() for the same message. */
  void onItems(Message items) {
    for (Message ended : items.messages("withdrawn")) {
      if (isOpen(ended)) {
        if (ended.flag("failed")) {
          failIfPreparing(ended.text("item"));
        }
        withdraw(ended.text("item"));
      }
    }
    List<Message> offered = items.messages("offered");
    if (items.flag("whole")) {
      Set<String> listed = offered.stream().map(offer -> offer.text("item")).collect(Collectors.toSet());
      open.keySet().stream().filter(item -> !listed.contains(item)).toList().forEach(this::withdraw);
    }
    for (Message offer : offered) {
      if (!isOpen(offer) && !runner.isDraining) {
        String item = offer.text("item");
        withdraw(item);
        Preparation<P> preparation = start(item, () -> runner.valueOf(runner.pool + "/" + item, offer));
        open.put(item, new Open<>(offer.number("token"), preparation));
        preparation.result.thenAcceptAsync(result -> answer(offer, preparation, result.failure()), threads);
      }
    }
  }

  void withdrawAll() {
    List.copyOf(open.keySet()).forEach(this::withdraw);
  }

  /** Nobody is served by an item that is still being prepared, so it need not wait for its recall. */
  void drain() {
    withdrawAll();
    List.copyOf(granted.keySet()).forEach(unit -> unit.callOff("CANCELLED", "the worker is ending", false));
  }

  /** Returns the value for an item's work. The caller does not hold the monitor. */
  P take(Item item) throws Exception {
    Preparation<P> preparation = engine.monitor.get(() -> {
      if (runner.isDraining) {
        item.unit.callOff("CANCELLED", "the worker is ending", false);
      }
      return granted.computeIfAbsent(item.unit, unit -> start(item.name(), item::value));
    });
    int waiting = preparation.result.isDone() ? 0 : 1;
    runner.trackRecord.addPreparing(waiting);
    try {
      P value = preparation.take(item);
      runner.trackRecord.onPrepared();
      return value;
    } finally {
      runner.trackRecord.addPreparing(-waiting);
      preparation.cancel();
      engine.monitor.run(() -> granted.remove(item.unit));
    }
  }

  /** The caller does not hold the monitor. */
  void awaitEnd() {
    double deadline = Clock.now() + END_TIMEOUT;
    unended.forEach(preparation -> Threads.awaitUninterruptibly(preparation.ended, deadline));
  }

  private Preparation<P> start(String item, Supplier<Bytes> value) {
    Preparation<P> preparation = new Preparation<>(preparer, runner.pool, item, value, threads);
    unended.add(preparation);
    preparation.ended.thenRun(() -> unended.remove(preparation));
    return preparation;
  }

  private boolean isOpen(Message offer) {
    Open<P> known = open.get(offer.text("item"));
    return known != null && known.number() == offer.number("token");
  }

  /** Without this, a release that hangs in preparing would stay ready. */
  private void failIfPreparing(String item) {
    if (open.containsKey(item) && !open.get(item).preparation().result.isDone()) {
      LOG.log(WARNING, "Conclave: preparing '" + runner.pool + "/" + item + "' has failed: " + UNPREPARED);
      runner.trackRecord.onFailed(item, UNPREPARED);
    }
  }

  private void withdraw(String item) {
    if (open.containsKey(item)) {
      open.remove(item).preparation().cancel();
    }
  }

  private void answer(Message offer, Preparation<P> preparation, Throwable failure) {
    String item = offer.text("item");
    Supplier<Boolean> isAwaited = () -> isOpen(offer) && !preparation.isCancelled();
    Message request = Message.of("pool", runner.pool, "item", item, "offer", offer.number("token"));
    if (failure != null && engine.monitor.get(isAwaited)) {
      LOG.log(ERROR, "Conclave: preparing '" + runner.pool + "/" + item + "' has failed", failure);
      request.set("error", Failures.errorOf(failure));
      runner.trackRecord.onFailed(item, request.text("error"));
    }
    Retries retries = new Retries("answer the offer of '" + runner.pool + "/" + item + "'");
    while (engine.monitor.get(isAwaited)) {
      try {
        engine.call("/v1/pool/prepared", request, Effect.IDEMPOTENT_WRITE);
        return;
      } catch (RejectedException refusal) {
        if (engine.monitor.get(isAwaited)) {
          LOG.log(ERROR, "Conclave: cannot " + retries.activity + ": " + refusal.getMessage());
        }
        return;
      } catch (ConclaveException error) {
        retries.report(error);
        Threads.pause(Retries.DELAY);
      }
    }
  }
}
