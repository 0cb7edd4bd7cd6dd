package conclave.client;

/**
 * A key as it was read.
 *
 * @param key the key
 * @param value its value
 * @param createRevision the revision that created it
 * @param modRevision the revision of its latest write
 */
public record KeyValue(Bytes key, Bytes value, long createRevision, long modRevision) {}
