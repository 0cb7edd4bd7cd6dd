package conclave.client;

/**
 * A worker that fails its items or tasks, or does not give items back.
 *
 * @param worker its name
 * @param session the id of its session
 * @param count the number of those items or tasks
 * @param last the last of them
 */
public record WorkerTrouble(String worker, long session, long count, String last) {}
