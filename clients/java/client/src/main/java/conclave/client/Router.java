package conclave.client;

import conclave.client.runtime.Clock;
import conclave.client.runtime.Monitor;
import conclave.client.wire.Limits;
import conclave.client.wire.Message;
import java.time.Duration;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;

/**
 * Knows the owners of a pool's items, and keeps them current through any outage. A lookup makes no call, and any thread may make one.
 *
 * <p>The first lookup also waits for the lists, and throws {@link NotAppliedException} if they do not come within the client's timeout.
 * Every lookup throws {@link RejectedException} if the cluster has refused the lists, or if the router or its client is closed.
 */
public final class Router implements AutoCloseable {
  private static final int DEFAULT_WAIT_SECONDS = 5;

  /**
   * The owner of an item.
   *
   * @param worker its name
   * @param address see {@link PoolOptions#address(String)}
   * @param token its fencing token for the item
   */
  public record Owner(String worker, Bytes address, long token) {}

  private record Member(Bytes value, long session, long since) {}

  private final Engine engine;
  private final Monitor.Signal changed;
  private final Members owned;
  private final Members workers;

  Router(Engine engine, String pool) {
    this.engine = engine;
    changed = engine.monitor.newSignal();
    owned = new Members(engine, "/.conclave/owned/" + Checks.name(pool), changed);
    workers = new Members(engine, pool + ".workers", changed);
    owned.start();
    workers.start();
  }

  /** Returns the item's owner, and waits for up to five seconds while it has none. */
  public Optional<Owner> owner(String item) throws InterruptedException {
    return owner(item, Duration.ofSeconds(DEFAULT_WAIT_SECONDS), 0);
  }

  /** Waits for an owner whose token is above {@code after}. Pass the token of one that has refused a request, or else zero. */
  public Optional<Owner> owner(String item, Duration limit, long after) throws InterruptedException {
    Checks.name(item);
    return await(() -> owned.byName.get(item), limit, after);
  }

  /** Like {@link #owner(String)}, for a shard whose name may have leading zeros. */
  public Optional<Owner> ownerOfShard(int shard) throws InterruptedException {
    return ownerOfShard(shard, Duration.ofSeconds(DEFAULT_WAIT_SECONDS), 0);
  }

  /** Like {@link #owner(String, Duration, long)}, for a shard whose name may have leading zeros. */
  public Optional<Owner> ownerOfShard(int shard, Duration limit, long after) throws InterruptedException {
    Checks.count("shard", shard, 0, Limits.SHARDS_MAX - 1);
    return await(() -> findShard(shard), limit, after);
  }

  /** Ends the watches. Closing the client does that too. */
  @Override
  public void close() {
    owned.stop();
    workers.stop();
  }

  /** The width of the names depends on how many shards the pool had at first. */
  private Member findShard(int shard) {
    int widthMax = Integer.toString(Limits.SHARDS_MAX - 1).length();
    Member found = null;
    for (String name = Integer.toString(shard); found == null && name.length() <= widthMax; name = "0" + name) {
      found = owned.byName.get(name);
    }
    return found;
  }

  private Optional<Owner> await(Supplier<Member> item, Duration limit, long after) throws InterruptedException {
    double deadline = Clock.now() + Clock.seconds(limit);
    // The monitor is taken only to wait, because requests on many threads come through here.
    if (!isLoaded() && !changed.await(this::isLoaded, Clock.now() + engine.settings.timeout())) {
      throw (owned.byName == null ? owned : workers).trouble();
    }
    Optional<Owner> owner = ownerOf(item.get(), after);
    return owner.isPresent() ? owner
        : changed.awaitAndGet(() -> isLoaded() && ownerOf(item.get(), after).isPresent(), deadline, () -> ownerOf(item.get(), after));
  }

  /** Throws if the lists are no longer kept current. */
  private boolean isLoaded() {
    owned.checkRunning();
    workers.checkRunning();
    return owned.byName != null && workers.byName != null;
  }

  private Optional<Owner> ownerOf(Member item, long after) {
    if (item == null || item.since() <= after) {
      return Optional.empty();
    }
    String name = item.value().text().split(" ", 2)[0];
    // The worker may not have arrived in its own list yet. Or another process has taken over its name, but not this item.
    return Optional.ofNullable(workers.byName.get(name)).filter(worker -> worker.session() == item.session())
        .map(worker -> new Owner(name, worker.value(), item.since()));
  }

  private static final class Members extends GroupFollower<Void> {
    /** This is null until the first list has come. */
    volatile Map<String, Member> byName;

    Members(Engine engine, String group, Monitor.Signal changed) {
      super(engine, group, changed);
    }

    @Override
    void onChange(boolean isWhole, long viewNumber) {
      Map<String, Member> next = isWhole || byName == null ? new ConcurrentHashMap<>() : byName;
      applyTo(next, Members::memberOf);
      byName = next;
    }

    private static Member memberOf(Message member) {
      return new Member(Bytes.in(member, "value"), member.number("session"), member.number("since"));
    }
  }
}
