// Implements Worker, which serves a pool through a session and reports item changes to the application.
#include <algorithm>
#include <map>
#include <mutex>
#include <utility>

#include <fmt/format.h>

#include "client/core/limits.h"
#include "client/core/offers.h"
#include "client/core/owned_items.h"
#include "client/names.h"
#include "client/work/sendable_text.h"
#include "client/work/working_session.h"
#include "conclave/client.h"
#include "conclave/v1/methods.h"

namespace conclave::client {
namespace {

using namespace std::chrono_literals;

WorkItem work_item_of(const PoolItem& item) {
  return {.name = item.name,
          .token = item.token,
          .value = item.value,
          .is_large = item.is_large,
          .revision = item.revision};
}

}  // namespace

class Worker::State final : public WorkingSession {
 public:
  State(std::shared_ptr<Io> io, std::string pool, WorkerOptions options)
      : WorkingSession(std::move(io), {.ttl = options.ttl,
                                       .description = fmt::format("worker {} of {}", options.name, pool),
                                       .on_status = options.told,
                                       .on_error = options.on_error}),
        pool_(std::move(pool)),
        options_(std::move(options)) {}

  // ---- Safe to call from any thread ----
  [[nodiscard]] const std::string& name() const { return options_.name; }
  [[nodiscard]] std::optional<int64_t> token_of(const std::string& item, std::chrono::milliseconds timeout) const {
    std::unique_lock lock(mutex_);
    (void)changed_.wait_for(lock, clamp_timeout(timeout), [&] { return items_.token_of(item) != 0; });
    const int64_t token = items_.token_of(item);
    return token == 0 || !is_safe() ? std::nullopt : std::optional(token);
  }
  [[nodiscard]] size_t items() const {
    const std::lock_guard lock(mutex_);
    return items_.owned().size();
  }
  void give_back(const std::string& item) {
    post_to_worker([this, item] { return_item(item); });
  }
  void give_back(const std::string& item, int64_t token, std::string_view error = {}) {
    post_to_worker([this, item, token, error = sendable_text_of(error, limits::kTaskErrorBytesMax)] {
      if (items_.token_of(item) == token) return_item(item, error);
    });
  }
  void prepared(const Offer& offer, std::string_view error = {}) {
    v1::AnswerOffer answer;
    answer.set_pool(pool_);
    answer.set_item(offer.name);
    answer.set_offer(offer.number);
    answer.set_error(sendable_text_of(error, limits::kTaskErrorBytesMax));
    post_to_worker([this, answer] { send_answer(answer); });
  }
  void set_capacity(uint32_t capacity) {
    post_to_worker([this, capacity] {
      options_.capacity = capacity;
      is_registered_ ? serve(false) : on_unregistered();
    });
  }
  bool drain(std::chrono::milliseconds timeout) {
    set_capacity(0);
    std::unique_lock lock(mutex_);
    return changed_.wait_for(lock, clamp_timeout(timeout),
                             [this] { return is_drained_ && items_.owned().empty() && !items_.has_pending_returns(); });
  }
  bool leave_for_restart(std::chrono::milliseconds keep, std::chrono::milliseconds timeout) {
    post_to_worker([this, keep] {
      if (is_leaving_) return;
      is_leaving_ = true;
      keep_ms_ = static_cast<uint32_t>(std::clamp(keep, 0ms, limits::kPoolRejoinMax).count());
      leave();
    });
    std::unique_lock lock(mutex_);
    return changed_.wait_for(lock, clamp_timeout(timeout),
                             [this] { return has_left_ && items_.owned().empty() && !items_.has_pending_returns(); });
  }

 private:
  // ---- WorkingSession, on its thread ----
  void register_worker() override { serve(!is_starting()); }

  // A worker that waits for its name or for a session gets no items, so its drain has nothing to wait for.
  void on_unregistered() {
    is_registered_ = false;
    const std::lock_guard lock(mutex_);
    is_drained_ = is_leaving_ || options_.capacity == 0;
    changed_.notify_all();
  }

  // The items are given back only after this, because the cluster would otherwise assign them to this worker again.
  void leave() {
    if (!std::exchange(is_registered_, false)) return on_left();
    submit([name = worker_name(pool_, options_.name), token = membership_token_](
               SessionCore& core, Instant now) { return core.stop_serving(now, name, token); },
           [this](const OperationEnded&) { on_left(); });
  }

  void on_left() {
    std::unique_lock lock(mutex_);
    has_left_ = is_drained_ = true;
    // The cluster recalls the items too, but only if the request has reached it.
    const std::vector<OwnedItems::Change> changes = items_.recall_all();
    changed_.notify_all();
    lock.unlock();
    for (const OwnedItems::Change& change : changes) apply_item_change(change);
  }

  // With `if_free`, this does not evict another worker that has taken over the name.
  void serve(bool if_free) {
    cancel_registration_retry();
    if (is_leaving_) return;
    v1::Serve request;
    request.set_pool(pool_);
    request.set_worker(options_.name);
    request.set_address(options_.address);
    request.set_capacity(options_.capacity);
    request.set_weight(options_.weight);
    request.set_if_free(if_free);
    request.set_prepares(options_.offered != nullptr);
    submit([request = std::move(request)](SessionCore& core,
                                          Instant now) mutable { return core.serve(now, std::move(request)); },
           [this, capacity = options_.capacity](const OperationEnded& ended) { on_serve_result(ended, capacity); });
    if (if_free) report_status(fmt::format("waiting to serve '{}' as {}", pool_, options_.name));
  }

  void on_serve_result(const OperationEnded& ended, uint32_t capacity) {
    const bool drains = capacity == 0;
    if (is_leaving_ && ended.claims.empty()) return;
    if (ended.outcome == Outcome::kDone) {
      const bool was_registered = std::exchange(is_registered_, true);
      if (!ended.claims.empty()) membership_token_ = ended.claims.front().token;
      if (is_leaving_) return leave();
      report_status(fmt::format("serving '{}' as {}", pool_, options_.name));
      start();
      if (!was_registered && capacity != options_.capacity) return serve(false);
      const std::lock_guard lock(mutex_);
      is_drained_ = drains;
      changed_.notify_all();
      return;
    }
    if (is_starting() && ended.outcome == Outcome::kRejected) return stop_with_error(error_of(ended));
    // Ignore failures caused by the session ending or the worker's name being taken over. Both have their own events.
    if (ended.outcome != Outcome::kRejected || ended.reason == reason::kNotMember) return;
    if (is_access_refusal(ended.reason) && !is_registered_) return stop_with_error(error_of(ended));
    report_status(fmt::format("not serving '{}': {}", pool_, ended.message));
    if (!is_access_refusal(ended.reason)) return retry_registration_later();
    // The worker has lost its permission. The cluster drains such a worker by itself, so no retry is needed.
    const std::lock_guard lock(mutex_);
    is_drained_ = drains;
    changed_.notify_all();
  }

  void handle_event(const SessionEvent& event) override {
    std::vector<OwnedItems::Change> changes;
    std::vector<PoolItem> rewritten;
    if (const auto* const update = std::get_if<ItemsUpdated>(&event)) {
      if (update->items.pool() != pool_) return;
      const std::lock_guard lock(mutex_);
      changes = items_.apply_update(update->items);
      rewritten = items_.apply_new_values(update->items);
      changed_.notify_all();
    } else if (const auto* const lost = std::get_if<ClaimLost>(&event)) {
      if (lost->name != worker_name(pool_, options_.name)) return;
      on_unregistered();
      report_status(lost->by == 0 ? fmt::format("'{}' was taken out of '{}'", options_.name, pool_)
                                  : fmt::format("another worker has the name {}", options_.name));
      serve(true);
    } else if (const auto* const state = std::get_if<StateChanged>(&event)) {
      if (state->state == SessionState::kJeopardy && stops_in_jeopardy()) return abandon_items();
      if (state->state != SessionState::kExpired && state->state != SessionState::kClosed) return;
      on_unregistered();
      const std::lock_guard lock(mutex_);
      changes = items_.lose_all();
      for (const Offers::Change& change : offers_.withdraw_all()) apply_offer_change(change);
      has_left_ = is_leaving_;
      changed_.notify_all();
    }
    for (const OwnedItems::Change& change : changes) apply_item_change(change);
    if (const auto* const update = std::get_if<ItemsUpdated>(&event)) {
      for (const Offers::Change& change : offers_.apply_update(update->items)) apply_offer_change(change);
    }
    for (const PoolItem& item : rewritten) {
      const bool is_at_work = items_.token_of(item.name) == item.token && !items_.is_recalled(item.name);
      if (is_at_work && options_.changed) report_new_value(work_item_of(item));
    }
  }

  // An application without the callback learns of a jeopardy only from token_of(), and so keeps its items.
  [[nodiscard]] bool stops_in_jeopardy() const { return options_.stop_in_jeopardy && options_.lost; }

  // Nothing would announce the loss of an item that arrives during a jeopardy.
  [[nodiscard]] bool may_start_work() const {
    const std::lock_guard lock(mutex_);
    return !stops_in_jeopardy() || is_safe();
  }

  // The session may recover. The items then go back, because nobody works on them, but only once `lost` has returned.
  void abandon_items() {
    std::unique_lock lock(mutex_);
    const std::vector<OwnedItems::Change> changes = items_.abandon_all();
    changed_.notify_all();
    lock.unlock();
    for (const OwnedItems::Change& change : changes) {
      apply_item_change(change);
      call_back([this, item = change.item.name, token = change.item.token] {
        post_to_worker([this, item, token] {
          if (items_.is_returning(item, token)) send_return(item, token, {});
        });
      });
    }
  }

  // A newer value replaces one that the application has not heard yet.
  void report_new_value(WorkItem item) {
    const std::pair key(item.name, item.token);
    const std::lock_guard lock(mutex_);
    if (!new_values_.insert_or_assign(key, std::move(item)).second) return;
    call_back([this, key] {
      std::unique_lock taking(mutex_);
      const auto latest = new_values_.extract(key);
      taking.unlock();
      options_.changed(latest.mapped());
    });
  }

  void apply_item_change(const OwnedItems::Change& change) {
    const WorkItem item = work_item_of(change.item);
    switch (change.kind) {
      case OwnedItems::Change::Kind::kAssigned:
        if (const auto offer = offers_.take(item.name);
            is_leaving_ || (is_drained_ && options_.capacity == 0) || !may_start_work()) {
          if (offer) apply_offer_change({.is_withdrawn = true, .offer = *offer});
          return return_item(item.name);
        }
        if (options_.assigned) call_back([this, item] { options_.assigned(item); });
        return;
      case OwnedItems::Change::Kind::kRecalled:
        if (items_.token_of(item.name) != item.token) return;  // It was returned without being announced.
        // Even without a callback, the item must stay until `assigned` has run.
        return call_back([this, item] {
          if (!options_.wanted || options_.wanted(item)) give_back(item.name, item.token);
        });
      case OwnedItems::Change::Kind::kLost:
        if (options_.lost) call_back([this, item] { options_.lost(item); });
        return;
    }
  }

  void apply_offer_change(const Offers::Change& change) {
    const v1::OwnedItem& told = change.offer;
    call_back(
        [this, is_withdrawn = change.is_withdrawn,
         offer = Offer{.name = told.item(), .number = told.token(), .value = told.value(), .is_large = told.large()}] {
          if (is_withdrawn) {
            if (options_.withdrawn) options_.withdrawn(offer);
          } else if (!options_.offered || options_.offered(offer)) {
            prepared(offer);
          }
        });
  }

  // An answer that is lost would count against this worker, so it is repeated for as long as the offer is open.
  void send_answer(const v1::AnswerOffer& answer) {
    if (!offers_.is_open(answer.item(), answer.offer())) return;
    io().post([answer, weak = weak_from_this()](Io& io) {
      io.calls().call(rpc::pools::kPrepared.path, answer.SerializeAsString(),
                      UnaryCaller::RetryPolicy::kIdempotentWrite, io.request_timeout(),
                      [answer, weak](const std::expected<std::string, Error>& result) {
                        const auto self = std::static_pointer_cast<State>(weak.lock());
                        if (!self || result || result.error().kind == ErrorKind::kRejected ||
                            result.error().kind == ErrorKind::kCancelled)
                          return;
                        self->post_to_worker([by = self.get(), answer] { by->send_answer(answer); });
                      });
    });
  }

  void return_item(const std::string& item, const std::string& error = {}) {
    int64_t token = 0;
    {
      const std::lock_guard lock(mutex_);
      token = items_.token_of(item);
      if (token == 0) return;
      items_.begin_return(item, token);
      changed_.notify_all();
    }
    send_return(item, token, error);
  }

  void send_return(const std::string& item, int64_t token, const std::string& error) {
    submit([pool = pool_, item, token, keep_ms = keep_ms_, error](
               SessionCore& core, Instant now) { return core.give_back(now, pool, item, token, keep_ms, error); },
           [this, item, token](const OperationEnded&) {
             const std::lock_guard lock(mutex_);
             items_.end_return(item, token);
             changed_.notify_all();
           });
  }

  const std::string pool_;
  WorkerOptions options_;
  OwnedItems items_;         // guarded by mutex_; written only by the worker's thread
  bool is_drained_ = false;  // The application gets no further items. Guarded by mutex_.
  bool has_left_ = false;    // guarded by mutex_
  std::map<std::pair<std::string, int64_t>, WorkItem> new_values_;  // by name and token; guarded by mutex_
  // Only the worker's thread uses the remaining fields.
  Offers offers_;
  bool is_registered_ = false;
  int64_t membership_token_ = 0;
  bool is_leaving_ = false;
  uint32_t keep_ms_ = 0;
};

Worker::Worker(std::shared_ptr<State> state) : state_(std::move(state)) {}
Worker::Worker(Worker&& other) noexcept = default;
Worker::~Worker() {
  if (state_) state_->end();
}
const std::string& Worker::name() const {
  return state_->name();
}
std::optional<int64_t> Worker::token_of(const std::string& item) const {
  return state_->token_of(item, 0ms);
}
std::optional<int64_t> Worker::wait_token_of(const std::string& item, std::chrono::milliseconds timeout) const {
  return state_->token_of(item, timeout);
}
size_t Worker::items() const {
  return state_->items();
}
BootClock::time_point Worker::deadline() const {
  return state_->deadline();
}
void Worker::give_back(const std::string& item) {
  state_->give_back(item);
}
void Worker::give_back(const std::string& item, int64_t token, const std::string& error) {
  state_->give_back(item, token, error);
}
void Worker::give_back(const std::string& item, int64_t token) {
  state_->give_back(item, token);
}
void Worker::prepared(const Offer& offer, const std::string& error) {
  state_->prepared(offer, error);
}
void Worker::set_capacity(uint32_t capacity) {
  state_->set_capacity(capacity);
}
bool Worker::drain(std::chrono::milliseconds timeout) {
  return state_->drain(timeout);
}
bool Worker::leave_for_restart(std::chrono::milliseconds keep, std::chrono::milliseconds timeout) {
  return state_->leave_for_restart(keep, timeout);
}

std::expected<Worker, Error> Client::serve(const std::string& pool, WorkerOptions options) {
  if (options.name.empty()) options.name = name_of_this_process();
  auto state = std::make_shared<Worker::State>(io_, pool, std::move(options));
  Worker worker(state);
  if (auto begun = state->begin(); !begun) return std::unexpected(std::move(begun).error());
  return worker;
}

}  // namespace conclave::client
