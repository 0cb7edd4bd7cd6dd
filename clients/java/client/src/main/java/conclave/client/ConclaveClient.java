package conclave.client;

import conclave.client.runtime.Clock;
import conclave.client.runtime.InterruptWatch;
import conclave.client.runtime.Threads;
import conclave.client.transport.Effect;
import conclave.client.wire.Message;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;

/**
 * A client of a Conclave cluster. Make one, and share it between threads. It renews its session from its own threads, moves to another
 * server when one fails, and opens a new session after an outage.
 *
 * <pre>{@code
 * try (var client = ConclaveClient.connect(); var held = client.lock("backup", Duration.ofSeconds(30))) {
 *   store(held.token());   // this thread is interrupted before another can have the lock
 * }
 * }</pre>
 */
public final class ConclaveClient implements AutoCloseable {
  /** The process may end right after close(), so that waits this many seconds for the last lines to be logged. */
  private static final double LOG_TIMEOUT = 1;

  private final Engine engine;

  ConclaveClient(Engine engine) {
    this.engine = engine;
  }

  /** Returns a client for CONCLAVE_ENDPOINTS, or else for 127.0.0.1:2379. It connects on first use. */
  public static ConclaveClient connect() {
    return builder().build();
  }

  /** Returns a client for these servers, which are separated by commas. It connects on first use. */
  public static ConclaveClient connect(String endpoints) {
    return builder().endpoints(endpoints).build();
  }

  /** Returns a builder for a client with other options. */
  public static ClientBuilder builder() {
    return new ClientBuilder();
  }

  // ---- Locks ----

  /** Waits for an exclusive lock without a limit. See {@link #lock(String, LockOptions)}. */
  public Held lock(String name) throws InterruptedException {
    return lock(name, LockOptions.defaults());
  }

  /** Waits for an exclusive lock for this long. See {@link #lock(String, LockOptions)}. */
  public Held lock(String name, Duration wait) throws InterruptedException {
    return lock(name, LockOptions.defaults().waitAtMost(wait));
  }

  /**
   * Waits for a lock. Until it is closed, <em>this thread is interrupted</em> when the work must stop. Locks are not re-entrant.
   *
   * @throws NotAcquiredException if the wait has ended without the lock. No claim is left, also after an interrupt
   */
  public Held lock(String name, LockOptions options) throws InterruptedException {
    return new LockClaim(engine, name, options, true).acquire();
  }

  /**
   * Takes an exclusive lock if it is free, and returns nothing if it is not. See {@link #lock(String, LockOptions)}.
   *
   * @throws NotAcquiredException if the cluster could not be asked
   */
  public Optional<Held> tryLock(String name) throws InterruptedException {
    try {
      return Optional.of(lock(name, Duration.ZERO));
    } catch (NotAcquiredException error) {
      if (error.reason().equals("WOULD_BLOCK")) {
        return Optional.empty();
      }
      throw error;
    }
  }

  /** Takes a lock that belongs to no thread, so that none is interrupted: use {@link Guard#whenEnded}. Cancelling ends the wait. */
  public CompletableFuture<Held> lockAsync(String name, LockOptions options) {
    return engine.threads.inBackground(new LockClaim(engine, name, options, false));
  }

  /**
   * Does work under a lock on this thread, and returns its result.
   *
   * @throws LostException if the lock was lost meanwhile, or in place of the interrupt with which the work was told to stop. Any other
   *     exception of the work takes precedence
   */
  public <T, E extends Exception> T withLock(String name, LockOptions options, LockedCall<T, E> work) throws E, InterruptedException {
    try (Held held = lock(name, options)) {
      try {
        return work.call(held);
      } catch (Exception failure) {
        if (failure instanceof ConclaveException || !held.grant.explains(failure)) {
          throw failure;
        }
        LostException ending = held.grant.error(held.grant.ending());
        ending.initCause(failure);
        throw ending;
      }
    }
  }

  /**
   * Does work under a lock, unless that has succeeded in this period. Returns whether it was done. It has succeeded if it returns without
   * having been told to stop or interrupted. If it throws, another caller may try.
   */
  public <E extends Exception> boolean oncePer(String name, Duration period, LockOptions options, Work<? super Held, E> work)
      throws E, InterruptedException {
    if (options.atOnce != 1) {
      throw new IllegalArgumentException("oncePer needs an exclusive lock");
    }
    PeriodRecord record = new PeriodRecord(engine, name, PeriodRecord.periodMillis(period));
    return !record.isDone() && this.<Boolean, E>withLock(name, options, held -> {
      boolean isDue = !record.isDone();
      if (isDue) {
        record.checkWritable();
        held.check();
        InterruptWatch watch = InterruptWatch.begin();
        try {
          work.run(held);
        } finally {
          if (watch.end()) {
            held.grant.wasInterrupted = true;
          }
        }
        record.recordSuccess(held);
      }
      // A loss after the record was written changes nothing.
      held.release();
      return isDue;
    });
  }

  // ---- Elections and groups ----

  /**
   * Leads on this thread in each term that the client wins, and resigns when the work returns. It campaigns through any outage, until the
   * client is closed, the thread is interrupted, or the work throws anything but the end of its own term.
   */
  public <E extends Exception> void elect(String name, ElectionOptions options, Work<? super Term, E> lead) throws E, InterruptedException {
    Candidacy.elect(engine, name, options, lead);
  }

  /** Returns the current leader of an election. */
  public Optional<Leader> leader(String name) {
    engine.checkOpen();
    return LeaderWatch.leaderIn(engine.call("/v1/election/leader", Message.of("name", Checks.name(name)), Effect.READ));
  }

  /** Begins to follow the leader of an election, without campaigning. */
  public LeaderWatch observe(String name) {
    return new LeaderWatch(engine, name);
  }

  /** Joins a group, and replaces an earlier member of the same name. */
  public Membership join(String group, String member, Bytes value) {
    return Membership.join(engine, group, member, value);
  }

  /** Joins a group with text as the value. */
  public Membership join(String group, String member, String value) {
    return join(group, member, Bytes.of(value));
  }

  /** Begins to follow the members of a group. */
  public GroupWatch watchGroup(String group) {
    return new GroupWatch(engine, group);
  }

  // ---- Pools and queues ----

  /** Does the work on a thread for each assigned item. It should run until it is told to stop. The item is given back when it ends. */
  public Worker serve(String pool, PoolOptions options, Work<? super Item, Exception> work) {
    return startServing(pool, options, null, PoolRunner.withoutPreparing(work));
  }

  /**
   * Like {@link #serve(String, PoolOptions, Work)}, but an item is prepared first, if possible while its previous owner still serves it.
   * A drain then serves each item until its next owner has prepared it.
   */
  public <P> Worker serve(String pool, PoolOptions options, Preparer<P> preparer, PreparedWork<? super P> work) {
    return startServing(pool, options, Objects.requireNonNull(preparer, "preparer"), work);
  }

  private <P> Worker startServing(String pool, PoolOptions options, Preparer<P> preparer, PreparedWork<? super P> work) {
    return new PoolRunner<P>(engine, pool, options, new TrackRecord(pool, trouble -> {}), preparer, work).start();
  }

  /** Begins to follow the owners of a pool's items. Make one router for a pool, and share it. */
  public Router route(String pool) {
    return new Router(engine, pool);
  }

  /** Does the work on a thread for each task. The task is done if it returns, and is tried again later if it throws. */
  public Worker work(String queue, QueueOptions options, Work<? super Task, Exception> work) {
    return work(List.of(queue), options, work);
  }

  /** Like {@link #work(String, QueueOptions, Work)}, for several queues. */
  public Worker work(List<String> queues, QueueOptions options, Work<? super Task, Exception> work) {
    return new QueueRunner(engine, queues, options, work).start();
  }

  /** Enqueues text under a random name. */
  public Enqueued enqueue(String queue, String value) {
    return enqueue(queue, NewTask.of(value));
  }

  /** Enqueues a task. It replaces a task of the same name. */
  public Enqueued enqueue(String queue, NewTask task) {
    return batch(queue).add(task).commit().get(0);
  }

  /** Enqueues a job under a random name. See {@link #enqueue(Job, Object, EnqueueOptions)}. */
  public <A, R> JobHandle<R> enqueue(Job<A, R> job, A arguments) {
    return enqueue(job, arguments, EnqueueOptions.defaults());
  }

  /**
   * Enqueues a job, which a service runs that has registered it with {@link ConclaveService#job}.
   *
   * @throws IllegalArgumentException if the job's codec cannot write the arguments as a JSON object, or read them again
   */
  public <A, R> JobHandle<R> enqueue(Job<A, R> job, A arguments, EnqueueOptions options) {
    return enqueue(job.task(arguments, options));
  }

  /** Enqueues a call, with its options. */
  public <R> JobHandle<R> enqueue(JobCall<R> call) {
    Batch batch = new Batch(engine, call.queue(), call.options().conditions, false);
    return handleOf(call, batch.add(call.options().taskWith(call.value())).commit().get(0));
  }

  /**
   * Enqueues any number of calls, of any queues, and returns their handles in the same order. They are checked first, and then sent in
   * parts, so an error of the cluster can leave some of them enqueued.
   */
  public <R> List<JobHandle<R>> enqueueAll(List<? extends JobCall<? extends R>> calls) {
    return enqueueInParts(calls, null);
  }

  /** Like {@link #enqueueAll(List)}, but stops with a {@link LostException} once the guard is no longer held. */
  public <R> List<JobHandle<R>> enqueueAll(List<? extends JobCall<? extends R>> calls, Guard guard) {
    return enqueueInParts(calls, Objects.requireNonNull(guard));
  }

  /**
   * Enqueues children, and a parent that runs when they have all ended, and returns the parent's handle. The parent reads their results
   * with {@link Job#awaited}. If a child dies or is cancelled, the parent dies too, unless it has {@link EnqueueOptions#afterFailures}.
   *
   * <p>The parent is sent last, so an error or a crash can leave children without one. A repeat enqueues new children, even if the parent
   * is then skipped as a duplicate.
   *
   * @throws IllegalArgumentException if a child has a name, or the children have more than 16 pairs of queue and prefix
   * @throws RejectedException RESULTS_NOT_KEPT if a child's queue keeps no results, or NOT_YET if the servers must be upgraded
   */
  public <R> JobHandle<R> enqueueAll(List<? extends JobCall<?>> children, JobCall<R> then) {
    return handleOf(then, Family.enqueue(engine, children, then, null));
  }

  /** Like {@link #enqueueAll(List, JobCall)}, but stops with a {@link LostException} once the guard is no longer held. */
  public <R> JobHandle<R> enqueueAll(List<? extends JobCall<?>> children, JobCall<R> then, Guard guard) {
    return handleOf(then, Family.enqueue(engine, children, then, Objects.requireNonNull(guard)));
  }

  private <R> List<JobHandle<R>> enqueueInParts(List<? extends JobCall<? extends R>> calls, Guard guard) {
    List<JobCall<? extends R>> all = List.copyOf(calls);
    BulkEnqueue bulk = new BulkEnqueue(engine, guard, false);
    all.forEach(call -> bulk.add(call.queue(), call.options().taskWith(call.value()), call.options().conditions));
    List<Enqueued> results = bulk.commit();
    return IntStream.range(0, all.size()).mapToObj(i -> this.<R>handleOf(all.get(i), results.get(i))).toList();
  }

  private <R> JobHandle<R> handleOf(JobCall<? extends R> call, Enqueued enqueued) {
    return new JobHandle<>(engine, call.job, enqueued.name(), enqueued.isNew());
  }

  /** Returns the handle of a job's task, which another process may have enqueued. It makes no call. */
  public <R> JobHandle<R> handle(Job<?, R> job, String task) {
    return new JobHandle<>(engine, job, Checks.name(task), false);
  }

  /**
   * Waits through failovers until a task is done, and returns its result. With a limit of zero it only asks. The queue needs {@link
   * QueueSettings#keepResult(Duration)}.
   *
   * @throws TaskDeadException if the task has failed its last attempt
   * @throws NotAppliedException TASK_NOT_FINISHED after the limit, or the reason of an outage. The task goes on, so you can ask again
   * @throws RejectedException NO_TASK, RESULT_TOO_LARGE, RESULT_DROPPED or RESULTS_NOT_KEPT. Or RESULT_WAIT_DEADLOCK, if for 15 seconds
   *     all slots of the caller's own worker have waited for tasks that need one of them
   */
  public Bytes taskResult(String queue, String task, Duration limit) throws InterruptedException {
    return new ResultWait(engine, queue, task, limit, false).await();
  }

  /** Like {@link #taskResult}, without a thread that waits. */
  public CompletableFuture<Bytes> taskResultAsync(String queue, String task, Duration limit) {
    return engine.threads.inBackground(new ResultWait(engine, queue, task, limit, false));
  }

  /** Begins to enqueue several tasks at once, unique tasks, or tasks under a guard. */
  public Batch batch(String queue) {
    return new Batch(engine, queue, Batch.Conditions.NONE, false);
  }

  /** Enqueues the value exactly once in each period, however many processes call this with the same period and value. */
  public Worker every(Duration period, String queue, Bytes value) {
    return every(period, queue, value, PeriodicEnqueuer.defaultName(period, value));
  }

  /** Like {@link #every(Duration, String, Bytes)}, with a name that identifies the schedule even if the period or the value change. */
  public Worker every(Duration period, String queue, Bytes value, String name) {
    return new PeriodicEnqueuer(engine, period, queue, value, name).start();
  }

  /** Returns the operators' calls for pools. */
  public Pools pools() {
    return new Pools(engine);
  }

  /** Returns the operators' calls for queues. */
  public Queues queues() {
    return new Queues(engine);
  }

  /** Returns the calls for schedules, which the cluster fires. */
  public Schedules schedules() {
    return new Schedules(engine);
  }

  // ---- Keys ----

  /** Reads a key. */
  public Optional<KeyValue> get(String key) {
    return txn().get(key).commit().read().get(0);
  }

  /** Writes a key, and returns the revision of the write. */
  public long put(String key, String value) {
    return txn().put(key, value).commit().revision();
  }

  /**
   * Writes a key if the guard is still held, and returns the revision of the write.
   *
   * @throws LostException if it is not
   */
  public long put(String key, String value, Guard guard) {
    return txn().put(key, value).guard(guard).commit().revision();
  }

  /** Deletes a key, and returns whether it existed. */
  public boolean delete(String key) {
    return txn().delete(key).commit().deleted() > 0;
  }

  /** Reads all keys that begin with the prefix, at one revision. */
  public Keys getPrefix(String prefix) {
    return getPrefix(Bytes.of(prefix));
  }

  /** Reads all keys that begin with the prefix, at one revision. */
  public Keys getPrefix(Bytes prefix) {
    return KeyRange.below(prefix).read(engine);
  }

  /** Deletes all keys that begin with the prefix, which must not be empty. Returns how many there were. */
  public long deletePrefix(String prefix) {
    return txn().deletePrefix(prefix).commit().deleted();
  }

  /**
   * Like {@link #deletePrefix(String)}, if the guard is still held.
   *
   * @throws LostException if it is not
   * @throws RejectedException if the prefix contains the guard's own lock or term
   */
  public long deletePrefix(String prefix, Guard guard) {
    return txn().deletePrefix(prefix).guard(guard).commit().deleted();
  }

  /** Follows the changes of a key from now on. It returns once a server has begun the watch. */
  public KeyWatch watch(String key) {
    return new KeyWatch(engine, KeyRange.of(Bytes.of(key)), OptionalLong.empty());
  }

  /** Follows the changes of a key after this revision. */
  public KeyWatch watch(String key, long afterRevision) {
    return watch(Bytes.of(key), afterRevision);
  }

  /** Follows the changes of a key after this revision. */
  public KeyWatch watch(Bytes key, long afterRevision) {
    return new KeyWatch(engine, KeyRange.of(key), OptionalLong.of(afterRevision));
  }

  /** Follows the changes of all keys that begin with the prefix, from now on. It returns once a server has begun the watch. */
  public KeyWatch watchPrefix(String prefix) {
    return new KeyWatch(engine, KeyRange.below(Bytes.of(prefix)), OptionalLong.empty());
  }

  /** Follows the changes below a prefix after this revision, such as that of {@link #getPrefix}. */
  public KeyWatch watchPrefix(String prefix, long afterRevision) {
    return watchPrefix(Bytes.of(prefix), afterRevision);
  }

  /** Follows the changes below a prefix after this revision. */
  public KeyWatch watchPrefix(Bytes prefix, long afterRevision) {
    return new KeyWatch(engine, KeyRange.below(prefix), OptionalLong.of(afterRevision));
  }

  /** Begins a transaction, which also serves for binary keys and values, and for calls that do not wait. */
  public Txn txn() {
    return new Txn(engine);
  }

  // ---- Ending ----

  /** Drains all workers, including those that are started later. See {@link Worker#drain()}. */
  public void drain() {
    drain(Duration.ZERO);
  }

  /** Drains all workers for a restart. See {@link Worker#drain(Duration)}. */
  public void drain(Duration keep) {
    engine.drain(Worker.keepMillis(keep));
  }

  /**
   * Tells all work to stop, and closes the sessions once it has. It waits for that for up to the client's timeout, unless this thread is
   * itself at work under a guard. No lock is released before its holder has closed it.
   */
  @Override
  public void close() {
    engine.close();
    if (!Interrupter.isThisThreadAtWork() && !Threads.awaitUninterruptibly(engine.finished, Clock.now() + engine.settings.timeout())) {
      engine.warnOfWorkLeft();
    }
    double deadline = Clock.now() + LOG_TIMEOUT;
    Threads.uninterruptibly(() -> Threads.LOG.flush(deadline));
  }
}
