package conclave.client;

import java.util.function.BooleanSupplier;

/** An item that is to be prepared. Another worker may still own it, so it has no token and is no guard. */
public final class Offer {
  private final String pool;
  private final String name;
  private final Bytes value;
  private final BooleanSupplier isCancelled;

  Offer(String pool, String name, Bytes value, BooleanSupplier isCancelled) {
    this.pool = pool;
    this.name = name;
    this.value = value;
    this.isCancelled = isCancelled;
  }

  /** Returns an offer that is never cancelled, for a test of a {@link Preparer}. */
  public static Offer of(String pool, String name, Bytes value) {
    return new Offer(pool, name, value, () -> false);
  }

  /** Returns the name of the pool. */
  public String pool() {
    return pool;
  }

  /** Returns the name of the item. */
  public String name() {
    return name;
  }

  /** Returns the item's key, {@code POOL/NAME}. */
  public String key() {
    return pool + "/" + name;
  }

  /** Returns the key's value. */
  public Bytes value() {
    return value;
  }

  /** Returns whether the item will not come. It is for code that an interrupt does not end. */
  public boolean isCancelled() {
    return isCancelled.getAsBoolean();
  }
}
