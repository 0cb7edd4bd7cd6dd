// Moves.RaiseRevision, Moves.Import and Moves.Clear.
#include <array>
#include <optional>
#include <string>
#include <string_view>

#include "conclave/v1/move.pb.h"
#include "coordination/move/move_calls.h"
#include "coordination/move/prefix_scan.h"
#include "coordination/queue/queue_commands.h"
#include "coordination/queue/queue_settings.h"

namespace conclave::coordination {
namespace {

constexpr Refusal kMovesNotEnabled{keyspace::GrpcCode::kFailedPrecondition, "NOT_YET",
                                   "moves need feature level 7: upgrade all servers and, if the level is held, run "
                                   "`conclave setting feature-level raise`"};
constexpr Refusal kFenceFailed{keyspace::GrpcCode::kFailedPrecondition, "GUARD_FAILED",
                               "the fence does not hold, because another move has taken over"};

// Marks come before the timers that they turn into.
constexpr auto kClearedKinds = std::to_array<NamedKind>({{.start = kQueueKeyPrefix},
                                                         {.start = kPoolKeyPrefix},
                                                         {.start = kPoolSequencerRecordPrefix, .is_record = true},
                                                         {.start = kLossTimerPrefix, .is_record = true},
                                                         {.start = kTaskRecordPrefix, .is_record = true},
                                                         {.start = kTaskTimerPrefix, .is_record = true},
                                                         {.start = kUniqueMarkPrefix, .is_record = true},
                                                         {.start = kDoneTimerPrefix, .is_record = true}});

template <class Request>
class MoveWriteCall : public InspectionCall {
 public:
  using InspectionCall::InspectionCall;

 protected:
  // If it returns false, it must have ended the call.
  [[nodiscard]] virtual bool validate_request() = 0;
  [[nodiscard]] virtual bool run_move_step(uint32_t& units) = 0;
  virtual void done() = 0;

  [[nodiscard]] const Request& request() const { return request_; }
  [[nodiscard]] bool check_fence() { return check(!request_.fence().key().empty(), "the fence has no key"); }
  [[nodiscard]] CommandBuilder fenced_command() const {
    return CommandBuilder().if_mod_revision(request_.fence().key(), Revision(request_.fence().mod_revision()));
  }

 private:
  void on_request(ByteView message) final {
    if (parse_request(message, request_) && validate_request()) read();
  }
  bool run_step(uint32_t& units) final {
    if (host().feature_level() >= keyspace::kNamespacesFeatureLevel) return run_move_step(units);
    fail(native_error(kMovesNotEnabled));
    return true;
  }
  void applied(const keyspace::Reply& reply) final {
    if (reply.error == keyspace::ErrorId::kNone) return done();
    fail(reply.error == keyspace::ErrorId::kGuardFailed ? native_error(kFenceFailed) : native_error(reply.error));
  }

  Request request_;
};

class RaiseRevisionCall final : public MoveWriteCall<v1::RaiseRevisionAbove> {
 public:
  using MoveWriteCall::MoveWriteCall;

 protected:
  bool validate_request() override {
    return check(static_cast<uint64_t>(request().revision()) <= keyspace::kRaisedRevisionMax,
                 "the revision must be from 0 to 2^61");
  }
  bool run_move_step(uint32_t& /*units*/) override {
    if (view().revision().value() < request().revision()) {
      write_command(CommandBuilder().raise_revision(Revision(request().revision())).build());
      return true;
    }
    v1::RevisionRaised raised;
    raised.set_revision(view().revision().value());
    answer(raised.SerializeAsString());
    return true;
  }
  void done() override { begin(); }
};

class ImportFactsCall final : public MoveWriteCall<v1::ImportFacts> {
 public:
  using MoveWriteCall::MoveWriteCall;

 protected:
  bool validate_request() override {
    return check_fence() && check(static_cast<size_t>(request().facts_size()) <= PrefixScan::kEntriesPerStep,
                                  "at most 128 facts fit into one call");
  }
  bool run_move_step(uint32_t& /*units*/) override {
    CommandBuilder command = fenced_command();
    for (const v1::Fact& fact : request().facts()) {
      const std::string_view fault =
          fact.has_pool() || fact.has_queue() ? add_declaration(fact, command) : add_fact_of_task(fact, command);
      if (!check(fault.empty(), fault)) return true;
    }
    write_command(command.build());
    return true;
  }
  void done() override { answer({}); }

 private:
  // These two return what is wrong with the fact, or an empty string.
  [[nodiscard]] std::string_view add_declaration(const v1::Fact& fact, CommandBuilder& command) {
    if (const std::optional<std::string_view> fault = validate_pool_name(fact.name())) return *fault;
    const std::string rival = fact.has_pool() ? queue_key(fact.name()) : pool_key(fact.name());
    if (view().get(rival)) return "a pool and a queue cannot have the same name";
    command.if_create_revision(rival, Revision());
    if (fact.has_queue()) {
      command.put(queue_key(fact.name()), encode(fact.queue()), {});
      add_queue_sequencer_write(command);
      return validate_settings(fact.queue());
    }
    const v1::PoolSettings& pool = fact.pool();
    command.put(pool_key(fact.name()), encode(pool), {});
    const bool is_valid = !pool.ends() && pool.delay_ms() <= kPoolDelayMsMax && pool.rejoin_ms() <= kPoolRejoinMsMax;
    return is_valid ? "" : "the settings of a pool are out of range";
  }
  [[nodiscard]] std::string_view add_fact_of_task(const v1::Fact& fact, CommandBuilder& command) {
    const TaskName name{.queue = fact.name(), .task = fact.task()};
    // The name of a dead-letter queue may be longer than a queue's.
    if (validate_name(name.queue) || !is_item_name(name.task) || name.task.contains('/'))
      return "a fact has an invalid queue or task";
    if (std::max({fact.due_in_ms(), fact.unique_for_ms(), fact.done_for_ms()}) > kTaskDelayMsMax)
      return "a time is at most 30 days";
    if (fact.has_done_for_ms()) {
      add_done_timer(name, fact.done_for_ms(), command);
      return {};
    }
    const keyspace::KeyspaceView state = view();
    const std::optional<keyspace::KeyValue> task = state.get(item_key(name.queue, name.task));
    if (!task || !is_task(task)) return "a fact is about a task that does not exist";
    if (fact.has_due_in_ms()) {
      add_task_delay(state, host().feature_level(), name, &*task, fact.due_in_ms(), command);
    } else if (fact.has_unique_for_ms()) {
      command.put_record(unique_mark_key(name), encode_unique_mark(fact.unique_for_ms()), {});
    } else if (const v1::TaskFailures& failures = fact.failures();
               fact.has_failures() && failures.attempts() <= kTaskAttemptsSettingMax &&
               failures.error().size() <= kTaskErrorBytesMax && failures.runs_among_max() <= kTasksPerConsumerMax) {
      const TaskRecord record{
          .attempts = failures.attempts(), .error = failures.error(), .runs_among_max = failures.runs_among_max()};
      add_task_record(host().feature_level(), name.queue, *task, record, command);
    } else {
      return "a fact is of an unknown kind, or out of range";
    }
    return {};
  }
};

class ClearFactsCall final : public MoveWriteCall<v1::ClearFacts> {
 public:
  using MoveWriteCall::MoveWriteCall;

 protected:
  bool validate_request() override {
    scan_.emplace(kClearedKinds, request().prefix());
    return check_fence() && check(!request().prefix().empty(), "the prefix is empty");
  }
  bool run_move_step(uint32_t& units) override {
    while (units > 0 && !scan_->is_done()) {
      spend_budget(units, PrefixScan::kEntriesPerStep);
      CommandBuilder command = fenced_command();
      bool is_needed = false;
      scan_->step(view(), [&](const PrefixScan::Entry& entry) {
        entry.kind.is_record ? command.erase_record(entry.key) : command.erase(entry.key);
        is_needed = true;
      });
      if (!is_needed) continue;
      write_command(command.build());
      return true;
    }
    if (scan_->is_done()) answer({});
    return scan_->is_done();
  }
  void done() override { begin(); }

 private:
  std::optional<PrefixScan> scan_;
};

}  // namespace

constinit const InspectionFactory kRaiseRevision = make_inspection<RaiseRevisionCall>;
constinit const InspectionFactory kImportFacts = make_inspection<ImportFactsCall>;
constinit const InspectionFactory kClearFacts = make_inspection<ClearFactsCall>;

}  // namespace conclave::coordination
