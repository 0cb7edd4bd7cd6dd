package conclave.client;

/**
 * Work under a lock, term, item or task. Its thread is interrupted when it must stop. It must have ended when it returns.
 *
 * @param <G> what the work holds
 * @param <E> the checked exception that the work may throw
 */
@FunctionalInterface
public interface Work<G extends Guard, E extends Exception> {
  /** Does the work. */
  void run(G guard) throws E, InterruptedException;
}
