package conclave.client;

/**
 * Loads an item while its previous owner still serves it. Both methods run on the client's threads, and for several items at once.
 *
 * @param <P> what the work on the item gets
 */
@FunctionalInterface
public interface Preparer<P> {
  /** Its thread is interrupted if the item will not come. If it throws, the item stays with its owner, or is given back. */
  P prepare(Offer offer) throws Exception;

  /** Frees a value that no work has got. */
  default void discard(P unused) throws Exception {}
}
