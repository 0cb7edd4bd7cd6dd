// Moves.Step. It does the work that a step needs, and then writes the record of transitions.h. Each of its commands is
// guarded by the namespace's record, so none takes effect after another step, however late it is applied.
#include <algorithm>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "access/change.h"
#include "base/key_layout.h"
#include "base/mark.h"
#include "coordination/common/timer_record.h"
#include "coordination/move/drain.h"
#include "coordination/move/facts.h"
#include "coordination/move/move_call.h"
#include "coordination/move/old_marker.h"
#include "coordination/schedule/schedule_records.h"
#include "coordination/timer/timers.h"
#include "keyspace/common/digest.h"
#include "keyspace/tables/moved_claim_record.h"

namespace conclave::coordination {
namespace {

using keyspace::Namespace;
using keyspace::NamespaceRecord;

// The timer that waits out the delays of the namespace's pools.
std::string delay_timer_key(std::string_view name) {
  return std::string(kTimerRecordPrefix).append("move/").append(name);
}

// The users' keys come last, or the names of unique tasks would be remembered as done.
std::vector<keyspace::OwnedRange> ranges_to_delete(const Namespace& space) {
  std::vector<keyspace::OwnedRange> ranges = keyspace::ranges_of(space);
  // The keyspace erases these records itself, together with their lease or key.
  std::erase_if(ranges, [](const auto& range) {
    return range.kind == keyspace::kOwnerRecordPrefix || range.kind == keyspace::kMovedClaimRecordPrefix;
  });
  std::ranges::stable_sort(ranges, {},
                           [](const auto& range) { return std::pair(range.kind.empty(), range.has_records); });
  return ranges;
}

// Sums up the keys, values and lasting facts. The sum is the same in any cluster that has the same.
class ContentScan {
 public:
  explicit ContentScan(const Namespace& space) : keys_(ranges_of(space, {kUsersKind})), facts_(fact_ranges_of(space)) {}

  // Returns true once it is done.
  [[nodiscard]] bool run(const keyspace::View& view, uint32_t& units) {
    const auto add_key = [&](const OwnedScan::Entry& entry) {
      if (units == 0) return false;
      units -= std::min(units, static_cast<uint32_t>(entry.value.size() / 1024));
      digest_ += keyspace::hash_bytes(entry.value, keyspace::hash_bytes(entry.key, 1));
      last_written_ = std::max(last_written_, entry.mod);
      return true;
    };
    const auto add_lasting_fact = [&](const OwnedScan::Entry& entry) {
      if (const auto fact = lasting_fact_of(view, entry)) digest_ += keyspace::hash_bytes(fact->SerializeAsString(), 2);
      return true;
    };
    return keys_.run(view, units, add_key) && facts_.run(view, units, add_lasting_fact);
  }
  [[nodiscard]] uint64_t digest() const { return digest_; }
  [[nodiscard]] Revision last_written() const { return last_written_; }

 private:
  OwnedScan keys_;
  OwnedScan facts_;
  uint64_t digest_ = 0;
  Revision last_written_;
};

// Like run_step(), its functions return true once they have answered or proposed a command.
class StepCall final : public MoveCall<v1::MoveStep> {
 public:
  using MoveCall::MoveCall;

 protected:
  bool run_move_step(const Namespace& space, uint32_t& units) override {
    std::expected<NamespaceRecord, std::string_view> next = record_after(site_of(host()), space, request());
    if (!next) return refuse_as_conflict(next.error());
    switch (request().action()) {
      case v1::MoveStep::BEGIN:
        return begin_move(space, *next, units);
      case v1::MoveStep::DRAIN:
        return drain(space, *next, units);
      case v1::MoveStep::FREEZE:
        return freeze(space, *next, units);
      case v1::MoveStep::COMMIT:
        return commit(space, *next, units);
      case v1::MoveStep::DELETE:
        return delete_content(space, *next, units);
      case v1::MoveStep::ARRIVE:
        return arrive(space, *next);
      case v1::MoveStep::SEAL:
        return seal(space, *next, units);
      default:
        return write_record(space, *next, without_leftovers(space));
    }
  }

  void on_written(bool was_applied) override {
    if (std::exchange(is_writing_record_, false) && was_applied) return answer(status().SerializeAsString());
    // The scans have gone past what the failed command was to change.
    if (!was_applied) {
      waiters_.reset();
      erasures_.reset();
    }
    begin();
  }

 private:
  [[nodiscard]] v1::MoveStatus status() {
    const std::string& name = request().expected().name();
    return move_status_of(site_of(host()), name, host().keyspace().namespaces().named(name));
  }
  // The change requires that no user, role or namespace has changed since this state.
  bool write_record(const Namespace& space, const NamespaceRecord& next, const CommandBuilder& beside) {
    access::Change change(host().access_rules());
    change.update_namespace(space, next);
    const std::string more_bytes = beside.build();
    keyspace::InternalCommand more;
    const keyspace::ErrorId error = decode(more_bytes, more);
    ASSERT(error == keyspace::ErrorId::kNone);
    keyspace::InternalCommand command = change.command();
    command.guards.insert(command.guards.end(), more.guards.begin(), more.guards.end());
    command.operations.insert(command.operations.end(), more.operations.begin(), more.operations.end());
    std::string body;
    encode(command, body);
    is_writing_record_ = true;
    write_command(body);
    return true;
  }
  [[nodiscard]] static CommandBuilder without_leftovers(const Namespace& space) {
    return CommandBuilder().erase_record(delay_timer_key(space.name)).erase_record(pages_record_key(space.name));
  }
  [[nodiscard]] CommandBuilder without_old_marker(const Namespace& space) {
    const std::string key = old_marker_key(space.name);
    const std::optional<keyspace::KeyValue> marker = view().get(key);
    return CommandBuilder().if_mod_revision(key, marker ? marker->mod : Revision()).erase(key);
  }

  // ---- At the source ----

  bool begin_move(const Namespace& space, const NamespaceRecord& next, uint32_t& units) {
    // A namespace that is open although it has moved was opened or created anew, and its marker means nothing.
    const std::optional<keyspace::KeyValue> marker = view().get(old_marker_key(space.name));
    if (marker && (space.is_closed || !says_moved(marker)))
      return refuse_as_conflict("the namespace has a move of version 0.2");
    // Such a schedule is older than the namespace. At the destination, its queue could be a stranger's.
    std::string stray;
    const auto has_own_queue = [&](const OwnedScan::Entry& entry) {
      ScheduleDefinition definition;
      if (!decode(entry.value, definition) || view().namespaces().of_name(definition.queue) == &space) return true;
      stray = fmt::format(
          "the schedule {} puts its tasks into {}, which is outside the namespace: change that with "
          "`conclave schedule set --queue`, or delete the schedule",
          entry.name(), definition.queue);
      return false;
    };
    if (!schedules_) schedules_.emplace(ranges_of(space, {kScheduleKeyPrefix}));
    if (!schedules_->run(view(), units, has_own_queue)) return !stray.empty() && refuse(invalid_request(stray));
    return write_record(space, next, without_old_marker(space));
  }

  bool drain(const Namespace& space, const NamespaceRecord& next, uint32_t& units) {
    if (!waiters_ || (waiters_->is_done() && has_pass_written_)) {
      waiters_.emplace(space);
      has_pass_written_ = false;
    }
    if (CommandBuilder command = command_of_move(); waiters_->add_next(view(), units, command)) {
      has_pass_written_ = true;
      write_command(command.build());
      return true;
    }
    return waiters_->is_done() && !has_pass_written_ && write_record(space, next, {});
  }

  // No key can get a lease while the namespace drains, so a scan that finds no holder stays true.
  bool freeze(const Namespace& space, const NamespaceRecord& next, uint32_t& units) {
    if (!holders_) holders_.emplace(space);
    if (!holders_->run(view(), units)) return false;
    if (holders_->count() > 0) {
      v1::MoveStatus waiting = status();
      waiting.set_holders(static_cast<uint32_t>(holders_->count()));
      return end_with(waiting);
    }
    CommandBuilder timer;
    if (const Duration delay = holders_->longest_pool_delay(); delay > Duration::zero())
      timer.put_record(delay_timer_key(space.name), encode(TimerRecord{.time = delay}), {});
    return write_record(space, next, timer);
  }

  bool commit(const Namespace& space, const NamespaceRecord& next, uint32_t& units) {
    if (const std::string timer = delay_timer_key(space.name); view().system_record(timer) != nullptr) {
      REACHED(move_waits_for_pool_delay);
      v1::MoveStatus waiting = status();
      const int64_t left_ms = to_milliseconds(host().timers().time_left(host().now(), timer).value_or(Duration()));
      waiting.set_delay_ms(static_cast<uint64_t>(std::max<int64_t>(left_ms, 1)));
      return end_with(waiting);
    }
    if (!content_) content_.emplace(space);
    if (!content_->run(view(), units)) return false;
    if (content_->last_written() > space.move.revision || content_->digest() != next.move.digest)
      return refuse_as_conflict("the namespace differs from its copy: abort the move, and run it again");
    return write_record(space, next, {});
  }

  // ---- At the destination ----

  bool arrive(const Namespace& space, const NamespaceRecord& next) {
    const std::optional<keyspace::KeyValue> marker = view().get(old_marker_key(space.name));
    if (marker && !says_moved(marker)) return refuse_as_conflict("the namespace has a move of version 0.2");
    if (static_cast<uint64_t>(next.move.revision.value()) > keyspace::kRaisedRevisionMax)
      return refuse(invalid_request("the revision must be from 0 to 2^61"));
    // A copy that is discarded takes all keys with it, so the guards make sure that none was there before.
    CommandBuilder command = without_old_marker(space);
    for (const keyspace::OwnedRange& range : keyspace::ranges_of(space)) {
      if (range.has_records) continue;
      if (view().count(keyspace::KeyRange::of(range.begin, range.end)) > 0)
        return refuse_as_conflict("the namespace has keys, pools or queues of its own");
      command.if_none_created_after(range.begin, range.end, Revision());
    }
    if (view().revision() < next.move.revision) {
      write_command(command_of_move().raise_revision(next.move.revision).build());
      return true;
    }
    NamespaceRecord arriving = next;
    arriving.move.had_moved = next.move.had_moved || marker.has_value();
    return write_record(space, arriving, command);
  }

  bool seal(const Namespace& space, NamespaceRecord& next, uint32_t& units) {
    if (pages_written(view(), space.name) != request().pages())
      return refuse_as_conflict("the copy does not have that many pages");
    if (!content_) content_.emplace(space);
    if (!content_->run(view(), units)) return false;
    next.move.digest = content_->digest();
    return write_record(space, next, without_leftovers(space));
  }

  // ---- At both ----

  // The leader may turn one record into another meanwhile, so it goes on until a whole pass finds nothing.
  bool delete_content(const Namespace& space, const NamespaceRecord& next, uint32_t& units) {
    if (!erasures_ || (erasures_->is_done() && has_pass_written_)) {
      erasures_.emplace(ranges_to_delete(space));
      has_pass_written_ = false;
    }
    if (CommandBuilder command = command_of_move(); add_erasures(view(), *erasures_, units, command)) {
      has_pass_written_ = true;
      write_command(command.build());
      return true;
    }
    return erasures_->is_done() && !has_pass_written_ && write_record(space, next, {});
  }

  std::optional<OwnedScan> schedules_;
  std::optional<WaiterScan> waiters_;
  std::optional<HolderScan> holders_;
  std::optional<ContentScan> content_;
  std::optional<OwnedScan> erasures_;
  bool has_pass_written_ = false;
  bool is_writing_record_ = false;
};

}  // namespace

constinit const InspectionFactory kStepMove = make_inspection<StepCall>;

}  // namespace conclave::coordination
