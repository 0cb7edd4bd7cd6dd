package conclave.client;

/**
 * Like {@link Work}, for an item that a {@link Preparer} has loaded.
 *
 * @param <P> what that has returned
 */
@FunctionalInterface
public interface PreparedWork<P> {
  /** Does the work, and must free the value. The previous owner may have written since that was made. */
  void run(Item item, P prepared) throws Exception;
}
