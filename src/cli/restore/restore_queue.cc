#include "cli/restore/restore_queue.h"

#include <algorithm>
#include <chrono>
#include <map>
#include <random>
#include <thread>
#include <utility>

#include <fmt/format.h>

#include "base/reasons.h"
#include "client/session_description.h"
#include "conclave/reasons.h"
#include "conclave/v1/session.pb.h"

namespace conclave::cli {
namespace {

// A call has 128 guards, and each task takes two.
constexpr size_t kDelayedTasksPerCall = 60;
constexpr size_t kFactsPerImport = 128;
constexpr int kRoundsWithoutProgressMax = 100;
constexpr Duration kPauseBetweenRounds = std::chrono::milliseconds(100);
// The session holds nothing, so it is not renewed. When it has expired, another is opened.
constexpr int64_t kRestoreSessionTtlMs = 30'000;

uint64_t random_word() {
  std::random_device random;
  return (uint64_t{random()} << 32) | random();
}

std::unexpected<Failure> taken_over(const std::string& queue) {
  return failed(kNegativeResult, fmt::format("another restore has worked on '{}' since the preview", queue));
}

bool is_refused_with(const Answer& answer, std::string_view reason) {
  return !answer.status.ok() && client::reason_of(answer.status) == reason;
}

}  // namespace

QueueRestore::QueueRestore(RestoreCalls& calls, const server::SavedKeys& saved, const RestorePlan& plan,
                           const PlannedQueue& queue)
    : calls_(calls),
      saved_(saved),
      plan_(plan),
      queue_(queue),
      run_(fmt::format("{:016x}", random_word())),
      name_prefix_(plan.choices.prefix.substr(std::min(plan.choices.prefix.size(), queue.name.size() + 1))) {
  for (const size_t i : queue.keys) {
    if (plan.keys[i].is_written()) pending_.push_back(&plan.keys[i]);
  }
}

// ---- The progress key and the pause ----

Outcome<> QueueRestore::begin() {
  const std::string& key = queue_.progress.key();
  ASSIGN_OR_RETURN(progress_, decode_restore_progress(queue_.progress));
  if (progress_.unfinished_since == 0) {
    ASSIGN_OR_RETURN(const Answer answer, calls_.try_get(key));
    ASSIGN_OR_RETURN(const auto now, calls_.parse<etcdserverpb::RangeResponse>(answer));
    progress_.unfinished_since = now.header().revision();
  }
  progress_.run = run_;
  etcdserverpb::TxnRequest txn;
  require_mod_revision(txn, key, queue_.progress.mod_revision());
  add_put_to(txn, key, progress_.encode());
  // The retry of a transaction that took effect fails its comparison, so only the key tells who has it.
  RETURN_IF_ERROR(calls_.call(rpc::etcd::kv::kTxn, txn));
  RETURN_IF_ERROR(synchronize());
  for (const std::string& queue : queue_.paused) RETURN_IF_ERROR(pause(queue));
  return {};
}

// Create gives a queue the saved settings only if it has none, and declares and pauses it in one step.
Outcome<> QueueRestore::pause(const std::string& queue) {
  v1::CreateQueue create;
  create.set_name(queue);
  if (const auto found = saved_.queues.find(queue); found != saved_.queues.end())
    *create.mutable_settings() = found->second;
  create.mutable_settings()->set_paused(true);
  // A queue that exists stays open or closed. A closed one takes these transactions, which compare its declaration.
  // A new one is declared closed at first, so that the servers refuse it if data has been stored below its name.
  ASSIGN_OR_RETURN(const mvccpb::KeyValue live, calls_.get(declaration_key_of(queue)));
  const bool is_to_be_opened = live.mod_revision() == 0 && create.settings().open();
  create.mutable_settings()->clear_open();
  // Naming the present target again would make this user its setter, and so end a suspension that nobody has looked at.
  if (settings_in_declaration(live).has_on_dead()) create.mutable_settings()->clear_on_dead();
  ASSIGN_OR_RETURN(const Answer answer, calls_.try_call(rpc::queues::kCreate, create));
  if (!is_refused_with(answer, reason::kQueueDiffers)) RETURN_IF_ERROR(calls_.parse<v1::QueueCreated>(answer));
  v1::UpdateQueue update;
  update.set_name(queue);
  update.mutable_settings()->set_paused(true);
  if (is_to_be_opened) update.mutable_settings()->set_open(true);
  RETURN_IF_ERROR(calls_.call(rpc::queues::kUpdate, update));
  return {};
}

etcdserverpb::TxnRequest QueueRestore::next_step() {
  etcdserverpb::TxnRequest txn;
  require_value(txn, queue_.progress.key(), stored_value_);
  progress_.step = ++steps_;
  stored_value_ = progress_.encode();
  add_put_to(txn, queue_.progress.key(), stored_value_);
  return txn;
}

Outcome<> QueueRestore::synchronize() {
  while (true) {
    ASSIGN_OR_RETURN(const mvccpb::KeyValue stored, calls_.get(queue_.progress.key()));
    ASSIGN_OR_RETURN(progress_, decode_restore_progress(stored));
    if (progress_.run != run_) return taken_over(queue_.name);
    stored_value_ = stored.value();
    progress_created_at_ = stored.create_revision();
    ASSIGN_OR_RETURN(const auto fenced, calls_.call(rpc::etcd::kv::kTxn, next_step()));
    if (fenced.succeeded()) break;
  }
  RETURN_IF_ERROR(settle_attempt(calls_, queue_.name, progress_));
  // An overwrite needs no such care, because its own condition fails the second time.
  std::erase_if(pending_, [this](const PlannedKey* key) {
    return key->action == PlannedKey::Action::kAdd && progress_.covers(key->place());
  });
  return {};
}

Outcome<> QueueRestore::read_declarations() {
  declarations_.clear();
  for (const std::string& queue : queue_.paused) {
    ASSIGN_OR_RETURN(mvccpb::KeyValue declaration, calls_.get(declaration_key_of(queue)));
    if (!settings_in_declaration(declaration).paused())
      return failed(kNegativeResult, fmt::format("somebody has resumed or deleted the queue '{}'", queue));
    declarations_.push_back(std::move(declaration));
  }
  for (const std::string& queue : queue_.undeclared) {
    ASSIGN_OR_RETURN(const mvccpb::KeyValue declaration, calls_.get(declaration_key_of(queue)));
    if (declaration.mod_revision() != 0)
      return failed(kNegativeResult, fmt::format("somebody has declared the queue '{}' since the preview", queue));
  }
  return {};
}

// Each worker that registers rewrites the declaration, so its value is a better condition than its revision.
void QueueRestore::require_pause(etcdserverpb::TxnRequest& txn) const {
  for (const mvccpb::KeyValue& declaration : declarations_) require_value(txn, declaration.key(), declaration.value());
  for (const std::string& queue : queue_.undeclared) require_mod_revision(txn, declaration_key_of(queue), 0);
}

Outcome<> QueueRestore::finish() {
  const Outcome<> written = write_tasks();
  close_session();
  RETURN_IF_ERROR(written);
  RETURN_IF_ERROR(import_facts());
  while (true) {
    progress_.unfinished_since = 0;
    ASSIGN_OR_RETURN(const auto stored, calls_.call(rpc::etcd::kv::kTxn, next_step()));
    if (stored.succeeded()) return {};
    RETURN_IF_ERROR(synchronize());
  }
}

// ---- Tasks ----

Outcome<> QueueRestore::write_tasks() {
  RETURN_IF_ERROR(read_declarations());
  int idle_rounds = 0;
  while (!pending_.empty()) {
    const size_t before = pending_.size();
    calls_.show_progress(fmt::format("{} of '{}' are left to write", before, queue_.name));
    ASSIGN_OR_RETURN(const bool is_in_step,
                     pending_.front()->saved->delay_ms > 0 ? write_delayed_tasks() : write_due_tasks());
    if (!is_in_step) RETURN_IF_ERROR(synchronize());
    if (!is_in_step && !pending_.empty()) RETURN_IF_ERROR(read_declarations());
    idle_rounds = pending_.size() < before ? 0 : idle_rounds + 1;
    if (idle_rounds > kRoundsWithoutProgressMax) {
      return failed(kUnavailable, fmt::format("the task '{}' could not be written, because its queue keeps changing",
                                              pending_.front()->saved->key));
    }
    if (idle_rounds > 0) std::this_thread::sleep_for(kPauseBetweenRounds);
  }
  return {};
}

// Tasks of one revision start in the order of their names, so a transaction takes only tasks whose names ascend. Each
// requires the progress that the one before it stores, which keeps their order although they are sent together.
Outcome<bool> QueueRestore::write_due_tasks() {
  constexpr size_t kStepsAtOnce = 256;
  const auto is_due = [this](size_t i) { return i < pending_.size() && pending_[i]->saved->delay_ms == 0; };
  std::vector<std::string> requests;
  std::vector<size_t> counts;
  size_t all_bytes = 0;
  for (size_t first = 0; is_due(first) && requests.size() < kStepsAtOnce &&
                         all_bytes < RestoreCalls::kTxnsAtOnce * RestoreCalls::kBytesPerTxn;) {
    size_t end = first + 1;
    size_t bytes = pending_[first]->saved->value.size();
    for (; is_due(end) && std::cmp_less(end - first, RestoreCalls::kKeysPerTxn); ++end) {
      bytes += pending_[end]->saved->value.size();
      if (bytes > RestoreCalls::kBytesPerTxn || pending_[end]->saved->key < pending_[end - 1]->saved->key) break;
    }
    progress_.advance(name_prefix_, pending_[end - 1]->place());
    etcdserverpb::TxnRequest txn = next_step();
    require_pause(txn);
    counts.push_back(end - first);
    for (; first < end; ++first) *txn.add_success()->mutable_request_txn() = conditional_write(plan_, *pending_[first]);
    all_bytes += requests.emplace_back(txn.SerializeAsString()).size();
  }
  ASSIGN_OR_RETURN(const std::vector<Answer> answers, calls_.try_all(rpc::etcd::kv::kTxn.path, requests));
  for (size_t i = 0; i < answers.size(); ++i) {
    ASSIGN_OR_RETURN(const auto response, calls_.parse<etcdserverpb::TxnResponse>(answers[i]));
    if (!response.succeeded()) return false;
    pending_.erase(pending_.begin(), pending_.begin() + static_cast<ptrdiff_t>(counts[i]));
  }
  return true;
}

// ---- Delayed tasks ----

size_t QueueRestore::size_of_delayed_batch() const {
  // A queue of unique tasks may skip some tasks of a call and take the others, which would change their order.
  if (settings_in_declaration(declarations_.front()).unique_for_ms() > 0) return 1;
  size_t count = 1;
  for (size_t bytes = 0; count < std::min(pending_.size(), kDelayedTasksPerCall); ++count) {
    const server::SavedKey& next = *pending_[count]->saved;
    bytes += next.value.size();
    if (next.delay_ms == 0 || bytes > RestoreCalls::kBytesPerTxn || next.key < pending_[count - 1]->saved->key) break;
  }
  return count;
}

v1::EnqueueMany QueueRestore::enqueue_request(size_t count, int64_t announced_at) const {
  v1::EnqueueMany request;
  request.set_queue(queue_.name);
  const auto require_unchanged = [&](const std::string& key, int64_t create_revision, int64_t since) {
    v1::KeyGuard& same_key = *request.add_guards();
    same_key.set_key(key);
    same_key.set_create_revision(create_revision);
    v1::KeyGuard& not_written = *request.add_guards();
    not_written.set_key(key);
    not_written.set_mod_revision_below(since + 1);
  };
  require_unchanged(queue_.progress.key(), progress_created_at_, announced_at);
  for (const mvccpb::KeyValue& declaration : declarations_)
    require_unchanged(declaration.key(), declaration.create_revision(), announced_at);
  for (size_t i = 0; i < count; ++i) {
    const PlannedKey& key = *pending_[i];
    require_unchanged(key.saved->key, key.create_revision, key.mod_revision);
    v1::NewTask& task = *request.add_tasks();
    task.set_task(key.saved->task());
    task.set_payload(key.saved->value);
    task.set_delay_ms(key.saved->delay_ms);
  }
  return request;
}

// A transaction cannot delay a task, and a task that got its delay afterwards could start early if the command ended in
// between. So these tasks are enqueued.
Outcome<bool> QueueRestore::write_delayed_tasks() {
  if (session_.session() == 0) RETURN_IF_ERROR(open_session());
  const size_t count = size_of_delayed_batch();
  const TaskPlace last = pending_[count - 1]->place();
  progress_.attempt = {.name_prefix = name_prefix_, .first_task = pending_.front()->saved->task(), .last = last};
  etcdserverpb::TxnRequest announcement = next_step();
  require_pause(announcement);
  ASSIGN_OR_RETURN(const auto announced, calls_.call(rpc::etcd::kv::kTxn, announcement));
  if (!announced.succeeded()) return false;

  v1::EnqueueManyRequest request;
  session_.set_sequence(session_.sequence() + 1);
  *request.mutable_identity() = session_;
  *request.mutable_enqueue_many() = enqueue_request(count, announced.header().revision());
  const Answer answer = calls_.endpoints().call(rpc::queues::kEnqueueMany.path, request.SerializeAsString(),
                                                RetryPolicy::kNonIdempotent, calls_.endpoints().timeout());
  if (is_refused_with(answer, reason::kGuardFailed) || is_refused_with(answer, client::reason::kNameTaken)) {
    RETURN_IF_ERROR(drop_changed_tasks(count));
    return false;
  }
  if (is_outage(answer) || is_refused_with(answer, client::reason::kSessionExpired) ||
      is_refused_with(answer, client::reason::kSessionClosed)) {
    close_session();
    return false;
  }
  ASSIGN_OR_RETURN(const auto enqueued, calls_.parse<v1::Enqueued>(answer));
  if (std::ranges::any_of(enqueued.results(), [](int result) { return result != v1::ENQUEUED; })) {
    RETURN_IF_ERROR(forget_done_names(announced.header().revision()));
    return false;
  }
  progress_.attempt.reset();
  progress_.advance(name_prefix_, last);
  pending_.erase(pending_.begin(), pending_.begin() + static_cast<ptrdiff_t>(count));
  return true;
}

Outcome<> QueueRestore::drop_changed_tasks(size_t count) {
  for (size_t i = count; i-- > 0;) {
    ASSIGN_OR_RETURN(const mvccpb::KeyValue live, calls_.get(pending_[i]->saved->key));
    if (live.mod_revision() != pending_[i]->mod_revision) pending_.erase(pending_.begin() + static_cast<ptrdiff_t>(i));
  }
  return {};
}

// A unique task that was deleted by mistake counts as done, so its queue would skip it.
Outcome<> QueueRestore::forget_done_names(int64_t announced_at) {
  v1::ImportFacts request;
  request.mutable_fence()->set_key(queue_.progress.key());
  request.mutable_fence()->set_mod_revision(announced_at);
  for (size_t i = 0; i < std::min(pending_.size(), kFactsPerImport); ++i) {
    v1::Fact& fact = *request.add_facts();
    fact.set_name(queue_.name);
    fact.set_task(pending_[i]->saved->task());
    fact.set_done_for_ms(0);
  }
  RETURN_IF_ERROR(calls_.call(rpc::moves::kImport, request));
  return {};
}

Outcome<> QueueRestore::open_session() {
  v1::OpenSession request;
  request.set_session(static_cast<int64_t>(random_word() >> 1 | 1));
  request.set_secret(fmt::format("{:016x}{:016x}", random_word(), random_word()));
  request.set_ttl_ms(kRestoreSessionTtlMs);
  request.set_description(client::describe_own_session("conclave kv restore"));
  RETURN_IF_ERROR(calls_.call(rpc::sessions::kOpen, request));
  session_.set_session(request.session());
  session_.set_secret(request.secret());
  session_.set_incarnation(1);
  return {};
}

void QueueRestore::close_session() {
  if (session_.session() == 0) return;
  session_.set_sequence(session_.sequence() + 1);
  // If this fails, the session expires soon.
  (void)calls_.endpoints().call(rpc::sessions::kClose.path, session_.SerializeAsString(), RetryPolicy::kIdempotent,
                                calls_.endpoints().timeout());
  session_.Clear();
}

// ---- Failures and uniqueness ----

// It includes the tasks of earlier runs that were interrupted. Each task is its own fence, so one that somebody puts
// again gets nothing.
Outcome<> QueueRestore::import_facts() {
  std::map<std::string_view, const server::SavedKey*> with_facts;
  for (const size_t i : queue_.keys) {
    const server::SavedKey* const saved = plan_.keys[i].saved;
    if (!saved->facts.empty()) with_facts.emplace(saved->key, saved);
  }
  if (with_facts.empty()) return {};
  std::vector<std::string> requests;
  RETURN_IF_ERROR(calls_.for_each_key(queue_.name + '/' + name_prefix_, [&](const mvccpb::KeyValue& live) {
    const auto found = with_facts.find(live.key());
    if (found == with_facts.end() || live.mod_revision() <= progress_.unfinished_since || live.lease() != 0 ||
        live.value() != found->second->value) {
      return;
    }
    v1::ImportFacts request;
    request.mutable_fence()->set_key(live.key());
    request.mutable_fence()->set_mod_revision(live.mod_revision());
    size_t bytes = 0;
    for (const v1::Fact& fact : found->second->facts) {
      if (std::cmp_equal(request.facts_size(), kFactsPerImport) || bytes > RestoreCalls::kBytesPerTxn) {
        requests.push_back(request.SerializeAsString());
        request.clear_facts();
        bytes = 0;
      }
      bytes += (*request.add_facts() = fact).ByteSizeLong();
    }
    requests.push_back(request.SerializeAsString());
  }));
  ASSIGN_OR_RETURN(const std::vector<Answer> answers, calls_.try_all(rpc::moves::kImport.path, requests));
  for (const Answer& answer : answers) {
    const bool has_changed =
        is_refused_with(answer, reason::kGuardFailed) || answer.status.reason == reason::kFactWithoutTask;
    if (!has_changed) RETURN_IF_ERROR(calls_.parse<v1::FactsImported>(answer));
  }
  return {};
}

}  // namespace conclave::cli
