package conclave.client;

import java.util.HashSet;
import java.util.Set;
import java.util.function.Consumer;

/** Says whether a pool's worker fails everything, so that a service can stop its own deploy. Any thread may call it. */
final class TrackRecord {
  /** An item has lasted once its work has run for this many seconds. */
  static final double LASTING = 10;

  private static final int FAILED_ITEMS_MAX = 3;

  private final String pool;
  private final int limit;
  private final Consumer<String> onTrouble;
  private final Set<String> failed = new HashSet<>();
  private boolean hasLasted;
  private volatile String trouble = "";

  /** The shards are zero unless they are declared. */
  TrackRecord(String pool, int shards, Consumer<String> onTrouble) {
    this.pool = pool;
    this.onTrouble = onTrouble;
    limit = shards == 0 ? FAILED_ITEMS_MAX : Math.min(shards, FAILED_ITEMS_MAX);
  }

  /** Returns why the worker is not ready, or an empty text. */
  String trouble() {
    return trouble;
  }

  synchronized void onFailed(String item, String error) {
    if (hasLasted) {
      return;
    }
    boolean isNews = failed.size() < limit && failed.add(item);
    if (failed.size() == limit) {
      trouble = "the worker of the pool '" + pool + "' has failed " + limit + " or more items and kept none; the last error, of '" + item
          + "', is: " + error;
      if (isNews) {
        onTrouble.accept(trouble);
      }
    }
  }

  /** This is final, because a broken database would otherwise take every copy out of its load balancer. */
  synchronized void onLasted() {
    hasLasted = true;
    trouble = "";
  }
}
