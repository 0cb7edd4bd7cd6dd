/**
 * Locks, elections, groups, pools and queues on a Conclave cluster. Begin at {@link conclave.client.ConclaveClient}.
 *
 * <p>Calls that wait for other clients throw {@link java.lang.InterruptedException}. All others end within the client's timeout and leave
 * the interrupt status alone, so that work that was told to stop can still save its state. A bad argument is an
 * {@link java.lang.IllegalArgumentException}, and everything else is a {@link conclave.client.ConclaveException}. No argument may be null.
 */
package conclave.client;
