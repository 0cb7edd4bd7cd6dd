#include "coordination/schedule/schedule_calls.h"

#include <cctype>
#include <optional>
#include <string>
#include <utility>

#include <fmt/format.h>

#include "base/feature_levels.h"
#include "base/key_layout.h"
#include "base/to_text.h"
#include "coordination/common/namespace_room.h"
#include "coordination/common/recipe.h"
#include "coordination/names/name_owners.h"
#include "coordination/schedule/firing.h"
#include "coordination/schedule/runs.h"
#include "coordination/schedule/schedule_description.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"
#include "coordination/work/queue_refusals.h"

namespace conclave::coordination {
namespace {

using keyspace::GrpcCode;

constexpr Refusal kTooManySchedules{GrpcCode::kResourceExhausted, reason::kTooManySchedules,
                                    "the namespace has reached its limit of schedules: remove unused ones with "
                                    "`conclave schedule delete`"};
constexpr Duration kSchedulePollInterval = std::chrono::milliseconds(50);
// A change of the times waits this long for a run that is due, which the leader settles within moments unless it
// cannot.
constexpr Duration kDueRunWaitMax = std::chrono::milliseconds(2500);
constexpr uint32_t kNextRunsDefault = 3;
constexpr uint32_t kNextRunsMax = 100;

void merge_settings(const v1::ScheduleSettings& settings, ScheduleDefinition& definition) {
  if (settings.has_expression()) definition.expression = settings.expression();
  if (settings.has_time_zone()) definition.time_zone = settings.time_zone();
  if (settings.has_queue()) definition.queue = settings.queue();
  if (settings.has_value()) definition.value = settings.value();
  if (settings.has_late_max_ms()) definition.late_max_ms = settings.late_max_ms();
  if (settings.has_start_within_ms()) definition.start_within_ms = settings.start_within_ms();
  if (settings.has_allow_overlap()) definition.allows_overlap = settings.allow_overlap();
  if (settings.has_paused()) definition.is_paused = settings.paused();
}

// Returns what is wrong with the definition, or an empty string.
std::string fault_of_definition(const ScheduleDefinition& definition, int64_t now) {
  if (definition.queue.empty()) return "a schedule needs a queue";
  if (const auto why = validate_queue_name(definition.queue)) return fmt::format("the queue is not valid: {}", *why);
  if (definition.value.size() > kTaskBytesMax) return "a task's value has at most 64 KiB";
  if (definition.late_max_ms != 0 && (definition.late_max_ms < kLateMsMin || definition.late_max_ms > kLateMsMax))
    return "the longest lateness (late_max_ms) is from one second to a year, or 0 for no limit";
  if (definition.start_within_ms != 0 &&
      (definition.start_within_ms < kLateMsMin || definition.start_within_ms > kLateMsMax))
    return "the time for a run to start (start_within_ms) is from one second to a year, or 0 for no limit";
  const auto recurrence = calendar::Recurrence::parse(definition.expression, definition.time_zone);
  if (!recurrence) return recurrence.error().message;
  if (recurrence->next_after(now)) return {};
  return fmt::format("the expression never fires, because the clocks of {} skip all its times", definition.time_zone);
}

// Case and the amount of space mean nothing in an expression.
std::string words_of_expression(std::string_view expression) {
  std::string words;
  bool follows_space = false;
  for (const unsigned char each : expression) {
    const bool is_space = std::isspace(each) != 0;
    if (!is_space && follows_space && !words.empty()) words += ' ';
    if (!is_space) words += static_cast<char>(std::tolower(each));
    follows_space = is_space;
  }
  return words;
}

// Returns the first instant that the progress has not settled, or INT64_MAX if there is none.
int64_t next_unsettled(const ScheduleDefinition& definition, const ScheduleProgress& progress) {
  const auto recurrence = calendar::Recurrence::parse(definition.expression, definition.time_zone);
  return recurrence ? recurrence->next_after(settled_under(*recurrence, progress)).value_or(INT64_MAX) : INT64_MAX;
}

// Returns the key of a task that a deleted schedule of this name has left in the queue, or an empty string.
std::string task_left_behind(const keyspace::View& view, const std::string& name, const std::string& queue) {
  const std::string prefix = item_key(queue, run_prefix_of(name));
  std::string found;
  view.scan(keyspace::KeyRange::of(prefix, claim_prefix_end(prefix)), 1, [&found](const keyspace::KeyValue& key) {
    found = key.key;
    return false;
  });
  return found;
}

std::string_view first_difference(const ScheduleDefinition& a, const ScheduleDefinition& b) {
  if (a.expression != b.expression) return "another expression";
  if (a.time_zone != b.time_zone) return "another time zone";
  if (a.queue != b.queue) return "another queue";
  if (a.value != b.value) return "another value";
  if (a.late_max_ms != b.late_max_ms) return "another limit on lateness";
  if (a.start_within_ms != b.start_within_ms) return "another limit on the start of a run";
  return a.allows_overlap != b.allows_overlap ? "another rule for overlapping runs" : "";
}

// The base of the calls whose request names one schedule. Its check functions end the call if they return false.
template <class Request>
class ScheduleCall : public ReadModifyWriteCall {
 public:
  using ReadModifyWriteCall::ReadModifyWriteCall;
  void on_timer(Instant /*now*/) final { begin(); }

 protected:
  // It must answer, fail or write.
  virtual void act(std::optional<StoredSchedule> stored) = 0;

  [[nodiscard]] const Request& request() const { return request_; }
  [[nodiscard]] const std::string& name() const { return request_.name(); }
  [[nodiscard]] int64_t wall_seconds() const { return schedule_time_of(host().backend().wall_milliseconds()); }
  bool refuse(const Refusal& refusal) {
    fail(native_error(refusal));
    return false;
  }
  void refuse_as_missing() {
    refuse({GrpcCode::kNotFound, reason::kNoSchedule, fmt::format("there is no schedule {}", name())});
  }
  // Otherwise the caller could have tasks put with the creator's permission.
  [[nodiscard]] bool check_caller_may_put(const std::string& queue) {
    access::Check caller = host().check_caller();
    return caller.require_write_below(queue).allows() || refuse(refusal_of(caller.error()));
  }
  [[nodiscard]] v1::ScheduleDescription describe(const StoredSchedule& stored, size_t next_runs) {
    v1::ScheduleDescription out = describe_schedule(host().backend(), name(), stored, next_runs);
    out.set_values_hidden(!host().check_caller().may_read_below(name()));
    if (!out.values_hidden()) out.mutable_settings()->set_value(stored.definition.value);
    if (!stored.progress.last_task.empty() && host().check_caller().may_read_below(name_of(stored.progress.last_task)))
      out.mutable_last_run()->set_error(error_of_last_run(view(), stored.progress));
    return out;
  }

 private:
  void on_request(ByteView message) final {
    if (!parse_request(message, request_)) return;
    const std::string_view fault = validate_schedule_name(name());
    if (!fault.empty()) return fail(native_error(GrpcCode::kInvalidArgument, reason::kInvalidName, fault));
    read();
  }
  bool run_step(uint32_t& /*units*/) final {
    act(find_schedule(view(), name()));
    return true;
  }

  Request request_;
};

// The base of Create and Update.
template <class Request>
class ScheduleChangeCall : public ScheduleCall<Request> {
 public:
  using ScheduleCall<Request>::ScheduleCall;

 protected:
  // Says what the request has spelled out, as opposed to what it keeps from the stored definition.
  struct Given {
    bool queue = false;
    bool value = false;
    bool takes_over = false;
  };
  // Decides the setters of the new definition. Ends the call and returns false if the change would send the value to a
  // queue that was chosen by somebody who may not read it.
  [[nodiscard]] bool check_setters(const ScheduleDefinition& before, const Given& given, ScheduleDefinition& wanted) {
    const SessionsBackend& backend = this->host().backend();
    const std::string caller = this->caller_name();
    const bool changes_queue = wanted.queue != before.queue;
    const bool changes_value = wanted.value != before.value;
    const bool is_stopped = !may_fire(backend, this->name(), before);
    const bool may_read = this->host().check_caller().may_read_below(this->name());
    ScheduleSetters& setters = wanted.setters = before.setters;
    if (given.queue && given.value && (changes_queue || changes_value || is_stopped)) {
      setters = {.of_queue = caller, .of_value = caller};
    } else {
      if (changes_value) setters.of_value = caller;
      // A takeover alone is no consent: an operator who replaces a deleted creator has not looked at the queue.
      if (changes_queue || (may_read && given.queue && is_stopped)) setters.of_queue = caller;
    }
    // A new value does no harm to a schedule that is stopped already, since that stays so until a reader names its
    // queue.
    const bool must_run = changes_queue || given.takes_over || (changes_value && !is_stopped);
    if (must_run && is_suspended(backend, this->name(), wanted)) {
      return this->refuse(
          {GrpcCode::kPermissionDenied, reason::kPermissionDenied,
           changes_value || may_read
               ? fmt::format("the queue {} was chosen by '{}', who may not read the schedule: to send the value there, "
                             "name the queue too",
                             wanted.queue, to_text(setters.of_queue))
               : fmt::format("choosing the queue for another user's value needs the permission to read below {}/: or "
                             "else give both the queue and a value",
                             this->name())});
    }
    if (feature_level_of(this->view()) < kSettersFeatureLevel) setters = {};
    return true;
  }
  [[nodiscard]] bool check_definition(const ScheduleDefinition& definition) {
    const std::string fault = fault_of_definition(definition, this->wall_seconds());
    return this->check(fault.empty(), fault) && this->check_caller_may_put(definition.queue);
  }
  void store(const std::optional<StoredSchedule>& before, StoredSchedule wanted) {
    existed_ = before.has_value();
    const ScheduleDefinition& definition = wanted.definition;
    const bool changes_times = before && (definition.expression != before->definition.expression ||
                                          definition.time_zone != before->definition.time_zone);
    if (changes_times && waits_for_due_run(*before)) return;
    if (before) adapt_tracking(*before, wanted);
    if (changes_times) count_overtaken_run(*before, wanted);
    // An instant that was not due under the old rule must not be made up, but one that was is still owed.
    const bool adds_past_instants = changes_times && next_unsettled(definition, wanted.progress) <
                                                         next_unsettled(before->definition, before->progress);
    if (!before || adds_past_instants || (before->definition.is_paused && !definition.is_paused)) {
      wanted.progress.begins_anew = true;
      wanted.progress.is_restored = false;
    }
    is_changed_ = !before || definition != before->definition || wanted.progress != before->progress;
    stored_ = wanted;
    if (!is_changed_) return done();
    CommandBuilder command;
    if (!before || definition.queue != before->definition.queue) {
      if (!check_queue(definition.queue)) return;
      add_schedule_queue(this->view(), definition.queue, command);
    }
    command.put(schedule_key(this->name()), encode(definition), {});
    add_schedule_progress(this->name(), wanted.written_at, wanted.progress, command);
    this->write_command(command.build());
  }

 private:
  void adapt_tracking(const StoredSchedule& before, StoredSchedule& wanted) {
    RunTracking& tracking = wanted.progress.tracking;
    const bool changes_queue = wanted.definition.queue != before.definition.queue;
    if (changes_queue) remember_earlier_queues(this->view(), this->name(), before, wanted);
    if (changes_queue || wanted.definition.start_within_ms == 0) tracking.unstarted_from = 0;
    if (wanted.definition.time_zone != before.definition.time_zone) tracking.settled_local = 0;
  }
  // A change must not overtake a run that is due under the old rule, since that would neither fire nor be counted.
  [[nodiscard]] bool waits_for_due_run(const StoredSchedule& before) {
    if (before.definition.is_paused || before.progress.waits_for_leader()) return false;
    const int64_t due = next_unsettled(before.definition, before.progress);
    if (!awaited_run_ && due <= this->wall_seconds() + 1) {
      awaited_run_ = due;
      wait_until_ = this->host().now() + kDueRunWaitMax;
    }
    if (awaited_run_ != due || this->host().now() >= wait_until_) return false;
    this->host().set_timer(this->host().now() + kSchedulePollInterval);
    return true;
  }
  // The wait runs out if the leader cannot fire, as when the clocks disagree.
  void count_overtaken_run(const StoredSchedule& before, StoredSchedule& wanted) const {
    const int64_t due = next_unsettled(before.definition, before.progress);
    if (awaited_run_ == due && next_unsettled(wanted.definition, wanted.progress) != due)
      count_skipped(v1::SkippedRuns::MISSED, 1, due, wanted.progress);
  }
  [[nodiscard]] bool check_queue(const std::string& queue) {
    const keyspace::KeyspaceView state = this->view();
    const bool are_together = state.namespaces().of_name(queue) == state.namespaces().of_name(this->name());
    if (!this->check(are_together, "a schedule and its queue must belong to one namespace, so that they move together"))
      return false;
    if (!this->check(refusal_of_queue(state, queue))) return false;
    return is_queue(state, queue) || room_for(state, keyspace::Limit::kQueues, queue) > 0 ||
           this->refuse(kTooManyQueues);
  }
  void done() final {
    v1::ScheduleChanged response;
    response.set_existed(existed_);
    response.set_changed(is_changed_);
    *response.mutable_schedule() = this->describe(stored_, kNextRunsDefault);
    this->answer(response.SerializeAsString());
  }

  std::optional<int64_t> awaited_run_;
  Instant wait_until_{};
  StoredSchedule stored_;
  bool existed_ = false;
  bool is_changed_ = false;
};

class CreateScheduleCall final : public ScheduleChangeCall<v1::CreateSchedule> {
 public:
  using ScheduleChangeCall::ScheduleChangeCall;

 protected:
  void act(std::optional<StoredSchedule> stored) override {
    StoredSchedule wanted = stored.value_or(StoredSchedule());
    // Being paused is a state, which a service that declares its schedule at each start must not change.
    wanted.definition = {.time_zone = std::string(calendar::kUtc),
                         .is_paused = wanted.definition.is_paused,
                         .creator = stored ? stored->definition.creator : caller_name()};
    ScheduleDefinition& definition = wanted.definition;
    merge_settings(request().settings(), definition);
    if (!check_definition(definition)) return;
    if (!stored) {
      wanted.progress.last_task = task_left_behind(view(), name(), definition.queue);
    } else if (words_of_expression(definition.expression) == words_of_expression(stored->definition.expression)) {
      definition.expression = stored->definition.expression;
    }
    if (!host().backend().may_put_tasks(definition.creator, definition.queue)) definition.creator = caller_name();
    const std::string_view difference = stored ? first_difference(stored->definition, definition) : "";
    if (stored && difference.empty() && definition.is_paused) definition.is_paused = stored->definition.is_paused;
    if (!stored && room_for(view(), keyspace::Limit::kSchedules, name()) <= 0) {
      refuse(kTooManySchedules);
    } else if (!difference.empty() && !request().replace()) {
      refuse({GrpcCode::kFailedPrecondition, reason::kScheduleDiffers,
              fmt::format("the schedule {} exists, and has {}: to change it, create it with the option `replace`",
                          name(), difference)});
    } else if (check_setters(stored ? stored->definition : ScheduleDefinition(), {.queue = true, .value = true},
                             definition)) {
      store(stored, std::move(wanted));
    }
  }
};

class UpdateScheduleCall final : public ScheduleChangeCall<v1::UpdateSchedule> {
 public:
  using ScheduleChangeCall::ScheduleChangeCall;

 protected:
  void act(std::optional<StoredSchedule> stored) override {
    if (!stored) return refuse_as_missing();
    StoredSchedule wanted = *stored;
    merge_settings(request().settings(), wanted.definition);
    if (request().take_over()) wanted.definition.creator = caller_name();
    if (request().reset()) wanted.progress.is_reset = true;
    // A schedule can be paused whatever is wrong with it.
    ScheduleDefinition paused = stored->definition;
    paused.is_paused = true;
    const bool only_pauses = wanted.definition == paused && !request().reset();
    if (!only_pauses && wanted.definition.creator.empty()) wanted.definition.creator = caller_name();
    const Given given{.queue = request().settings().has_queue(),
                      .value = request().settings().has_value(),
                      .takes_over = request().take_over()};
    if (only_pauses ||
        (check_definition(wanted.definition) && check_setters(stored->definition, given, wanted.definition)))
      store(stored, std::move(wanted));
  }
};

class RunScheduleCall final : public ScheduleCall<v1::RunSchedule> {
 public:
  using ScheduleCall::ScheduleCall;

 protected:
  void act(std::optional<StoredSchedule> stored) override {
    if (!stored) return refuse_as_missing();
    auto& [definition, progress, written_at] = *stored;
    if (!check_caller_may_put(definition.queue) || !check_no_obstacle(definition)) return;
    if (would_overlap(view(), definition, progress)) {
      refuse({GrpcCode::kFailedPrecondition, reason::kInUse,
              fmt::format("the run before is not finished: wait for the task {}, or cancel it", progress.last_task)});
      return;
    }
    run_.set_queue(definition.queue);
    run_.set_task(fmt::format("{}-manual-{}", scheduled_task_name(name(), wall_seconds()), ++progress.manual_runs));
    CommandBuilder command;
    add_schedule_queue(view(), definition.queue, command);
    add_scheduled_task(definition, item_key(run_.queue(), run_.task()), progress, command);
    add_schedule_progress(name(), written_at, progress, command);
    write_command(command.build());
  }
  void done() override { answer(run_.SerializeAsString()); }

 private:
  // The gate refuses the write if the quota is full or the namespace is closed, and knows the right words for that.
  [[nodiscard]] bool check_no_obstacle(const ScheduleDefinition& definition) {
    if (is_suspended(host().backend(), name(), definition)) {
      return refuse({GrpcCode::kPermissionDenied, reason::kPermissionDenied,
                     "the user who chose the schedule's queue may not read its value. Give it another queue or, if "
                     "that queue's readers should get the value, name it again with `conclave schedule set --queue`"});
    }
    if (!may_fire(host().backend(), name(), definition)) {
      return refuse({GrpcCode::kPermissionDenied, reason::kPermissionDenied,
                     "the schedule's creator may not write to its queue; `conclave schedule set --take-over` makes "
                     "you the creator"});
    }
    const SkipCause obstacle = obstacle_of(host().backend(), name(), definition);
    // If plain keys are the obstacle, the command's guard names one of them.
    if (obstacle == v1::SkippedRuns::NO_QUEUE) {
      return check(refusal_of_queue(view(), definition.queue)) &&
             (room_for(view(), keyspace::Limit::kQueues, definition.queue) > 0 || refuse(kTooManyQueues));
    }
    return obstacle != v1::SkippedRuns::QUEUE_FULL ||
           refuse({GrpcCode::kResourceExhausted, reason::kQueueFull, "a queue holds at most 1,000,000 tasks"});
  }

  v1::ScheduleRun run_;
};

class DeleteScheduleCall final : public ScheduleCall<v1::DeleteSchedule> {
 public:
  using ScheduleCall::ScheduleCall;

 protected:
  void act(std::optional<StoredSchedule> stored) override {
    if (!stored) return refuse_as_missing();
    write_command(CommandBuilder().erase(schedule_key(name())).erase_record(schedule_record_key(name())).build());
  }
  void done() override { answer({}); }
};

class DescribeScheduleCall final : public ScheduleCall<v1::DescribeSchedule> {
 public:
  using ScheduleCall::ScheduleCall;

 protected:
  void act(std::optional<StoredSchedule> stored) override {
    if (!check(request().next_runs() <= kNextRunsMax, "at most 100 next runs are listed")) return;
    if (!stored) return refuse_as_missing();
    const uint32_t next_runs = request().next_runs() == 0 ? kNextRunsDefault : request().next_runs();
    answer(describe(*stored, next_runs).SerializeAsString());
  }
};

class ListSchedulesCall final : public InspectionCall {
 public:
  using InspectionCall::InspectionCall;

 private:
  static constexpr uint32_t kExaminedMax = 10'000;
  static constexpr uint32_t kNamesPerStep = 32;
  static constexpr uint32_t kWorkUnitsPerName = 16;

  void on_request(ByteView message) override {
    if (!parse_request(message, request_) || !check_page(request_)) return;
    next_key_ = std::max(schedule_key(request_.prefix()), schedule_key(request_.after()) + '\0');
    read();
  }
  // Any number of names can be hidden from the caller, so one page may take many steps.
  bool run_step(uint32_t& units) override {
    const access::Check caller = host().check_caller();
    const std::string end = claim_prefix_end(kScheduleKeyPrefix);
    bool has_ended = false;
    const auto visit = [&](const keyspace::KeyValue& key) {
      const std::string name(key.key.substr(kScheduleKeyPrefix.size()));
      has_ended = !name.starts_with(request_.prefix()) || (caller.may_list(name) && !add(name));
      return !has_ended;
    };
    while (units > 0 && next_key_ && !has_ended) {
      spend_budget(units, kNamesPerStep * kWorkUnitsPerName);
      next_key_ = view().scan(keyspace::KeyRange::of(*next_key_, end), kNamesPerStep, visit);
    }
    if (next_key_ && !has_ended) return false;
    list_.set_partial(!caller.may_list_all(request_.prefix()));
    answer(list_.SerializeAsString());
    return true;
  }
  // Returns false if the page is full.
  [[nodiscard]] bool add(const std::string& name) {
    const size_t count_max = request_.count() == 0 ? kListedNamesMax : request_.count();
    list_.set_more(std::cmp_equal(list_.schedules_size(), count_max) || list_.examined() == kExaminedMax);
    if (list_.more()) return false;
    const std::optional<StoredSchedule> stored = find_schedule(view(), name);
    if (!stored) return true;
    list_.set_last(name);
    list_.set_examined(list_.examined() + 1);
    v1::ScheduleDescription schedule =
        describe_schedule(host().backend(), name, *stored, request_.only_troubled() ? 0 : 1);
    if (!request_.only_troubled() || is_troubled(schedule)) *list_.add_schedules() = std::move(schedule);
    return true;
  }

  v1::ListSchedules request_;
  std::optional<std::string> next_key_;
  v1::ScheduleList list_;
};

}  // namespace

constinit const InspectionFactory kCreateSchedule = make_inspection<CreateScheduleCall>;
constinit const InspectionFactory kUpdateSchedule = make_inspection<UpdateScheduleCall>;
constinit const InspectionFactory kRunSchedule = make_inspection<RunScheduleCall>;
constinit const InspectionFactory kDeleteSchedule = make_inspection<DeleteScheduleCall>;
constinit const InspectionFactory kDescribeSchedule = make_inspection<DescribeScheduleCall>;
constinit const InspectionFactory kListSchedules = make_inspection<ListSchedulesCall>;

}  // namespace conclave::coordination
