package conclave.client;

/**
 * What has become of a task that was to be enqueued.
 *
 * @param name the task's name
 * @param result whether it was stored or skipped
 */
public record Enqueued(String name, Result result) {
  /** Whether a task was stored, or why it was skipped. */
  public enum Result {
    /** It was stored. */
    ENQUEUED,
    /** The queue has a task of that name. */
    ALREADY_THERE,
    /** A task of that name was done, and its name is still taken. */
    RECENTLY_DONE
  }

  /** Returns false if the task was skipped. */
  public boolean isNew() {
    return result == Result.ENQUEUED;
  }
}
