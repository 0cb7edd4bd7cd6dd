// The load of `conclave bench queue`, which puts and completes tasks while keeping the queue's length constant.
#include <algorithm>
#include <memory>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/random.h"
#include "cli/bench/bench.h"
#include "client/session_description.h"
#include "conclave/reasons.h"
#include "conclave/v1/queue.pb.h"
#include "conclave/v1/session.pb.h"
#include "etcd/rpc.pb.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;

constexpr Duration kCleanUpTimeout = 20s;
constexpr Duration kDeleteRetryPause = 10ms;

// An operation lasts from a task's assignment to its completion. Each completed task is replaced by a new one. The
// sessions outlast the run without renewal. In the "idle" workload there is one task at a time, and an
// operation lasts from its put to its assignment.
class QueueLoad final : public BenchLoad {
 public:
  explicit QueueLoad(BenchContext& context) : context_(context), is_idle_(context.options().workload == "idle") {
    Random random(static_cast<uint64_t>(to_nanoseconds(context.now())));
    queue_ = fmt::format("{}queue{:x}", context.options().prefix, random.next());
    streams_.resize(std::min(context.options().connections, context.options().clients));
    for (size_t i = 0; i < context.options().clients; ++i) {
      const auto session = static_cast<int64_t>(random.next() >> 1 | 1);
      workers_.push_back({.session = session, .on_opened = {}, .start_times = {}});
      worker_index_by_session_.emplace(session, i);
    }
  }

  // The tasks come by plain puts, as those of etcd's clients would.
  void prepare(std::function<void()> ready) override {
    v1::CreateQueue request;
    request.set_name(queue_);
    request.mutable_settings()->set_open(true);
    context_.call(0, rpc::queues::kCreate.path, request.SerializeAsString(),
                  [this, ready = std::move(ready)](bool /*ok*/, ByteView /*answer*/) { fill_queue(ready); });
  }
  void fill_queue(std::function<void()> ready) {
    for (size_t i = 0; i < streams_.size(); ++i) {
      streams_[i] = context_.channel(i).open(
          rpc::sessions::kSession.path,
          {.on_message = [this](ByteView message) { on_message(message); },
           .on_finished = [this](const net::GrpcStatus& status) { context_.meter().record_failure(status); }});
    }
    if (is_idle_) {
      on_ready_ = std::move(ready);
      return open_sessions([this] {
        consume();
        put(0);
      });
    }
    const size_t backlog_tasks =
        context_.options().backlog_tasks + context_.options().worker_capacity * workers_.size();
    const size_t per_batch = context_.options().puts_per_batch();
    context_.for_each((backlog_tasks + per_batch - 1) / per_batch,
                      [this, backlog_tasks, per_batch](size_t index, std::function<void()> done) {
                        put_task_batch(index, std::min(per_batch, backlog_tasks - index * per_batch), std::move(done));
                      },
                      [this, ready = std::move(ready)]() mutable {
                        on_ready_ = std::move(ready);
                        open_sessions([this] { consume(); });
                      });
  }
  void begin() override {}

  // Tasks that wait in a queue without workers would set off alerts.
  void clean_up() override {
    if (context_.options().keeps_queue) return;
    is_cleaning_up_ = true;
    net::Loop& loop = context_.loop();
    loop.call_at(loop.now() + kCleanUpTimeout, [&loop] { loop.stop(); });
    loop.post([this] { close_sessions(); });
    loop.run();
    if (is_deleted_) return;
    fmt::print(stderr,
               "conclave: could not delete the queue '{}'; use `conclave queue purge` and `conclave queue delete`\n",
               queue_);
  }

 private:
  struct Worker {
    int64_t session = 0;
    uint64_t sequence = 0;
    std::function<void()> on_opened;
    std::unordered_map<uint64_t, Instant> start_times;  // keyed by the sequence number of the task's done request
  };

  [[nodiscard]] std::string next_task() { return fmt::format("{}/{:010}", queue_, ++task_count_); }
  void put_task_batch(size_t client, size_t count, std::function<void()> done) {
    etcdserverpb::TxnRequest request;
    for (size_t i = 0; i < count; ++i) {
      etcdserverpb::PutRequest& put = *request.add_success()->mutable_request_put();
      put.set_key(next_task());
      put.set_value(std::string(context_.options().value_bytes, 'v'));
    }
    ++puts_in_flight_;
    context_.call(client, rpc::etcd::kv::kTxn.path, request.SerializeAsString(),
                  [this, done = std::move(done)](bool, ByteView) {
                    --puts_in_flight_;
                    is_cleaning_up_ ? delete_tasks() : done();
                  });
  }
  void open_sessions(std::function<void()> ready) {
    context_.for_each(
        workers_.size(),
        [this](size_t index, std::function<void()> done) {
          workers_[index].on_opened = std::move(done);
          v1::SessionRequest request;
          request.set_session(workers_[index].session);
          request.mutable_open()->set_secret(std::string(16, 's'));
          request.mutable_open()->set_ttl_ms(to_milliseconds(2min + context_.options().run_duration));
          request.mutable_open()->set_description(client::describe_own_session("conclave bench queue"));
          send(index, request);
        },
        std::move(ready));
  }

  // Starts consuming on every worker. The first task arrives once the servers have loaded the queue.
  void consume() {
    for (size_t i = 0; i < workers_.size(); ++i) {
      v1::SessionRequest request = operation_of(workers_[i]);
      request.mutable_consume()->add_queues(queue_);
      request.mutable_consume()->set_capacity(static_cast<uint32_t>(context_.options().worker_capacity));
      send(i, request);
    }
  }

  static v1::SessionRequest operation_of(Worker& worker) {
    v1::SessionRequest request;
    request.set_session(worker.session);
    request.set_sequence(++worker.sequence);
    return request;
  }
  void send(size_t worker, const v1::SessionRequest& request) {
    streams_[worker % streams_.size()]->send(request.SerializeAsString());
  }

  void on_message(ByteView message) {
    if (is_cleaning_up_) return;
    v1::SessionResponse response;
    if (!response.ParseFromArray(message.data(), static_cast<int>(message.size()))) return;
    const auto found = worker_index_by_session_.find(response.session());
    if (found == worker_index_by_session_.end()) return;
    Worker& worker = workers_[found->second];
    if (response.has_error() || response.has_ended()) {
      context_.meter().record_failure({.code = response.error().code(),
                                       .message = "a session: " + response.error().message(),
                                       .reason = response.error().reason()});
    } else if (response.has_opened() && worker.on_opened) {
      std::exchange(worker.on_opened, nullptr)();
    } else if (response.has_items()) {
      if (is_idle_ && response.items().yours_size() > 0) context_.meter().done(context_.now() - last_put_at_);
      for (const v1::OwnedItem& task : response.items().yours()) complete_task(found->second, task);
      if (response.items().yours_size() > 0 && on_ready_) std::exchange(on_ready_, nullptr)();
    } else if (response.has_task_ended()) {
      const auto start_times = worker.start_times.extract(response.sequence());
      if (!start_times.empty() && !is_idle_) context_.meter().done(context_.now() - start_times.mapped());
      put(found->second);
    }
  }
  void complete_task(size_t index, const v1::OwnedItem& task) {
    v1::SessionRequest request = operation_of(workers_[index]);
    request.mutable_done()->set_queue(queue_);
    request.mutable_done()->set_task(task.item());
    request.mutable_done()->set_token(task.token());
    workers_[index].start_times[request.sequence()] = context_.now();
    send(index, request);
  }
  void put(size_t client) {
    if (is_idle_) last_put_at_ = context_.now();
    etcdserverpb::PutRequest request;
    request.set_key(next_task());
    request.set_value(std::string(context_.options().value_bytes, 'v'));
    ++puts_in_flight_;
    context_.call(client, rpc::etcd::kv::kPut.path, request.SerializeAsString(), [this, client](bool ok, ByteView) {
      --puts_in_flight_;
      if (is_cleaning_up_) return delete_tasks();
      if (!ok) put(client);
    });
  }

  void close_sessions() {
    for (size_t i = 0; i < workers_.size(); ++i) {
      v1::SessionRequest request;
      request.set_session(workers_[i].session);
      request.mutable_close();
      send(i, request);
    }
    delete_tasks();
  }
  void delete_tasks() {
    if (puts_in_flight_ > 0) return;
    etcdserverpb::DeleteRangeRequest request;
    request.set_key(queue_ + '/');
    request.set_range_end(queue_ + '0');
    context_.call(0, rpc::etcd::kv::kDeleteRange.path, request.SerializeAsString(),
                  [this](bool ok, ByteView) { ok ? delete_queue() : delete_tasks(); });
  }
  // The server refuses this until all sessions have closed.
  void delete_queue() {
    v1::DeleteQueue request;
    request.set_name(queue_);
    const auto on_answer = [this](const net::GrpcStatus& status, ByteView) {
      // The queue does not exist if the run was interrupted at once.
      is_deleted_ = status.ok() || client::reason_of(status) == client::reason::kNoQueue;
      if (is_deleted_) return context_.loop().stop();
      context_.loop().call_at(context_.now() + kDeleteRetryPause, [this] { delete_queue(); });
    };
    context_.channel(0).call(rpc::queues::kDelete.path, request.SerializeAsString(), kCleanUpTimeout, on_answer);
  }

  BenchContext& context_;
  const bool is_idle_;
  Instant last_put_at_;
  std::string queue_;
  uint64_t task_count_ = 0;
  size_t puts_in_flight_ = 0;
  bool is_cleaning_up_ = false;
  bool is_deleted_ = false;
  std::function<void()> on_ready_;
  std::vector<std::unique_ptr<net::ClientCall>> streams_;
  std::vector<Worker> workers_;
  std::unordered_map<int64_t, size_t> worker_index_by_session_;
};

}  // namespace

std::unique_ptr<BenchLoad> make_queue_load(BenchContext& context) {
  return std::make_unique<QueueLoad>(context);
}

}  // namespace conclave::cli
