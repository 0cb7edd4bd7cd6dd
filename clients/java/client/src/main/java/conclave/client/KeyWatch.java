package conclave.client;

import conclave.client.runtime.Clock;
import conclave.client.transport.Cluster;
import conclave.client.transport.NoAnswer;
import conclave.client.transport.Refusals;
import conclave.client.wire.Message;
import java.time.Duration;
import java.util.Optional;
import java.util.OptionalLong;

/** Follows the changes of a key or prefix through any outage. It misses none and repeats none, or else ends with an exception. */
public final class KeyWatch implements AutoCloseable {
  private final Changes changes;

  KeyWatch(Engine engine, KeyRange range, OptionalLong afterRevision) {
    if (afterRevision.orElse(0) < 0) {
      throw new IllegalArgumentException("the revision must not be negative: " + afterRevision.getAsLong());
    }
    if (!range.isPrefix() && range.start().size() == 0) {
      throw new RejectedException("INVALID_REQUEST", "the key is empty");
    }
    changes = new Changes(engine, range, afterRevision.orElse(Changes.NOW));
    changes.start();
    changes.awaitOrClose(() -> changes.isEstablished);
  }

  /**
   * Waits for the next change. Returns nothing once the watch or the client is closed.
   *
   * @throws RejectedException with the reason COMPACTED if the cluster no longer has the changes, or PLACE_UNKNOWN if it was restored from
   *     a backup or built anew. Read the keys again, and watch from there
   */
  public Optional<Change> next() throws InterruptedException {
    return changes.next(Clock.NEVER);
  }

  /** Like {@link #next()}, but also returns nothing when the time is up. */
  public Optional<Change> next(Duration limit) throws InterruptedException {
    return changes.next(limit);
  }

  /** Ends the watch. Any thread may call it. */
  @Override
  public void close() {
    changes.stop();
  }

  private static final class Changes extends Follower<Change> {
    static final long NOW = -1;

    volatile boolean isEstablished;

    private final KeyRange range;
    private String clusterId;
    private boolean isListening;
    /** All changes up to this revision have been published, and so have the first `publishedOfNext` of the one after it. */
    private long revision;
    private long publishedOfNext;
    /** How many of those the present stream has yet to repeat. */
    private long toSkip;

    Changes(Engine engine, KeyRange range, long revision) {
      super(engine);
      this.range = range;
      this.revision = revision;
    }

    /** A server would wait for a revision that it has not reached. Only a linearizable read tells a restore from a server that lags. */
    @Override
    void begin() {
      isListening = false;
      ask(Cluster.TXN_PATH, new Message());
    }

    @Override
    boolean startOver() {
      return false;
    }

    @Override
    void onMessage(Message message) throws NoAnswer {
      if (!isListening) {
        onRead(message.message("header"));
      } else if (message.has("compact_revision")) {
        throw new RejectedException("COMPACTED", "the changes after revision " + revision + " have been compacted; read the keys again");
      } else if (message.flag("canceled")) {
        throw Refusals.ofCancelledWatch(message.text("cancel_reason"));
      } else if (message.flag("created")) {
        isEstablished = true;
        onServed();
      } else {
        message.messages("events").forEach(this::onEvent);
        // Only fragments divide a revision. A message without events reports progress.
        long reached = message.message("header").number("revision");
        if (!message.flag("fragment") && reached > revision && toSkip == 0) {
          revision = reached;
          publishedOfNext = 0;
        }
      }
    }

    private void onRead(Message header) {
      clusterId = clusterId == null ? header.text("cluster_id") : clusterId;
      revision = revision == NOW ? header.number("revision") : revision;
      if (!clusterId.equals(header.text("cluster_id")) || header.number("revision") < revision + Long.signum(publishedOfNext)) {
        throw new RejectedException(
            "PLACE_UNKNOWN", "revision " + revision + " is not of this cluster's history, as after a restore; read the keys again");
      }
      isListening = true;
      toSkip = publishedOfNext;
      // The progress keeps the watch of a quiet key from falling behind the history that the cluster keeps.
      Message create = range.toMessage().with(Message.of("start_revision", revision + 1, "fragment", true, "progress_notify", true));
      watch(create);
    }

    private void onEvent(Message event) {
      if (toSkip > 0) {
        toSkip--;
        return;
      }
      KeyValue changed = Txn.keyValueOf(event.message("kv"));
      publish(new Change(changed.key(), changed.value(), event.text("type").equals("DELETE"), changed.modRevision()),
          changed.key().size() + changed.value().size());
      publishedOfNext = changed.modRevision() == revision + 1 ? publishedOfNext + 1 : 1;
      revision = changed.modRevision() - 1;
    }
  }
}
