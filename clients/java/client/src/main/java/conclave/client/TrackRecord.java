package conclave.client;

import java.util.HashSet;
import java.util.Set;
import java.util.function.Consumer;

/** Says whether a pool's worker fails everything, so that a service can stop its own deploy. Any thread may call it. */
final class TrackRecord {
  /** An item has lasted once its work has run for this many seconds. */
  static final double LASTING = 10;

  /** The servers probe a worker only after as many failures, so with fewer it might never recover. */
  private static final int FAILED_ITEMS_MAX = 3;

  private final String pool;
  private final Consumer<String> onTrouble;
  private final Set<String> failed = new HashSet<>();
  private boolean hasLasted;
  private volatile String trouble = "";

  TrackRecord(String pool, Consumer<String> onTrouble) {
    this.pool = pool;
    this.onTrouble = onTrouble;
  }

  /** Returns why the worker is not ready, or an empty text. */
  String trouble() {
    return trouble;
  }

  synchronized void onFailed(String item, String error) {
    if (hasLasted) {
      return;
    }
    boolean isNews = failed.size() < FAILED_ITEMS_MAX && failed.add(item);
    if (failed.size() == FAILED_ITEMS_MAX) {
      trouble = "the worker of the pool '" + pool + "' has failed " + FAILED_ITEMS_MAX
          + " or more items and kept none; the last error, of '" + item + "', is: " + error;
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
