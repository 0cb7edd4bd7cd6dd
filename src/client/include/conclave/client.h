// Client is the entry point of the Conclave library.
//
//   auto client = Client::open({.endpoints = "a:2379,b:2379,c:2379"});
//   auto session = client->open_session({.description = "backup on host a"});
//   auto hold = session->lock("backup");
//   if (hold) { ... hold->token() ... }
//
// Each client has a thread that talks to one server at a time, renews all sessions, and fails over when the server is
// silent. After a failover, pending operations are resent and never applied twice. Callbacks run on another, the
// callback thread, one at a time and in order. A callback that blocks or throws costs no lock, but delays the others.
#pragma once

#include <map>
#include "conclave/describe.h"
#include "conclave/kv.h"
#include "conclave/periodic.h"
#include "conclave/pool.h"
#include "conclave/queue.h"
#include "conclave/schedule.h"
#include "conclave/session.h"

namespace conclave::client {

class WorkingSession;

// Every field of an options struct has a default, so designated initializers may omit fields without a compiler
// warning.
struct ClientOptions {
  // A list of HOST:PORT or HOST, separated by commas or white space. Each may have the prefix https:// or http://.
  std::string endpoints = "127.0.0.1:2379";
  // The paths of PEM files, which are read again when they have changed. Any of them, and any https://, enables TLS for
  // all endpoints.
  std::string ca{};           // if empty, the system's CAs are trusted
  std::string certificate{};  // the client certificate and its chain
  std::string key{};          // if empty, the key is in the certificate's file
  // The timeout for opening and closing sessions, key-value calls and administrative calls.
  std::chrono::milliseconds request_timeout{5000};
  // For access control; give both or neither. The client logs in when it needs to, and works while access control is
  // off.
  std::string user{};
  std::string password{};
  // Only servers of this cluster are used. It is the id that `conclave status` shows, and defaults to
  // CONCLAVE_CLUSTER_ID. Without it, the client uses the one live cluster among its endpoints.
  std::string cluster_id{};
  // Whether the client learns the members' addresses, and uses them when all endpoints fail. It defaults to
  // CONCLAVE_LEARN_ADDRESSES, or else to true.
  std::optional<bool> learn_addresses{};
  // Tries the password without its final line end first. A variable has one if it was filled from a file.
  bool trim_password = false;
  // Has the password if `password` is empty. Each login reads it again, and a client that has logged in before and is
  // then refused waits for it to change.
  std::string password_file{};
  // Supplies headers for each enqueue, on the calling thread. A task's own headers take precedence. The supplied ones
  // are dropped if they are invalid or do not fit.
  std::function<Headers()> task_headers{};

  // Returns what the command line would take from CONCLAVE_ENDPOINTS, _CACERT, _CERT, _KEY, _USER, _PASSWORD and
  // _PASSWORD_FILE.
  [[nodiscard]] static ClientOptions from_environment();
};

struct ElectOptions {
  SessionOptions session{};
  int32_t priority = 0;
  // Stops the loop. A current term is resigned once its body returns.
  std::stop_token stop{};
  // Called for each failure after which the loop will retry.
  std::function<void(const Error& error)> on_error{};
  bool stop_in_jeopardy = true;  // as in LockOptions
};

// Client is thread-safe and move-only. Sessions and locks may outlive it, but they are no longer held then.
class [[nodiscard]] Client {
 public:
  // Fails with kRejected if the endpoints or files are invalid. It does not contact a server.
  [[nodiscard]] static std::expected<Client, Error> open(const ClientOptions& options);
  Client(Client&& other) noexcept;
  Client& operator=(Client&& other) noexcept = delete;
  Client(const Client&) = delete;
  Client& operator=(const Client&) = delete;
  // Waits for running and pending callbacks, but not for any server.
  ~Client();

  // Blocks until the session is open. Fails with kNotApplied if no server opens it in time, or with kRejected (CORRUPT)
  // while the cluster has that alarm.
  [[nodiscard]] std::expected<Session, Error> open_session(SessionOptions options = {});
  [[nodiscard]] Kv kv();

  // Campaigns for `name` in a loop, and runs `body` on the calling thread for each term. A lost session is replaced.
  // `body` must return soon after the term's stop token fires. The loop succeeds when `body` returns Next::kEnd, and
  // fails with kCancelled when it is stopped or with kRejected on a permanent error. It keeps retrying during a CORRUPT
  // alarm.
  [[nodiscard]] std::expected<void, Error> elect(const std::string& name, const std::string& value,
                                                 const ElectOptions& options,
                                                 const std::function<Next(Term& term)>& body);
  // Asks the cluster for the current leader of an election.
  [[nodiscard]] std::expected<Leader, Error> leader(const std::string& name);
  // Asks the cluster whether `token` currently owns the lock. This is for resources that cannot remember the highest
  // token they have seen. The result may be outdated as soon as it is returned.
  [[nodiscard]] std::expected<bool, Error> owns(const std::string& name, int64_t token);

  // ---- Once per period ----
  // Runs `body` on the calling thread under the lock `name`, unless a run has succeeded in the period in which this
  // call began. `body` returns whether it has succeeded. The success is recorded at the key NAME.once/last; if that
  // fails, or the process dies first, the run may be repeated. Fails with kRejected (FUTURE_RECORD), or with the errors
  // of Session::lock() and Kv::commit().
  [[nodiscard]] std::expected<OncePerResult, Error> once_per(const std::string& name, std::chrono::milliseconds period,
                                                             const OncePerOptions& options,
                                                             const std::function<bool(Hold& hold)>& body);
  // Enqueues `value` exactly once in each period, beginning with the current one, however many processes call this.
  // Periods in which none of them reached the cluster are skipped. It returns only with kCancelled when it is stopped,
  // or with a permanent error.
  [[nodiscard]] std::expected<void, Error> every(std::chrono::milliseconds period, const std::string& queue,
                                                 const std::string& value, const EveryOptions& options = {});

  // ---- Groups ----
  // Asks the cluster for the current members.
  [[nodiscard]] std::expected<GroupView, Error> view_group(const std::string& group);
  // Calls `told` on the callback thread, first with the full member list and then with each change to it.
  [[nodiscard]] GroupWatch watch_group(std::string group, std::function<void(const GroupChange& change)> told,
                                       WatchGroupOptions options = {});
  // Waits until the group has at least `members` members. If `members` is zero, waits until the group is empty.
  [[nodiscard]] std::expected<GroupView, Error> wait_members(const std::string& group, size_t members,
                                                             const WaitOptions& options = {});

  // ---- Pools ----
  // Registers a worker and blocks until the cluster confirms. Fails with kRejected (NO_POOL, INVALID_REQUEST).
  [[nodiscard]] std::expected<Worker, Error> serve(const std::string& pool, WorkerOptions options);
  [[nodiscard]] Router route(const std::string& pool);
  // Returns false if the pool already exists with the same settings; missing shards are still created. Fails with
  // kRejected (POOL_DIFFERS) if its settings differ.
  [[nodiscard]] std::expected<bool, Error> create_pool(const std::string& pool, const PoolOptions& options = {});
  // Returns the pool's name and all its settings after the change.
  [[nodiscard]] std::expected<PoolDescription, Error> update_pool(const std::string& pool, const PoolChanges& changes);
  // Gives the items these weights, from 1 to 1,000,000, all or none. Other items keep theirs. A worker's load is the
  // sum of the weights of its items. Fails with kRejected (NO_ITEM, TOO_MANY_WEIGHTS).
  [[nodiscard]] std::expected<void, Error> set_item_weights(const std::string& pool,
                                                            const std::map<std::string, uint32_t>& weights);
  // Returns the weights that are not 1.
  [[nodiscard]] std::expected<std::map<std::string, uint32_t>, Error> item_weights(const std::string& pool);
  // Limits the items that are moved in a minute to even out the loads. Zero removes the limit.
  [[nodiscard]] std::expected<void, Error> set_pool_pace(const std::string& pool, uint32_t moves_per_minute);
  // Asks the workers to give back all items, and then deletes the pool. The items' keys are not deleted.
  [[nodiscard]] std::expected<void, Error> delete_pool(const std::string& pool);
  [[nodiscard]] std::expected<PoolDescription, Error> describe_pool(const std::string& pool);
  [[nodiscard]] std::expected<std::vector<PoolDescription>, Error> list_pools();  // omits the workers
  // If `unsettled` is true, lists only items that have no owner or are being recalled from one.
  [[nodiscard]] std::expected<std::vector<PoolItemStanding>, Error> pool_items(const std::string& pool,
                                                                               bool unsettled = false);
  // Asks an item's owner to give it back, so that worker `to` gets it. Returns the current owner, or an empty name if
  // the item was held back. Fails with kRejected (NO_WORKER, WORKER_HAS_NO_ROOM, NOT_OWNED).
  [[nodiscard]] std::expected<std::string, Error> move_item(const std::string& pool, const std::string& item,
                                                            const std::string& to);
  // Releases an item that is held back, or all of them if `item` is empty. Returns the number of items.
  [[nodiscard]] std::expected<int64_t, Error> retry_items(const std::string& pool, const std::string& item = {});
  // Recalls all items of a worker and assigns it no more; `undo` reverses this. Returns the number of items it has.
  [[nodiscard]] std::expected<int64_t, Error> drain_worker(const std::string& pool, const std::string& worker,
                                                           bool undo = false);

  // ---- Queues ----
  // Starts consuming tasks, preferring earlier queues in the list. Blocks until the cluster confirms. Fails with
  // kRejected (IS_A_POOL, INVALID_REQUEST).
  [[nodiscard]] std::expected<Consumer, Error> consume(std::vector<std::string> queues, ConsumerOptions options = {});
  // Puts the key QUEUE/TASK, which is not handed out before `delay` has passed. Task names are unique within a queue.
  // If the task is already running, it runs again with the new value. In a queue with the setting `unique_for`, the
  // task may be skipped instead, which only enqueue() tells.
  [[nodiscard]] std::expected<void, Error> put_task(const std::string& queue, const std::string& task,
                                                    const std::string& value,
                                                    std::chrono::milliseconds delay = std::chrono::milliseconds(0));
  // Enqueues up to 128 tasks at one revision, or none of them, and tells for each what happened. Fails with kRejected
  // (GUARD_FAILED, IS_A_POOL, NAME_TAKEN, QUEUE_FULL).
  [[nodiscard]] std::expected<std::vector<Enqueued>, Error> enqueue(const std::string& queue,
                                                                    std::vector<NewTask> tasks,
                                                                    const EnqueueOptions& options = {});
  // Returns the task's result, and waits up to `wait` for it, through failovers. Fails with kNotApplied
  // (TASK_NOT_FINISHED), or with kRejected (TASK_DEAD, NO_TASK, RESULT_TOO_LARGE, RESULT_DROPPED, RESULTS_NOT_KEPT).
  // describe_task() has the stack trace of a dead task.
  [[nodiscard]] std::expected<std::string, Error> task_result(const std::string& queue, const std::string& task,
                                                              std::chrono::milliseconds wait = {});
  // Calls `visit` for each task that this running or dead task has awaited, in the order of its `after` and then of
  // their names. Fails with TASK_NOT_FINISHED while one of them is in its queue.
  [[nodiscard]] std::expected<void, Error> awaited_results(const std::string& queue, const std::string& task,
                                                           const std::function<void(const AwaitedResult&)>& visit);
  // Returns false if the queue already exists. Fails with kRejected (QUEUE_DIFFERS) if it has other settings.
  [[nodiscard]] std::expected<bool, Error> create_queue(const std::string& queue, const QueueSettings& settings = {});
  // Changes the given settings, and returns all of them. `{.paused = true}` pauses the queue.
  [[nodiscard]] std::expected<QueueSettings, Error> update_queue(const std::string& queue,
                                                                 const QueueSettings& changes);
  [[nodiscard]] std::expected<QueueDescription, Error> describe_queue(const std::string& queue);
  [[nodiscard]] std::expected<std::vector<QueueDescription>, Error> list_queues();
  // Lists the first `count` tasks by name. Dead tasks are in the queue QUEUE.dead.
  [[nodiscard]] std::expected<std::vector<TaskDescription>, Error> queue_tasks(const std::string& queue,
                                                                               uint32_t count = UINT32_MAX);
  // Makes a failed or dead task due immediately and resets its attempts. An empty `task` selects all of them. Returns
  // the number of tasks.
  [[nodiscard]] std::expected<int64_t, Error> retry_tasks(const std::string& queue, const std::string& task = {});
  // Like retry_tasks(), but also tells how many dead tasks could not be moved back.
  [[nodiscard]] std::expected<Retried, Error> retry_queue(const std::string& queue, const std::string& task = {});
  [[nodiscard]] std::expected<Retried, Error> retry_queue(const std::string& queue, const std::string& task,
                                                          const PassOptions& options);
  // Describes a task in any state, with its value. Fails with kRejected (NO_TASK).
  [[nodiscard]] std::expected<TaskDescription, Error> describe_task(const std::string& queue, const std::string& task);
  // Deletes a task, or else its dead letter, and returns the state that it was in. A consumer that runs it loses it.
  [[nodiscard]] std::expected<std::string, Error> cancel_task(const std::string& queue, const std::string& task);
  // Deletes the tasks that are not running. Dead tasks are in the queue QUEUE.dead.
  [[nodiscard]] std::expected<Purged, Error> purge_queue(const std::string& queue);
  [[nodiscard]] std::expected<Purged, Error> purge_queue(const std::string& queue, const PassOptions& options);
  // Deletes a queue that has no consumers. The tasks' keys are not deleted.
  [[nodiscard]] std::expected<void, Error> delete_queue(const std::string& queue);

  // ---- Schedules ----
  // Has the cluster put a task into the queue each time that the expression is due, whether or not this process runs.
  // Returns false if the schedule already exists. Fails with kRejected (SCHEDULE_DIFFERS, INVALID_REQUEST).
  [[nodiscard]] std::expected<bool, Error> create_schedule(const std::string& name, const std::string& expression,
                                                           const std::string& queue,
                                                           const ScheduleOptions& options = {});
  // Returns those that the caller may see, by name. They have no values, and one next run each.
  [[nodiscard]] std::expected<std::vector<ScheduleDescription>, Error> list_schedules(const std::string& prefix = {});
  // The rest fail with kRejected (NO_SCHEDULE).
  [[nodiscard]] std::expected<ScheduleDescription, Error> describe_schedule(const std::string& name);
  [[nodiscard]] std::expected<void, Error> delete_schedule(const std::string& name);
  // The runs of a pause are not made up.
  [[nodiscard]] std::expected<void, Error> pause_schedule(const std::string& name);
  [[nodiscard]] std::expected<void, Error> resume_schedule(const std::string& name);
  // Puts a task now, and returns its name. Fails with kRejected (IN_USE) if it would overlap the run before.
  [[nodiscard]] std::expected<std::string, Error> run_schedule(const std::string& name);

  // ---- For operators ----
  // These calls block for up to request_timeout, so they must not run in a callback. Their reads are
  // linearizable. A lock without claims is reported as free, not as an error.
  [[nodiscard]] std::expected<LockDescription, Error> describe_lock(const std::string& name);
  // Lists one page of the locks that have claims. Claims may change between pages.
  [[nodiscard]] std::expected<LockPage, Error> list_locks(const ListOptions& options = {});
  [[nodiscard]] std::expected<ElectionDescription, Error> describe_election(const std::string& name);
  [[nodiscard]] std::expected<ElectionPage, Error> list_elections(const ListOptions& options = {});
  // Fails with kRejected (SESSION_EXPIRED) if the session does not exist.
  [[nodiscard]] std::expected<SessionDescription, Error> describe_session(int64_t session);
  [[nodiscard]] std::expected<SessionPage, Error> list_sessions(const SessionListOptions& options = {});

  // The calls below are not retried if they may have been applied. Without a response they fail with kOutcomeUnknown.
  //
  // Takes the lock from the holder with this token, without an overlap: the holder is asked to release it, and its
  // session expires if it has not done so after one TTL. With `now`, its Hold is lost at once with reason FORCED.
  // Returns false if the token no longer owned the lock.
  [[nodiscard]] std::expected<bool, Error> force_release(const std::string& name, int64_t token,
                                                         const ForceReleaseOptions& options = {});
  // Asks a holder to release the lock (see on_release_wanted), and returns its token. The holder may ignore the
  // request. `note` has at most 256 bytes. `token` selects one of several holders; zero selects the oldest. Fails with
  // kRejected (NOT_HELD, NOT_A_SESSION) if no session holds the lock.
  [[nodiscard]] std::expected<int64_t, Error> request_release(const std::string& name, const std::string& note = {},
                                                              int64_t token = 0);
  // Ends the session in the same way, and notifies its client. Fails with kRejected (SESSION_EXPIRED) if the session
  // does not exist.
  [[nodiscard]] std::expected<void, Error> kill_session(int64_t session, const ForceReleaseOptions& options = {});

 private:
  friend class WorkingSession;
  explicit Client(std::shared_ptr<Io> io);
  [[nodiscard]] static std::expected<Session, Error> open_session(const std::shared_ptr<Io>& io,
                                                                  SessionOptions options);
  std::shared_ptr<Io> io_;
  std::function<Headers()> task_headers_;
};

}  // namespace conclave::client
