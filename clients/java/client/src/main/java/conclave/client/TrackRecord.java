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
  private String trouble = "";
  /** The owned items that wait for their preparation. */
  private int preparing;
  private boolean hasPrepared;

  TrackRecord(String pool, Consumer<String> onTrouble) {
    this.pool = pool;
    this.onTrouble = onTrouble;
  }

  /** Returns why the worker is not ready, or an empty text. */
  synchronized String trouble() {
    // An owned item has no prepare timeout, so a release that hangs would otherwise replace every replica that keeps its items.
    if (trouble.isEmpty() && preparing > 0 && !hasPrepared) {
      return "the worker of the pool '" + pool + "' has yet to prepare its first item";
    }
    return trouble;
  }

  synchronized void addPreparing(int change) {
    preparing += change;
  }

  synchronized void onPrepared() {
    hasPrepared = true;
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
