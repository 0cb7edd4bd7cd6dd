package conclave.client;

/**
 * The leader of an election.
 *
 * @param token the fencing token of its term
 * @param value what it has campaigned with
 */
public record Leader(long token, Bytes value) {}
