#include "coordination/queue/queue_calls.h"

#include <algorithm>
#include <optional>
#include <utility>

#include <fmt/format.h>

#include "base/feature_levels.h"
#include "base/to_text.h"
#include "coordination/common/recipe.h"
#include "coordination/common/sessions_backend.h"
#include "coordination/common/timer_record.h"
#include "coordination/inspection/declared_list_call.h"
#include "coordination/queue/error_tally.h"
#include "coordination/queue/on_dead.h"
#include "coordination/queue/queue_call.h"
#include "coordination/queue/queue_commands.h"
#include "coordination/queue/queue_settings.h"
#include "coordination/queue/queues.h"
#include "coordination/queue/task_description.h"
#include "coordination/work/declaration.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_refusals.h"

namespace conclave::coordination {
namespace {

using keyspace::GrpcCode;

v1::QueueDescription describe(InspectionHost& host, const std::string& name, size_t troubles_max) {
  const Queues& queues = host.queues();
  const keyspace::KeyspaceView view(host.keyspace());
  const Instant now = host.now();
  v1::QueueDescription out;
  out.set_name(name);
  *out.mutable_settings() = queues.settings_of(view, name);
  const std::string dead = item_key(dead_letter_queue_name(name), {});
  const std::string end = claim_prefix_end(dead);
  out.set_result_bytes(view.task_outputs().of_queue(name).results);
  if (out.settings().keep_result_ms() > 0) out.set_result_limit_bytes(queues.result_room(view).limit_of(name));
  out.set_on_dead_setter(to_text(setter_of_on_dead(view, name)));
  out.set_on_dead_suspension(suspension_of_on_dead(host.backend(), name, out.settings().on_dead()));
  out.set_is_open(is_open(view, name));
  out.set_must_choose_openness(out.is_open() && !out.settings().has_open() && may_close_queues(view));
  out.set_dead_letters_are_a_pool(is_pool(view, dead_letter_queue_name(name)));
  out.set_lacks_dead_letters(!view.namespaces().owns_dead_letters(name));
  if (!out.lacks_dead_letters() && !out.dead_letters_are_a_pool())
    out.set_dead(view.count(keyspace::KeyRange::of(dead, end)));
  const std::optional<Queues::Summary> summary = queues.summary(name);
  if (!summary) {
    // A list does not wait for a large queue to load. Until then, all its keys count as waiting.
    const std::string tasks = item_key(name, {});
    out.set_waiting(view.count(keyspace::KeyRange::of(tasks, claim_prefix_end(tasks))));
    return out;
  }
  const Queues::WaitReason why = queues.wait_reason(now, view, name);
  out.set_wait_reason(std::string(why.reason));
  out.set_wait_message(std::string(why.message));
  out.set_waiting(static_cast<int64_t>(summary->waiting));
  out.set_running(static_cast<int64_t>(summary->running));
  out.set_later(static_cast<int64_t>(summary->delayed));
  out.set_retrying(static_cast<int64_t>(summary->retrying));
  out.set_blocked(static_cast<int64_t>(summary->blocked));
  for (std::string& task : queues.find_cycle(view, name)) out.add_cycle(std::move(task));
  out.set_plain_puts(static_cast<int64_t>(summary->plain_puts));
  out.set_failing_for_ms(to_milliseconds(queues.failing_for(now, name)));
  out.set_workers(static_cast<int64_t>(summary->workers));
  out.set_workers_without_permission(static_cast<int64_t>(summary->workers_without_permission));
  add_troubles(queues.workers_set_aside(now, name), troubles_max, *out.mutable_set_aside());
  out.set_oldest_ms(to_milliseconds(summary->longest_wait(now)));
  const std::string owned = ownership_key(name, summary->longest_running_task);
  const auto owner = summary->longest_running_task.empty() ? std::nullopt : view.get(owned);
  if (!owner) return out;
  v1::TaskDescription& longest_running_task = *out.mutable_longest();
  longest_running_task.set_task(summary->longest_running_task);
  longest_running_task.set_state(v1::RUNNING);
  longest_running_task.set_worker(std::string(owner_value_of(owner->value).worker));
  longest_running_task.set_token(owner->create.value());
  longest_running_task.set_session(owner->lease.value());
  longest_running_task.set_for_ms(to_milliseconds(queues.age_of(now, owner->create)));
  return out;
}

void add_queue_settings(const keyspace::View& view, ByteView queue, const v1::QueueSettings& settings,
                        CommandBuilder& command) {
  const std::string key = queue_key(queue);
  if (const std::optional<keyspace::KeyValue> present = view.get(key)) {
    // Each worker that registers rewrites the key, so its revision would be a poor guard.
    command.if_value(key, present->value).put(key, encode(settings), {});
    if (settings.has_open()) add_openness(view, queue, settings.open(), command);
  } else {
    add_new_queue(view, queue, encode(settings), settings.open(), command);
  }
  add_queue_sequencer_write(command);
}

// Returns why the setting `open` cannot have that value, or an empty string.
std::string_view fault_of_openness(const keyspace::View& view, ByteView queue, const v1::QueueSettings& settings) {
  if (!settings.has_open()) return {};
  if (!settings.open()) {
    return may_close_queues(view) ? ""
                                  : "a queue can be closed once the cluster has feature level 13: upgrade every "
                                    "server, and see `conclave setting`";
  }
  const ByteView owner = view.closed_queues().owner_below(queue);
  return owner.empty() || owner == queue ? "" : "the dead tasks of a closed queue cannot be open: open that queue";
}

// The base of the calls that can give a queue the setting `on_dead`.
template <class Request>
class OnDeadCall : public QueueCall<Request> {
 public:
  using QueueCall<Request>::QueueCall;

 protected:
  [[nodiscard]] std::string present_on_dead() {
    return this->queues().settings_of(this->view(), this->queue()).on_dead();
  }
  // Returns whether the request names the target that the queue has already.
  [[nodiscard]] bool repeats_on_dead() {
    const std::string& target = this->request().settings().on_dead();
    return !target.empty() && target == present_on_dead();
  }
  [[nodiscard]] v1::QueueDescription::Suspension suspension() {
    return suspension_of_on_dead(this->host().backend(), this->queue(), present_on_dead());
  }
  // Returns whether the request repeats the setting, and would give it another setter who has the permissions.
  [[nodiscard]] bool can_take_over() {
    return repeats_on_dead() && feature_level_of(this->view()) >= kSettersFeatureLevel &&
           this->caller_name() != setter_of_on_dead(this->view(), this->queue()) &&
           !denial_of_on_dead(this->host().check_caller(), this->queue(), present_on_dead());
  }
  // Services declare their queues again and again, and two users must not keep taking the setting from each other.
  [[nodiscard]] bool adopts_on_dead() {
    return can_take_over() && (setter_of_on_dead(this->view(), this->queue()).empty() ||
                               suspension() == v1::QueueDescription::NO_PERMISSION);
  }
  void add_takeover(CommandBuilder& command) {
    if (const std::optional<keyspace::KeyValue> declared = this->view().get(queue_key(this->queue())))
      command.if_value(declared->key, declared->value);
    add_setter_of_on_dead(this->view(), this->queue(), this->caller_name(), command);
  }
  // Checks the target, declares its queue, and makes the caller the setter. Returns false if it has ended the call.
  [[nodiscard]] bool add_on_dead(const std::string& target, CommandBuilder& command) {
    const keyspace::KeyspaceView state = this->view();
    add_setter_of_on_dead(state, this->queue(), target.empty() ? "" : this->caller_name(), command);
    if (target.empty()) return true;
    if (!this->check(denial_of_on_dead(this->host().check_caller(), this->queue(), target)) ||
        !this->check(refusal_of_on_dead(state, this->queue(), target)))
      return false;
    if (const std::optional<keyspace::KeyValue> declared = state.get(queue_key(target))) {
      command.if_create_revision(declared->key, declared->create);
      return true;
    }
    if (!this->host().reserve_queue(target)) {
      this->fail(native_error(kTooManyQueues));
      return false;
    }
    add_new_queue(state, target, kNoQueueSettings, false, command);
    return true;
  }
};

// The base of Create and Update.
template <class Request>
class QueueSettingsCall : public OnDeadCall<Request> {
 public:
  using OnDeadCall<Request>::OnDeadCall;

 protected:
  // Returns whether an unchanged `on_dead` is to be treated as a new one.
  [[nodiscard]] virtual bool renews_on_dead() { return false; }
  // A service that repeats its settings must be able to start under a full quota.
  [[nodiscard]] bool may_skip_write() const override { return only_adopts_; }
  // Stores the settings, and calls done() when they are in force.
  void store(const v1::QueueSettings& settings, CommandBuilder command = {}) {
    std::string_view fault = validate_settings(settings);
    if (fault.empty()) fault = fault_of_openness(this->view(), this->queue(), this->request().settings());
    if (!this->check(fault.empty(), fault)) return;
    const std::string text = encode(settings);
    const std::optional<keyspace::KeyValue> declared = this->view().get(queue_key(this->queue()));
    stored_ = decode_queue_settings(text);
    const bool sets_on_dead = settings.on_dead() != this->present_on_dead() || renews_on_dead();
    const bool is_unchanged = declared && declared->value == text && !sets_on_dead;
    only_adopts_ = is_unchanged && this->adopts_on_dead();
    if (is_unchanged && !only_adopts_) return this->done();
    if (sets_on_dead && !this->add_on_dead(settings.on_dead(), command)) return;
    if (only_adopts_) {
      this->add_takeover(command);
    } else {
      add_queue_settings(this->view(), this->queue(), settings, command);
    }
    this->write_command(command.build());
  }
  [[nodiscard]] const v1::QueueSettings& stored() const { return stored_; }

 private:
  v1::QueueSettings stored_;
  bool only_adopts_ = false;
};

class CreateQueueCall final : public QueueSettingsCall<v1::CreateQueue> {
 public:
  using QueueSettingsCall::QueueSettingsCall;

 protected:
  bool run_step(uint32_t&) override {
    const std::string_view fault = validate_settings(request().settings());
    if (!check(fault.empty(), fault) || !check(refusal_of_queue(view(), queue()))) return true;
    existed_ = is_queue(view(), queue());
    v1::QueueSettings present = queues().settings_of(view(), queue());
    // The first explicit choice of open or closed is no conflict with the default.
    if (request().settings().has_open() && !present.has_open()) present.set_open(request().settings().open());
    v1::QueueSettings wanted = present;
    wanted.MergeFrom(request().settings());
    wanted.set_paused(present.paused() || wanted.paused());
    // A service creates its queue at each start, and must neither undo nor trip over what an operator has done since.
    const bool is_repeated = text_without_pause(wanted) == text_without_pause(present) ||
                             text_without_pause(request().settings()) == kNoQueueSettings;
    if (!existed_ && !host().reserve_queue(queue())) {
      fail(native_error(kTooManyQueues));
    } else if (existed_ && is_repeated) {
      store(present);
    } else if (has_no_settings(present) && wanted.open() == present.open()) {
      store(wanted);
    } else {
      fail(native_error(GrpcCode::kFailedPrecondition, reason::kQueueDiffers,
                        fmt::format("the queue {} has other settings: {}", queue(), encode(present))));
    }
    return true;
  }
  void done() override {
    v1::QueueCreated created;
    created.set_existed(existed_);
    *created.mutable_settings() = stored();
    answer(created.SerializeAsString());
  }

 private:
  [[nodiscard]] static std::string text_without_pause(v1::QueueSettings settings) {
    settings.clear_paused();
    return encode(std::move(settings));
  }
  // An operator may open a queue before the program that gives the other settings has first run.
  [[nodiscard]] static bool has_no_settings(v1::QueueSettings settings) {
    settings.clear_open();
    return text_without_pause(std::move(settings)) == kNoQueueSettings;
  }

  bool existed_ = false;
};

class DeclareQueueCall final : public OnDeadCall<v1::DeclareQueue> {
 public:
  using OnDeadCall::OnDeadCall;

 protected:
  bool run_step(uint32_t&) override {
    v1::QueueSettings news = declared();
    const std::string_view fault = validate_settings(news);
    if (!check(fault.empty(), fault) || !check(refusal_of_queue(view(), queue()))) return true;
    const bool exists = is_queue(view(), queue());
    in_force_ = queues().settings_of(view(), queue());
    CommandBuilder command;
    plan_ = plan_declaration(view(), queue(), request().declarer(), exists ? &in_force_ : nullptr, news, command);
    if (adopts_on_dead()) {
      add_takeover(command);
      plan_.write = std::max(plan_.write, DeclarationPlan::Write::kRecordOnly);
    }
    if (plan_.write == DeclarationPlan::Write::kNone) {
      done();
    } else if (may_skip_write()) {
      write_command(command.build());
    } else if (!exists && !host().reserve_queue(queue())) {
      fail(native_error(kTooManyQueues));
    } else {
      apply(news);
      if (in_force_.on_dead() != present_on_dead() && !add_on_dead(in_force_.on_dead(), command)) return true;
      add_queue_settings(view(), queue(), in_force_, command);
      write_command(command.build());
    }
    return true;
  }
  [[nodiscard]] bool may_skip_write() const override { return plan_.write == DeclarationPlan::Write::kRecordOnly; }
  void done() override {
    v1::QueueSettings wanted = in_force_;
    wanted.MergeFrom(declared());
    v1::Declared out;
    if (plan_.drops_settings || encode(wanted) != encode(in_force_)) out.set_other_settings(encode(in_force_));
    answer(out.SerializeAsString());
  }

 private:
  [[nodiscard]] v1::QueueSettings declared() {
    v1::QueueSettings settings = request().settings();
    settings.clear_paused();
    // A service must be able to start while the servers are being upgraded. Its next start then closes the queue.
    if (!fault_of_openness(view(), queue(), settings).empty()) settings.clear_open();
    if (feature_level_of(view()) < kAwaitingTasksFeatureLevel) settings.clear_on_dead();
    return settings;
  }
  // If the first back-off would exceed the longest, the one that was changed last wins.
  void apply(const v1::QueueSettings& news) {
    in_force_.MergeFrom(news);
    if (!in_force_.has_backoff_max_ms() || in_force_.backoff_ms() <= in_force_.backoff_max_ms()) return;
    const bool is_code_newer = last_declaration(view(), queue()).has_value();
    const uint64_t both = news.has_backoff_ms() == is_code_newer ? in_force_.backoff_ms() : in_force_.backoff_max_ms();
    in_force_.set_backoff_ms(both);
    in_force_.set_backoff_max_ms(both);
  }

  v1::QueueSettings in_force_;
  DeclarationPlan plan_;
};

class UpdateQueueCall final : public QueueSettingsCall<v1::UpdateQueue> {
 public:
  using QueueSettingsCall::QueueSettingsCall;

 protected:
  bool run_step(uint32_t&) override {
    if (!check_queue()) return true;
    v1::QueueSettings settings = queues().settings_of(view(), queue());
    settings.MergeFrom(request().settings());
    CommandBuilder command;
    const bool has_workers = queues().summary(queue()).value_or(Queues::Summary()).workers > 0;
    add_change_after_rollback(view(), queue(), has_workers, request().settings(), command);
    store(settings, std::move(command));
    return true;
  }
  // An operator who sets a suspended `on_dead` again must either cure it or learn why not.
  bool renews_on_dead() override {
    return can_take_over() || (repeats_on_dead() && suspension() != v1::QueueDescription::NOT_SUSPENDED);
  }
  void done() override {
    v1::QueueUpdated updated;
    *updated.mutable_settings() = stored();
    answer(updated.SerializeAsString());
  }
};

class DescribeQueueCall final : public QueueCall<v1::DescribeQueue> {
 public:
  using QueueCall::QueueCall;

 protected:
  bool run_step(uint32_t& units) override {
    if (!check_queue()) return true;
    if (!queues().is_current() || !queues().summary(queue())) {
      spend_budget(units, units);
      return false;  // the index is behind, so try again in the next turn
    }
    const bool has_errors = request().with_errors() && host().check_caller().may_read_below(queue());
    if (has_errors && !count_errors(units)) return false;
    v1::QueueDescription out = describe(host(), queue(), kTroublesDescribedMax);
    if (has_errors && tally_) {
      for (v1::ErrorCount& counts : tally_->commonest()) *out.add_errors() = std::move(counts);
    }
    if (request().with_history()) {
      for (const AttemptHistory::Counts& counts : queues().attempts_by_minute(host().now(), queue())) {
        v1::AttemptCounts& minute = *out.add_history();
        minute.set_done(counts.done);
        minute.set_failed(counts.failed);
        minute.set_unknown(counts.is_unknown);
      }
    }
    answer(out.SerializeAsString());
    return true;
  }

 private:
  [[nodiscard]] bool count_errors(uint32_t& units) {
    if (!tally_) tally_.emplace(view(), queue());
    while (units > 0) {
      spend_budget(units, kTasksPerStep);
      if (tally_->step(host().keyspace(), kTasksPerStep)) return true;
    }
    return false;
  }

  std::optional<ErrorTally> tally_;
};

class DeleteQueueCall final : public QueueCall<v1::DeleteQueue> {
 public:
  using QueueCall::QueueCall;

 protected:
  bool run_step(uint32_t& units) override {
    if (!check_queue()) return true;
    const std::optional<Queues::Summary> summary = queues().summary(queue());
    if (!summary) {
      spend_budget(units, units);
      return false;
    }
    if (summary->workers > 0 || summary->running > 0) {
      fail(native_error(GrpcCode::kFailedPrecondition, reason::kInUse,
                        fmt::format("queue '{}' is in use (workers: {}, running tasks: {})", queue(), summary->workers,
                                    summary->running)));
    } else if (const std::string sender = sender_of_dead_tasks(view(), queue()); !sender.empty()) {
      fail(native_error(
          GrpcCode::kFailedPrecondition, reason::kInUse,
          fmt::format("the queue '{}' gets the dead tasks of '{}': first change that one's on_dead", queue(), sender)));
    } else {
      write_command(encode_delete_queue(view(), queue()));
    }
    return true;
  }
  void on_name_conflict(const keyspace::Reply& reply, const DetailedRefusal& /*conflict*/) override {
    const bool is_dead = reply.owner_size > queue().size();
    fail(native_error(
        GrpcCode::kFailedPrecondition, reason::kInUse,
        fmt::format("the queue '{0}' still has {1}tasks, such as '{2}': first run `conclave queue purge "
                    "{0}{3}`",
                    queue(), is_dead ? "dead " : "", to_short_text(reply.body), is_dead ? " --dead" : "")));
  }
  void done() override { answer(v1::QueueDeleted().SerializeAsString()); }
};

class ListQueuesCall final : public DeclaredListCall<v1::ListQueues, v1::QueueList> {
 public:
  explicit ListQueuesCall(InspectionHost& host) : DeclaredListCall(host, keyspace::Limit::kQueues) {}

 protected:
  bool is_index_current() override { return host().queues().is_current(); }
  void add(const std::string& name, v1::QueueList& list) override {
    *list.add_queues() = describe(host(), name, kTroublesListedMax);
  }
};

}  // namespace

constinit const InspectionFactory kDescribeQueue = make_inspection<DescribeQueueCall>;
constinit const InspectionFactory kListQueues = make_inspection<ListQueuesCall>;
constinit const InspectionFactory kCreateQueue = make_inspection<CreateQueueCall>;
constinit const InspectionFactory kDeclareQueue = make_inspection<DeclareQueueCall>;
constinit const InspectionFactory kUpdateQueue = make_inspection<UpdateQueueCall>;
constinit const InspectionFactory kDeleteQueue = make_inspection<DeleteQueueCall>;

}  // namespace conclave::coordination
