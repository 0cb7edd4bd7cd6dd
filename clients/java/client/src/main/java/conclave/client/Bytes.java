package conclave.client;

import static java.nio.charset.StandardCharsets.UTF_8;

import conclave.client.wire.Message;
import java.util.Arrays;

/** An immutable key or value. Text is stored as UTF-8. */
public final class Bytes {
  /** No bytes. */
  public static final Bytes EMPTY = new Bytes(new byte[0]);

  private final byte[] bytes;

  private Bytes(byte[] bytes) {
    this.bytes = bytes;
  }

  /** Encodes text as UTF-8. */
  public static Bytes of(String text) {
    return new Bytes(text.getBytes(UTF_8));
  }

  /** Copies the array. */
  public static Bytes of(byte[] bytes) {
    return new Bytes(bytes.clone());
  }

  static Bytes in(Message message, String field) {
    return new Bytes(message.bytes(field));
  }

  /** Decodes the bytes as UTF-8. */
  public String text() {
    return new String(bytes, UTF_8);
  }

  /** Returns a copy of the bytes. */
  public byte[] toArray() {
    return bytes.clone();
  }

  /** Returns the number of bytes. */
  public int size() {
    return bytes.length;
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof Bytes that && Arrays.equals(bytes, that.bytes);
  }

  @Override
  public int hashCode() {
    return Arrays.hashCode(bytes);
  }

  @Override
  public String toString() {
    return text();
  }
}
