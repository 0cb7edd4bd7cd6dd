package conclave.client;

import static conclave.client.runtime.Threads.LOG;
import static java.lang.System.Logger.Level.ERROR;

import conclave.client.runtime.Clock;
import conclave.client.runtime.Threads;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.function.Supplier;

/** One call of a Preparer. Its value goes either to the work or to discard(). */
final class Preparation<P> {
  /** The failure is null if it has returned. */
  record Result<P>(P value, Throwable failure) {}

  final CompletableFuture<Result<P>> result = new CompletableFuture<>();
  /** This completes when none of the Preparer's code runs or will run for it. */
  final CompletableFuture<Void> ended = new CompletableFuture<>();

  private final Preparer<P> preparer;
  private final String pool;
  private final String name;
  private final Executor threads;
  /** This completes with true when the work gets the value, and with false when it is cancelled. */
  private final CompletableFuture<Boolean> isUsed = new CompletableFuture<>();
  /** It is null unless prepare() runs. An interrupt is sent under this object's lock, so that none arrives late. */
  private Thread thread;

  /** The value is read on the preparing thread, and is null if it cannot be read now. */
  Preparation(Preparer<P> preparer, String pool, String name, Supplier<Bytes> value, Executor threads) {
    this.preparer = preparer;
    this.pool = pool;
    this.name = name;
    this.threads = threads;
    threads.execute(() -> run(value));
  }

  boolean isCancelled() {
    return !isUsed.getNow(true);
  }

  boolean hasFailed() {
    return result.isDone() && result.join().failure() != null;
  }

  /** It does nothing once the work has the value. It never blocks. */
  void cancel() {
    if (isUsed.complete(false)) {
      threads.execute(this::interrupt);
      result.thenAcceptAsync(this::discard, threads);
    }
  }

  /** Waits for the value and takes it, or throws what prepare() has thrown. */
  P take(Item item) throws Exception {
    Threads.await(result, Clock.NEVER);
    item.check();
    Throwable failure = result.join().failure();
    if (failure != null) {
      throw failure instanceof Exception exception ? exception : Threads.unchecked(failure);
    }
    if (!isUsed.complete(true)) {
      throw new LostException("CANCELLED", "the preparation of '" + item.key() + "' was cancelled");
    }
    ended.complete(null);
    return result.join().value();
  }

  private void run(Supplier<Bytes> read) {
    Result<P> own;
    try {
      setThread(Thread.currentThread());
      Bytes value = null;
      while (!isCancelled() && (value = read.get()) == null) {
        Threads.sleep(Retries.DELAY);
      }
      own = isCancelled() ? new Result<>(null, new InterruptedException())
          : new Result<>(preparer.prepare(new Offer(pool, name, value, this::isCancelled)), null);
    } catch (Throwable thrown) {
      own = new Result<>(null, thrown);
    }
    setThread(null);
    Thread.interrupted();
    result.complete(own);
  }

  private synchronized void setThread(Thread current) {
    thread = current;
  }

  private synchronized void interrupt() {
    if (thread != null) {
      thread.interrupt();
    }
  }

  private void discard(Result<P> unused) {
    try {
      if (unused.failure() == null) {
        preparer.discard(unused.value());
      }
    } catch (Throwable thrown) {
      LOG.log(ERROR, "Conclave: discarding what was prepared for '" + pool + "/" + name + "' has failed", thrown);
    } finally {
      ended.complete(null);
    }
  }
}
