package conclave.client;

import static conclave.client.Administration.duration;
import static conclave.client.Administration.optional;
import static conclave.client.Administration.troubles;
import static java.util.stream.Collectors.toUnmodifiableMap;

import conclave.client.wire.Limits;
import conclave.client.wire.Message;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.IntStream;

/** The operators' calls for pools. */
public final class Pools {
  private static final int SHARDS_PER_TRANSACTION = 100;

  /** The settings of a pool that are to be set. It is immutable, so each method returns a changed copy. */
  public static final class Settings {
    final Message fields;

    private Settings(Message fields) {
      this.fields = fields;
    }

    /** Returns settings that set nothing. */
    public static Settings none() {
      return new Settings(new Message());
    }

    /** Leaves the items of an expired worker without an owner for up to a minute. */
    public Settings delay(Duration delay) {
      return new Settings(fields.with(Message.of("delay_ms", Checks.millis("delay", delay, Limits.POOL_DELAY_MAX))));
    }

    /** Keeps the items of a worker that is gone for up to ten minutes, in case it comes back. */
    public Settings rejoin(Duration time) {
      return new Settings(fields.with(Message.of("rejoin_ms", Checks.millis("rejoin", time, Limits.POOL_REJOIN_MAX))));
    }

    /** Gives a worker up to ten minutes to prepare an item. Zero stands for the default of 30 seconds. */
    public Settings prepareTimeout(Duration time) {
      return new Settings(fields.with(Message.of("prepare_ms", Checks.millis("prepareTimeout", time, Limits.POOL_PREPARE_MAX))));
    }

    /** Has a pool without workers wait for more, for up to a minute, after the first has come. */
    public Settings startWait(Duration time) {
      return new Settings(fields.with(Message.of("start_wait_ms", Checks.millis("startWait", time, Limits.POOL_START_WAIT_MAX))));
    }
  }

  /**
   * A pool.
   *
   * @param name its name
   * @param delay see {@link Settings#delay}
   * @param rejoin see {@link Settings#rejoin}
   * @param isBeingDeleted whether it waits for its items before it is deleted
   * @param items the number of items
   * @param askedBack the number of items that are being recalled
   * @param unserved the number of items without an owner, by their reason, such as NO_WORKERS
   * @param workers its workers
   */
  public record Description(String name, Duration delay, Duration rejoin, boolean isBeingDeleted, long items, long askedBack,
      Map<String, Long> unserved, List<WorkerDescription> workers) {}

  // Description gets no further components, which would break the programs that match it with a record pattern.
  /**
   * A pool with its loads, its pace and its workers in trouble.
   *
   * @param description all else about it
   * @param setAside the workers that have failed three items in a row, and get only probes
   * @param late the workers that were asked for items over a minute ago
   * @param movesPerMinute see {@link Pools#setPace}
   * @param weightedItems the number of items whose weight is not 1
   * @param loads by worker, the sum of the weights of its items
   */
  public record Details(Description description, List<WorkerTrouble> setAside, List<WorkerTrouble> late, long movesPerMinute,
      long weightedItems, Map<String, Long> loads) {}

  /**
   * How a pool hands its items over.
   *
   * @param prepareTimeout see {@link Settings#prepareTimeout}
   * @param startWait see {@link Settings#startWait}
   * @param offered the number of items that their next owners are preparing
   * @param away the workers whose connections have closed
   * @param probation by worker, how much longer it is the last choice, because it came soon after others crashed
   */
  public record Handovers(Duration prepareTimeout, Duration startWait, long offered, List<String> away, Map<String, Duration> probation) {}

  /**
   * An item with its offer and its last failure.
   *
   * @param description all else about it
   * @param offeredTo the worker that is preparing it
   * @param error with which a worker last gave it back or failed to prepare it, within an hour
   * @param errorAge how long ago that was
   */
  public record ItemDetails(ItemDescription description, Optional<String> offeredTo, Optional<String> error, Duration errorAge) {}

  /**
   * A worker of a pool.
   *
   * @param name its name
   * @param session the id of its session
   * @param items the number of its items
   * @param askedBack how many of them are being recalled
   * @param capacity the most items that it takes
   * @param weight its share
   * @param isDrained whether an operator has drained it
   * @param hasLeft whether it has stopped serving, but still has items
   */
  public record WorkerDescription(
      String name, long session, long items, long askedBack, long capacity, long weight, boolean isDrained, boolean hasLeft) {}

  /**
   * An item of a pool.
   *
   * @param name its name
   * @param worker its owner
   * @param token its owner's token, or zero
   * @param nextWorker present during a recall, and "-" if no worker is to get the item
   * @param reason why it has no owner
   * @param freeIn how much longer it is held back, delayed or kept
   */
  public record ItemDescription(
      String name, Optional<String> worker, long token, Optional<String> nextWorker, Optional<String> reason, Duration freeIn) {}

  private final Administration calls;

  Pools(Engine engine) {
    calls = new Administration(engine);
  }

  /** Declares a pool, and returns whether it is new. Its items are the keys {@code POOL/NAME}. */
  public boolean create(String pool) {
    return create(pool, 0, Settings.none());
  }

  /**
   * Declares a pool, and returns whether it is new. 16 shards are the items 00 to 15, or 0 to 15 in a pool that began with up to ten.
   * Those that are missing are created. It is rejected with POOL_DIFFERS if a setting that is not zero here differs.
   */
  public boolean create(String pool, int shards, Settings settings) {
    int digits = Integer.toString(Checks.count("shards", shards, 0, Limits.SHARDS_MAX) - 1).length();
    Message created = calls.callIdempotent("pool/create", Message.of("name", Checks.name(pool), "settings", settings.fields));
    for (int first = 0; first < shards; first += SHARDS_PER_TRANSACTION) {
      try {
        if (first == 0) {
          digits = createFirstShard(pool, digits);
        }
        int least = digits;
        createMissing(IntStream.range(first, Math.min(first + SHARDS_PER_TRANSACTION, shards)).mapToObj(Integer::toString)
            .map(shard -> pool + "/" + "0".repeat(Math.max(0, least - shard.length())) + shard).toList());
      } catch (NotAppliedException error) {
        throw new UnknownOutcomeException(
            error.reason(), "the pool exists, but shards are missing until it is created again: " + error.detail());
      }
    }
    return !created.flag("existed");
  }

  /** Shards 0 and 00 would be two items with two owners, so the first shard fixes the least length of all names. Returns that. */
  private int createFirstShard(String pool, int digits) {
    List<String> keys = IntStream.rangeClosed(1, Integer.toString(Limits.SHARDS_MAX - 1).length())
        .mapToObj(length -> pool + "/" + "0".repeat(length)).toList();
    String own = keys.get(digits - 1);
    while (true) {
      Txn read = new Txn(calls.engine());
      keys.forEach(read::get);
      List<Optional<KeyValue>> found = read.commit().read();
      if (found.get(digits - 1).isPresent()) {
        return digits;
      }
      Txn write = new Txn(calls.engine());
      for (int i = 0; i < keys.size(); i++) {
        if (found.get(i).isPresent()) {
          return i + 1;
        }
        write.ifAbsent(keys.get(i));
      }
      write.put(own, "").commit();
    }
  }

  private void createMissing(List<String> keys) {
    // Another client may be creating the same shards.
    while (true) {
      Txn read = new Txn(calls.engine());
      keys.forEach(read::get);
      List<Optional<KeyValue>> found = read.commit().read();
      Txn write = new Txn(calls.engine());
      IntStream.range(0, keys.size()).filter(i -> found.get(i).isEmpty()).mapToObj(keys::get)
          .forEach(key -> write.ifAbsent(key).put(key, ""));
      if (write.commit().succeeded()) {
        return;
      }
    }
  }

  /** Changes the settings that are given. */
  public void update(String pool, Settings settings) {
    calls.callIdempotent("pool/update", settings.fields.with(Message.of("name", Checks.name(pool))));
  }

  /**
   * Gives the items these weights, from 1 to 1,000,000, all or none. Other items keep theirs. It is rejected with NO_ITEM or
   * TOO_MANY_WEIGHTS.
   */
  public void setItemWeights(String pool, Map<String, Integer> weights) {
    List<Message> listed = weights.entrySet().stream()
        .map(each -> Message.of("item", Checks.name(each.getKey()),
            "weight", Checks.count("the weight of " + each.getKey(), each.getValue(), 1, Limits.ITEM_WEIGHT_MAX)))
        .toList();
    calls.callIdempotent("pool/tune", Message.of("pool", Checks.name(pool), "weights", listed));
  }

  /** Returns the weights that are not 1. */
  public Map<String, Integer> itemWeights(String pool) {
    return calls.list("pool/items", Message.of("pool", Checks.name(pool), "weighted", true), "items", "item", Integer.MAX_VALUE).stream()
        .collect(toUnmodifiableMap(item -> item.text("item"), item -> Math.toIntExact(item.number("weight"))));
  }

  /** Limits the items that are moved in a minute to even out the loads. Zero removes the limit. */
  public void setPace(String pool, int movesPerMinute) {
    Checks.count("movesPerMinute", movesPerMinute, 0, Limits.MOVES_PER_MINUTE_MAX);
    calls.callIdempotent("pool/tune", Message.of("pool", Checks.name(pool), "moves_per_minute", movesPerMinute));
  }

  /** Describes a pool and its workers. */
  public Description describe(String pool) {
    return poolOf(calls.call("pool/describe", Message.of("name", Checks.name(pool))));
  }

  /** Describes a pool with its loads, its pace and its workers in trouble. */
  public Details details(String pool) {
    Message answer = calls.call("pool/describe", Message.of("name", Checks.name(pool)));
    // A worker that was replaced is listed under its successor's name while it has items.
    Map<String, Long> loads =
        answer.messages("workers").stream().collect(toUnmodifiableMap(each -> each.text("name"), each -> each.number("load"), Long::sum));
    return new Details(poolOf(answer), troubles(answer, "set_aside"), troubles(answer, "late"), answer.number("moves_per_minute"),
        answer.number("weighted_items"), loads);
  }

  /** Describes how a pool hands its items over. */
  public Handovers handovers(String pool) {
    Message answer = calls.call("pool/describe", Message.of("name", Checks.name(pool)));
    Message settings = answer.message("settings");
    List<Message> workers = answer.messages("workers");
    return new Handovers(duration(settings, "prepare_ms"), duration(settings, "start_wait_ms"), answer.number("offered"),
        workers.stream().filter(each -> each.flag("is_away")).map(each -> each.text("name")).toList(),
        workers.stream().filter(each -> each.number("probation_ms") > 0 && !each.flag("has_left"))
            .collect(toUnmodifiableMap(each -> each.text("name"), each -> duration(each, "probation_ms"), (first, second) -> first)));
  }

  /** Describes all pools, without their workers. */
  public List<Description> list() {
    return calls.list("pool/list", new Message(), "pools", "name", Integer.MAX_VALUE).stream().map(Pools::poolOf).toList();
  }

  /** Lists the items by name. */
  public List<ItemDescription> items(String pool) {
    return items(pool, false).stream().map(ItemDetails::description).toList();
  }

  /** Lists the items by name, with their offers and last failures. */
  public List<ItemDetails> itemDetails(String pool) {
    return items(pool, false);
  }

  private List<ItemDetails> items(String pool, boolean onlyUnsettled) {
    return calls.list("pool/items", Message.of("pool", Checks.name(pool), "unsettled", onlyUnsettled), "items", "item", Integer.MAX_VALUE)
        .stream()
        .map(item -> new ItemDetails(new ItemDescription(
            item.text("item"), optional(item, "worker"), item.number("token"), optional(item, "next"), optional(item, "why"),
            duration(item, "for_ms")), optional(item, "offered_to"), optional(item, "error"), duration(item, "error_age_ms")))
        .toList();
  }

  /** Lists the items that have no owner, or are being offered or recalled. */
  public List<ItemDescription> unsettledItems(String pool) {
    return items(pool, true).stream().map(ItemDetails::description).toList();
  }

  /** Has an item handed over to a worker, even if it is held back. */
  public void move(String pool, String item, String toWorker) {
    calls.callOnce("pool/move", Message.of("pool", Checks.name(pool), "item", Checks.name(item), "to", Checks.name(toWorker)));
  }

  /** Releases an item that is held back, and returns whether it was. */
  public boolean retry(String pool, String item) {
    return calls.callOnce("pool/retry", Message.of("pool", Checks.name(pool), "item", Administration.nameOfOne(item))).number("items") > 0;
  }

  /** Releases all items that are held back, and returns their number. */
  public long retryAll(String pool) {
    return calls.callOnce("pool/retry", Message.of("pool", Checks.name(pool))).number("items");
  }

  /** Recalls a worker's items and assigns it no more. Returns the number of items that it still has. */
  public long drainWorker(String pool, String worker) {
    return calls.callIdempotent("pool/drain", Message.of("pool", Checks.name(pool), "worker", Checks.name(worker))).number("items");
  }

  /** Lets a drained worker have items again. */
  public void undrainWorker(String pool, String worker) {
    calls.callIdempotent("pool/drain", Message.of("pool", Checks.name(pool), "worker", Checks.name(worker), "undo", true));
  }

  /** Recalls all items, and then deletes the pool. The items' keys stay. */
  public void delete(String pool) {
    calls.callIdempotent("pool/delete", Message.of("name", Checks.name(pool)));
  }

  private static Description poolOf(Message pool) {
    Message settings = pool.message("settings");
    Map<String, Long> unserved =
        pool.messages("unserved").stream().collect(toUnmodifiableMap(each -> each.text("why"), each -> each.number("items")));
    return new Description(pool.text("name"), duration(settings, "delay_ms"), duration(settings, "rejoin_ms"), settings.flag("ends"),
        pool.number("items"), pool.number("asked_back"), unserved, pool.messages("workers").stream().map(Pools::workerOf).toList());
  }

  private static WorkerDescription workerOf(Message worker) {
    return new WorkerDescription(worker.text("name"), worker.number("session"), worker.number("items"), worker.number("asked_back"),
        worker.number("capacity"), worker.number("weight"), worker.flag("is_drained"), worker.flag("has_left"));
  }
}
