package conclave.client;

import static conclave.client.runtime.Clock.now;

import conclave.client.runtime.Clock;
import conclave.client.runtime.Monitor;
import conclave.client.runtime.Steps;
import conclave.client.runtime.Waker;
import conclave.client.transport.Failover;
import conclave.client.transport.ClusterPin;
import conclave.client.transport.NoAnswer;
import conclave.client.transport.Post;
import conclave.client.transport.Refusals;
import conclave.client.transport.Source;
import conclave.client.wire.Message;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.BooleanSupplier;

/**
 * Follows a stream through any outage, without a thread of its own, and hands what it says to a reader. While the reader is far behind,
 * its source is not read.
 */
abstract class Follower<T> implements Engine.Activity, Steps<Boolean> {
  private static final int UNREAD_BYTES_MAX = 4 << 20;
  /** About this much memory holds a piece of news, apart from its keys and values. */
  private static final int OVERHEAD_BYTES = 200;
  /** A busy stream leaves time for the client's other calls. */
  private static final int MESSAGES_PER_STEP_MAX = 64;

  private record Unread<T>(T news, int bytes) {}

  private final Engine engine;
  private final Failover failover;
  private final Monitor.Signal changed;
  // Only the steps use these.
  private Failover.Target target;
  private ClusterPin pin = new ClusterPin();
  private Source attempt;
  private boolean isListening;
  private boolean wasCutShort;
  private double retryAt = Double.NEGATIVE_INFINITY;

  private final Queue<Unread<T>> unread = new ConcurrentLinkedQueue<>();
  private final AtomicLong unreadBytes = new AtomicLong();
  private volatile Waker waker;
  private volatile RuntimeException failure;
  private volatile boolean isClosed;

  Follower(Engine engine) {
    this(engine, engine.monitor.newSignal());
  }

  /** The signal wakes after each message, and at the end. */
  Follower(Engine engine, Monitor.Signal changed) {
    this.engine = engine;
    failover = engine.cluster.newFailover();
    this.changed = changed;
  }

  /** Resumes on the next server, with ask(), listen() or watch(). */
  abstract void begin();

  /** Handles an answer or a message of the stream. If an Error cuts this short, begin() follows. */
  abstract void onMessage(Message message) throws NoAnswer;

  /** Forgets its place, because the cluster has another history now. Returns false if it must end instead. */
  abstract boolean startOver();

  final void start() {
    engine.add(this);
    engine.threads.inBackground(this);
  }

  final void ask(String path, Message request) {
    post(new Post(Post.Kind.CALL, path, request, engine.settings.timeout() / 3));
  }

  final void listen(String path, Message... requests) {
    post(Post.watch(path, List.of(requests), engine.settings.timeout()));
  }

  private void post(Post post) {
    isListening = post.kind() == Post.Kind.WATCH;
    attempt = engine.cluster.post(target.endpoint(), post.within(pin), waker);
  }

  final void watch(Message create) {
    isListening = true;
    attempt = engine.cluster.watch(target.endpoint(), pin, create, waker);
  }

  /** The server has shown that it can serve this watch. */
  final void onServed() {
    failover.onSuccess();
  }

  /** Either this adds the news, or it throws. The reader hears of it after onMessage(). */
  final void publish(T news, int bytes) {
    engine.monitor.run(() -> {
      unread.add(new Unread<>(news, bytes + OVERHEAD_BYTES));
      unreadBytes.addAndGet(bytes + OVERHEAD_BYTES);
    });
  }

  /** Drops what the reader has not taken. The caller holds the monitor. */
  final void forgetUnread() {
    unread.clear();
    unreadBytes.set(0);
  }

  /** Closes the watch and throws, unless the condition comes to hold within the client's timeout. */
  final void awaitOrClose(BooleanSupplier condition) {
    changed.awaitUninterruptibly(() -> isClosed || failure != null || condition.getAsBoolean(), now() + engine.settings.timeout());
    if (!condition.getAsBoolean()) {
      stop();
      engine.checkOpen();
      throw failure != null ? failure : trouble();
    }
  }

  /** Says why no server has answered. */
  final NotAppliedException trouble() {
    return new NotAppliedException(failover.reason(), failover.trouble());
  }

  /** Throws once it has failed or is closed. */
  final void checkRunning() {
    if (failure != null) {
      throw failure;
    }
    if (isClosed) {
      throw new RejectedException("CLIENT_CLOSED", "the watch or its client is closed");
    }
  }

  final Optional<T> next(Duration limit) throws InterruptedException {
    return next(now() + Clock.seconds(limit));
  }

  /** Messages that arrived before a failure are still returned. */
  final Optional<T> next(double deadline) throws InterruptedException {
    return changed.awaitAndGet(() -> isClosed || failure != null || !unread.isEmpty(), deadline, () -> {
      if (isClosed || (unread.isEmpty() && failure == null)) {
        return Optional.empty();
      }
      if (unread.isEmpty()) {
        throw failure;
      }
      Optional<T> news = Optional.of(unread.element().news());
      boolean wasFull = isFull();
      unreadBytes.addAndGet(-unread.remove().bytes());
      if (wasFull && !isFull()) {
        waker.run();
      }
      onTaken(news.get());
      return news;
    });
  }

  /** This is called under the monitor. */
  void onTaken(T news) {}

  @Override
  public final void stop() {
    engine.monitor.run(() -> {
      isClosed = true;
      if (waker != null) {
        waker.run();
      }
      changed.wake();
      engine.remove(this);
    });
  }

  @Override
  public final Boolean step(Waker given) {
    waker = given;
    try {
      if (wasCutShort) {
        leave(0);
        wasCutShort = false;
      }
      for (int turns = 0; !isClosed; turns++) {
        if (turns == MESSAGES_PER_STEP_MAX) {
          given.run();
          return null;
        }
        if (isFull() || (attempt == null && !given.hasCome(retryAt)) || !advance()) {
          return null;
        }
      }
    } catch (Error error) {
      wasCutShort = true;
      throw error;
    } catch (RuntimeException error) {
      failure = error;
    } finally {
      changed.wake();
    }
    leave(0);
    return true;
  }

  @Override
  public final boolean outlastsErrors() {
    return true;
  }

  private boolean isFull() {
    return unreadBytes.get() > UNREAD_BYTES_MAX;
  }

  /** Returns false if it has to wait. */
  private boolean advance() {
    try {
      if (attempt == null) {
        target = failover.target();
        begin();
      }
      Message message = attempt.poll();
      if (message != null && isListening && message.fields().isEmpty()) {
        onServed(); // This is a heartbeat.
      } else if (message != null) {
        onMessage(message);
      }
      return message != null;
    } catch (NoAnswer | RejectedException error) {
      if (error instanceof RejectedException refusal && !Refusals.isServerTrouble(refusal) && !engine.cluster.waitsOut(refusal)) {
        if (!refusal.reason().equals("PLACE_UNKNOWN") || !startOver()) {
          throw refusal;
        }
        pin = new ClusterPin();
      }
      if (error instanceof NoAnswer end && end.isBehind()) {
        leave(0);
      } else if (error instanceof NoAnswer silence && silence.wasQuiet()) {
        // The connection is dead, or a proxy holds the heartbeats back. Resuming elsewhere is cheap, and right in both cases.
        failover.onSuccess();
        failover.advance();
        leave(0);
      } else {
        leave(failover.onFailure(target, error));
      }
      return true;
    }
  }

  private void leave(double delay) {
    if (attempt != null) {
      attempt.cancel();
      attempt = null;
    }
    retryAt = now() + delay;
  }
}
