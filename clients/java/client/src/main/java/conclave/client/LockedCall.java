package conclave.client;

/**
 * Work under a lock that has a result. Its thread is interrupted when it must stop.
 *
 * @param <T> the result
 * @param <E> the checked exception that the work may throw
 */
@FunctionalInterface
public interface LockedCall<T, E extends Exception> {
  /** Does the work. */
  T call(Held held) throws E, InterruptedException;
}
