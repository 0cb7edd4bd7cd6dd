package conclave.client;

import conclave.client.runtime.Steps;
import conclave.client.runtime.Waker;
import conclave.client.transport.Cluster;
import conclave.client.transport.Effect;
import conclave.client.wire.Message;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;

/** Builds a transaction, which writes atomically if all its conditions hold. It is not thread-safe. */
public final class Txn {
  private final Engine engine;
  private final List<Message> compares = new ArrayList<>();
  private final List<Message> writes = new ArrayList<>();
  private final List<Message> reads = new ArrayList<>();
  private final List<KeyRange> deleted = new ArrayList<>();
  private Grant guard;

  Txn(Engine engine) {
    this.engine = engine;
  }

  /** Requires that the key does not exist. */
  public Txn ifAbsent(Bytes key) {
    compares.add(Message.of("key", key.toArray(), "target", "MOD", "mod_revision", 0));
    return this;
  }

  /** Requires that the key does not exist. */
  public Txn ifAbsent(String key) {
    return ifAbsent(Bytes.of(key));
  }

  /** Requires that the key has this value. */
  public Txn ifValue(Bytes key, Bytes value) {
    compares.add(Message.of("key", key.toArray(), "target", "VALUE", "value", value.toArray()));
    return this;
  }

  /** Requires that the key has this value. */
  public Txn ifValue(String key, String value) {
    return ifValue(Bytes.of(key), Bytes.of(value));
  }

  /** Requires that the key has not been written since it was read. */
  public Txn ifUnchanged(KeyValue read) {
    compares.add(Message.of("key", read.key().toArray(), "target", "MOD", "mod_revision", read.modRevision()));
    return this;
  }

  /** Writes a key. */
  public Txn put(Bytes key, Bytes value) {
    writes.add(Message.of("request_put", Message.of("key", key.toArray(), "value", value.toArray())));
    return this;
  }

  /** Writes a key. */
  public Txn put(String key, String value) {
    return put(Bytes.of(key), Bytes.of(value));
  }

  /**
   * Enqueues a call by writing its key, which works only in a queue that is {@link QueueSettings#open(boolean) open}.
   *
   * @throws IllegalArgumentException if the call has other options than a name or a prefix
   */
  public Txn put(JobCall<?> call) {
    NewTask task = call.options().task;
    EnqueueOptions none = EnqueueOptions.defaults();
    call.checkOptions(task.isNamed ? none.named(task.name) : none.prefix(task.name), "a transaction takes only a task's name or prefix");
    return put(Bytes.of(call.key().orElseGet(() -> call.queue() + "/" + task.name + Batch.randomName())), call.value());
  }

  /** Deletes a key. */
  public Txn delete(Bytes key) {
    return deleteRange(KeyRange.of(key));
  }

  /** Deletes a key. */
  public Txn delete(String key) {
    return delete(Bytes.of(key));
  }

  /**
   * Deletes all keys that begin with the prefix.
   *
   * @throws RejectedException if the prefix is empty
   */
  public Txn deletePrefix(Bytes prefix) {
    if (prefix.size() == 0) {
      throw new RejectedException("INVALID_REQUEST", "the prefix is empty, which would delete all keys");
    }
    return deleteRange(KeyRange.below(prefix));
  }

  /** Deletes all keys that begin with the prefix, which must not be empty. */
  public Txn deletePrefix(String prefix) {
    return deletePrefix(Bytes.of(prefix));
  }

  private Txn deleteRange(KeyRange range) {
    writes.add(Message.of("request_delete_range", range.toMessage()));
    deleted.add(range);
    return this;
  }

  /** Reads a key, after the writes. */
  public Txn get(Bytes key) {
    reads.add(Message.of("request_range", Message.of("key", key.toArray())));
    return this;
  }

  /** Reads a key, after the writes. */
  public Txn get(String key) {
    return get(Bytes.of(key));
  }

  /** Has the cluster check the token in the same transaction. Work that was told to stop can write until it has really lost. */
  public Txn guard(Guard held) {
    guard = held.grant;
    return this;
  }

  /**
   * Sends the transaction. A write is repeated only if it certainly had no effect.
   *
   * @throws LostException if the guard is no longer held, so that nothing was changed
   * @throws RejectedException if a deleted prefix contains the guard's own lock or term
   * @throws UnknownOutcomeException if the write may have been applied
   */
  public TxnResult commit() {
    return prepare().awaitUninterruptibly();
  }

  /** Like {@link #commit}, without waiting. */
  public CompletableFuture<TxnResult> commitAsync() {
    return engine.threads.inBackground(prepare());
  }

  /** Later changes to this builder do not reach the result. */
  private Steps<TxnResult> prepare() {
    if (guard != null && deleted.stream().anyMatch(range -> range.isPrefix() && guard.isClaimIn(range))) {
      String advice = "the prefix contains the key of its own guard, the lock or election \"" + guard.name
          + "\", which would be deleted too; give that a name outside the prefix";
      // As a step, this fails the future of commitAsync() like any other refusal.
      return waker -> {
        throw new RejectedException("INVALID_REQUEST", advice);
      };
    }
    List<Message> success = new ArrayList<>(writes);
    success.addAll(reads);
    Message request = Message.of("compare", List.copyOf(compares), "success", success, "failure", List.copyOf(reads));
    boolean completesTask = guard != null && guard.taskKey != null && deleted.stream().anyMatch(range -> range.contains(guard.taskKey));
    Effect effect = writes.isEmpty() ? Effect.READ : completesTask || deleted.size() == writes.size() ? Effect.COMPLETION : Effect.WRITE;
    return new Commit(request, effect, guard, completesTask);
  }

  private final class Commit implements Steps<TxnResult> {
    private final Message request;
    private final Effect effect;
    /** This is null without a guard. */
    private final Grant grant;
    private final boolean completesTask;
    private Steps<Message> call;

    Commit(Message request, Effect effect, Grant grant, boolean completesTask) {
      this.request =
          grant == null ? request : Message.of("compare", grant.compares(), "success", List.of(Message.of("request_txn", request)));
      this.effect = effect;
      this.grant = grant;
      this.completesTask = completesTask;
    }

    @Override
    public TxnResult step(Waker waker) {
      if (!completesTask) {
        return send(waker);
      }
      // The server takes a task away when its key is deleted, and may say so before it answers.
      grant.isCompleting = true;
      boolean mayComplete = false;
      try {
        TxnResult result = send(waker);
        mayComplete = result == null || result.succeeded();
        return result;
      } finally {
        grant.isCompleting = mayComplete;
        grant.changed();
      }
    }

    private TxnResult send(Waker waker) {
      if (call == null) {
        call = engine.calling(Cluster.TXN_PATH, request, effect);
      }
      Message response = call.step(waker);
      if (response == null) {
        return null;
      }
      if (grant != null && !response.flag("succeeded")) {
        throw grant.refusal();
      }
      return resultOf(response, grant == null ? response : response.messages("responses").get(0).message("response_txn"));
    }
  }

  private static TxnResult resultOf(Message response, Message txn) {
    List<Message> parts = txn.messages("responses");
    long deleted = parts.stream().mapToLong(part -> part.message("response_delete_range").number("deleted")).sum();
    List<Optional<KeyValue>> read = parts.stream()
        .filter(part -> part.has("response_range"))
        .map(part -> part.message("response_range").messages("kvs").stream().findFirst().map(Txn::keyValueOf))
        .toList();
    return new TxnResult(txn.flag("succeeded"), response.message("header").number("revision"), deleted, read);
  }

  static KeyValue keyValueOf(Message found) {
    return new KeyValue(Bytes.in(found, "key"), Bytes.in(found, "value"), found.number("create_revision"), found.number("mod_revision"));
  }
}
