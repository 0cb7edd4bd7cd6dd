package conclave.client;

import java.util.List;
import java.util.Optional;

/**
 * The result of a transaction.
 *
 * @param succeeded whether its conditions held
 * @param revision the cluster's revision after it
 * @param deleted how many keys it has deleted
 * @param read the keys of {@link Txn#get} in order, as they are after the transaction. They are read even if the conditions did not hold
 */
public record TxnResult(boolean succeeded, long revision, long deleted, List<Optional<KeyValue>> read) {
  /** Copies the list. */
  public TxnResult {
    read = List.copyOf(read);
  }
}
