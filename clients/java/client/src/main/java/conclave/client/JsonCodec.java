package conclave.client;

/**
 * Converts the arguments and results of jobs to and from JSON. The artifact {@code conclave-jackson} has one. Any thread may use it.
 *
 * <p>The message of an exception ends up in lists and logs, so it should name the field and not quote its value.
 */
public interface JsonCodec {
  /** Writes a value, which may be null. */
  Bytes encode(Object value) throws Exception;

  /** Reads a value. It must ignore unknown fields and leave missing ones at their defaults, so that two releases can overlap. */
  <T> T decode(Bytes json, Class<T> type) throws Exception;

  /** Throws if a value differs from what {@link #decode} has made of its JSON. The sender calls this. By default it accepts all. */
  default void checkArrival(Object sent, Object arrived) throws Exception {}
}
