#include "coordination/pool/pool_calls.h"

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include <fmt/format.h>
#include <google/protobuf/util/message_differencer.h>

#include "base/to_text.h"
#include "coordination/common/namespace_room.h"
#include "coordination/common/recipe.h"
#include "coordination/common/timer_record.h"
#include "coordination/inspection/declared_list_call.h"
#include "coordination/names/name_owners.h"
#include "coordination/pool/pool_call.h"
#include "coordination/timer/timers.h"
#include "coordination/work/balance_records.h"
#include "coordination/work/declaration.h"
#include "coordination/work/item_errors.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {
namespace {

using keyspace::GrpcCode;

constexpr uint32_t kPageEntriesMax = 1000;
constexpr uint32_t kKeysPerStep = 128;
constexpr uint32_t kWorkUnitsPerItem = 4;

void add_counts(Instant now, const Planner& planner, size_t troubles_max, v1::PoolDescription& out) {
  add_troubles(planner.workers_set_aside(now), troubles_max, *out.mutable_set_aside());
  add_troubles(planner.late_workers(now), troubles_max, *out.mutable_late());
  out.set_moves_per_minute(planner.settings().moves_per_minute);
  out.set_weighted_items(static_cast<int64_t>(planner.weighted_items()));
  out.set_items(static_cast<int64_t>(planner.items()));
  out.set_asked_back(static_cast<int64_t>(planner.recalled_count()));
  out.set_offered(static_cast<int64_t>(planner.offered_count()));
  const Planner::UnservedCounts counts = planner.unserved();
  for (size_t why = 0; why < counts.size(); ++why) {
    size_t items = counts[why];
    if (why == v1::NOT_SERVABLE) items += planner.ignored_items();
    if (items == 0) continue;
    v1::UnservedCount& count = *out.add_unserved();
    count.set_why(static_cast<v1::Unserved>(why));
    count.set_items(static_cast<int64_t>(items));
  }
}

std::optional<v1::Error> refusal_of_new_pool(const keyspace::KeyspaceView& view, const std::string& pool) {
  if (const std::optional<DetailedRefusal> refusal = refusal_of_pool(view, pool)) return native_error(*refusal);
  if (room_for(view, keyspace::Limit::kPools, pool) > 0) return std::nullopt;
  return native_error(GrpcCode::kResourceExhausted, reason::kTooManyPools,
                      "the namespace has reached its limit of pools, which is at most 1,000");
}

// Sets those of the waits that `from` has.
template <class Settings>
Settings with_waits(Settings settings, const auto& from) {
  if (from.has_delay_ms()) settings.set_delay_ms(from.delay_ms());
  if (from.has_rejoin_ms()) settings.set_rejoin_ms(from.rejoin_ms());
  if (from.has_prepare_ms()) settings.set_prepare_ms(from.prepare_ms());
  if (from.has_start_wait_ms()) settings.set_start_wait_ms(from.start_wait_ms());
  return settings;
}

class CreatePoolCall final : public PoolCall<v1::CreatePool> {
 public:
  using PoolCall::PoolCall;

 protected:
  bool validate_request() override {
    return check_waits(request().settings()) &&
           check(!request().settings().ends(), "use Delete instead of setting `ends`");
  }
  bool needs_pool() const override { return false; }
  bool run_pool_step(uint32_t&, const v1::PoolSettings& settings) override {
    if (!view().get(pool_key(pool()))) {
      const std::optional<v1::Error> refusal = refusal_of_new_pool(view(), pool());
      refusal ? fail(*refusal) : write_command(encode_create_pool(view(), pool(), request().settings()));
    } else if (has_named_settings(settings)) {
      v1::PoolCreated created;
      created.set_existed(true);
      answer(created.SerializeAsString());
    } else {
      fail(native_error(GrpcCode::kFailedPrecondition, reason::kPoolDiffers,
                        settings.ends()
                            ? fmt::format("the pool {} is being deleted", pool())
                            : fmt::format("there is a pool {} with other settings: {}", pool(), encode(settings))));
    }
    return true;
  }
  void done() override { answer(v1::PoolCreated().SerializeAsString()); }

 private:
  // A zero names nothing, so a service that creates its pool at each start does not trip over an operator's tuning.
  [[nodiscard]] bool has_named_settings(const v1::PoolSettings& present) {
    v1::PoolSettings wanted = present;
    wanted.MergeFrom(request().settings());
    return !present.ends() && google::protobuf::util::MessageDifferencer::Equals(present, wanted);
  }
};

class DeclarePoolCall final : public PoolCall<v1::DeclarePool> {
 public:
  using PoolCall::PoolCall;

 protected:
  bool validate_request() override { return check_waits(request()); }
  bool needs_pool() const override { return false; }
  bool run_pool_step(uint32_t&, const v1::PoolSettings& settings) override {
    const bool exists = view().get(pool_key(pool())).has_value();
    in_force_ = settings;
    v1::UpdatePool present;
    if (settings.delay_ms() != 0) present.set_delay_ms(settings.delay_ms());
    if (settings.rejoin_ms() != 0) present.set_rejoin_ms(settings.rejoin_ms());
    if (settings.prepare_ms() != 0) present.set_prepare_ms(settings.prepare_ms());
    if (settings.start_wait_ms() != 0) present.set_start_wait_ms(settings.start_wait_ms());
    v1::UpdatePool news = with_waits(v1::UpdatePool(), request());
    CommandBuilder command;
    plan_ = plan_declaration(view(), pool(), request().declarer(), exists ? &present : nullptr, news, command);
    if (settings.ends()) {
      fail(native_error(GrpcCode::kFailedPrecondition, reason::kPoolDiffers,
                        fmt::format("the pool {} is being deleted", pool())));
    } else if (plan_.write == DeclarationPlan::Write::kNone) {
      done();
    } else if (may_skip_write()) {
      write_command(command.build());
    } else if (const auto refusal = exists ? std::nullopt : refusal_of_new_pool(view(), pool())) {
      fail(*refusal);
    } else {
      in_force_ = with_waits(settings, news);
      write_command(exists ? encode_update_pool(view(), pool(), in_force_, command)
                           : encode_create_pool(view(), pool(), in_force_, command));
    }
    return true;
  }
  [[nodiscard]] bool may_skip_write() const override { return plan_.write == DeclarationPlan::Write::kRecordOnly; }
  void done() override {
    v1::Declared out;
    if (plan_.drops_settings || encode(with_waits(in_force_, request())) != encode(in_force_))
      out.set_other_settings(encode(in_force_));
    answer(out.SerializeAsString());
  }

 private:
  v1::PoolSettings in_force_;
  DeclarationPlan plan_;
};

class UpdatePoolCall final : public PoolCall<v1::UpdatePool> {
 public:
  using PoolCall::PoolCall;

 protected:
  bool validate_request() override { return check_waits(request()); }
  bool run_pool_step(uint32_t&, const v1::PoolSettings& settings) override {
    const v1::PoolSettings& changed = *updated_.mutable_settings() = with_waits(settings, request());
    if (settings.ends()) {
      fail_as_deleted();
    } else if (encode(changed) == encode(settings)) {
      done();
    } else {
      CommandBuilder command;
      bool has_workers = false;
      if (planner() != nullptr) planner()->for_each_worker([&](const auto& /*worker*/) { has_workers = true; });
      add_change_after_rollback(view(), pool(), has_workers, with_waits(v1::UpdatePool(), request()), command);
      write_command(encode_update_pool(view(), pool(), changed, std::move(command)));
    }
    return true;
  }
  void done() override { answer(updated_.SerializeAsString()); }

 private:
  v1::PoolUpdated updated_;
};

class RetryItemsCall final : public PoolCall<v1::RetryItems> {
 public:
  using PoolCall::PoolCall;

 protected:
  bool run_pool_step(uint32_t& units, const v1::PoolSettings&) override {
    if (planner() == nullptr) {
      spend_budget(units, units);
      return false;  // the pool is still loading, so try again in the next turn
    }
    const std::string& item = request().item();
    if (!item.empty() && !may_be_held_back(item)) {
      fail(native_error(GrpcCode::kFailedPrecondition, reason::kNotHeldBack,
                        fmt::format("{} has no item {} that is held back", pool(), item)));
    } else {
      retried_.set_items(item.empty() ? static_cast<int64_t>(planner()->unserved()[v1::HELD_BACK]) : 1);
      write_command(encode_item_release(view(), pool(), item, {}));
    }
    return true;
  }
  void done() override { answer(retried_.SerializeAsString()); }

 private:
  v1::ItemsRetried retried_;
};

class DeletePoolCall final : public PoolCall<v1::DeletePool> {
 public:
  using PoolCall::PoolCall;

 protected:
  bool run_pool_step(uint32_t&, const v1::PoolSettings& settings) override {
    if (settings.ends()) {
      done();
    } else {
      write_command(encode_delete_pool(view(), pool()));
    }
    return true;
  }
  void done() override { answer(v1::PoolDeleted().SerializeAsString()); }
};

class DescribePoolCall final : public PoolCall<v1::DescribePool> {
 public:
  using PoolCall::PoolCall;

 protected:
  bool run_pool_step(uint32_t& units, const v1::PoolSettings& settings) override {
    const Planner* const known = planner();
    if (known == nullptr) {
      spend_budget(units, units);
      return false;  // the pool is still loading, so try again in the next turn
    }
    v1::PoolDescription out;
    out.set_name(pool());
    *out.mutable_settings() = settings;
    add_counts(host().now(), *known, kTroublesDescribedMax, out);
    std::vector<v1::WorkerDescription> workers;
    known->for_each_worker([&](const Planner::Worker& worker) {
      // The planner also remembers a worker that has left while items were on their way to it.
      if (worker.is_registered || worker.owned_items > 0) workers.push_back(describe(worker));
    });
    const std::map<LeaseId, Planner::Probation> probations = known->probations(host().now());
    for (v1::WorkerDescription& worker : workers) {
      if (const auto found = probations.find(LeaseId(worker.session())); found != probations.end())
        worker.set_probation_ms(std::max<int64_t>(to_milliseconds(found->second.ends_at - host().now()), 1));
    }
    std::ranges::sort(workers, {}, &v1::WorkerDescription::name);
    for (v1::WorkerDescription& worker : workers) *out.add_workers() = std::move(worker);
    answer(out.SerializeAsString());
    return true;
  }

 private:
  [[nodiscard]] v1::WorkerDescription describe(const Planner::Worker& worker) {
    v1::WorkerDescription out;
    out.set_name(worker.name);
    out.set_session(worker.lease.value());
    out.set_items(worker.owned_items);
    out.set_asked_back(worker.outgoing_items - worker.offered_items);
    out.set_is_away(worker.is_away);
    out.set_weight(worker.weight);
    out.set_load(static_cast<int64_t>(worker.load));
    out.set_has_left(!worker.is_registered);
    if (!worker.is_registered) return out;
    out.set_lacks_permission(worker.takes_no_more);
    WorkerRecord record;
    const keyspace::KeyspaceView state = view();
    const keyspace::Record* const found = state.system_record(worker_record_key(pool(), worker.name));
    if (found == nullptr || !decode(found->value, record)) return out;
    out.set_capacity(record.capacity);
    out.set_is_drained(record.is_drained);
    return out;
  }
};

class ListItemsCall final : public PoolCall<v1::ListItems> {
 public:
  using PoolCall::PoolCall;

 protected:
  bool validate_request() override {
    return check(request().count() <= kPageEntriesMax, "at most 1,000 items fit into one page");
  }
  bool run_pool_step(uint32_t& units, const v1::PoolSettings&) override {
    const std::string prefix = item_key(pool(), {});
    if (scan_from_.empty())
      scan_from_ = prefix + request().after() + (request().after().empty() ? "" : std::string(1, '\0'));
    const keyspace::KeyspaceView state = view();
    while (units > 0) {
      spend_budget(units, kKeysPerStep * kWorkUnitsPerItem);
      const std::optional<std::string> next = scan_direct_children(
          state, prefix, scan_from_, kKeysPerStep,
          [&](ByteView item, const keyspace::KeyValue& key) { return key.lease.is_set() || add_to_page(state, item); });
      if (!next) {
        answer(list_.SerializeAsString());
        return true;
      }
      scan_from_ = *next;
    }
    return false;
  }

 private:
  void add_error(const keyspace::KeyspaceView& state, ByteView item, v1::PoolItem& out) {
    const std::string error = find_item_error(state, pool(), item);
    if (error.empty() || !host().check_caller().may_read_below(pool())) return;
    out.set_error(error);
    const Duration left = host().timers().time_left(host().now(), item_error_key(pool(), item)).value_or(Duration());
    out.set_error_age_ms(to_milliseconds(kItemErrorIsKeptFor - left));
  }
  // Adds an item to the page. Returns false if the page is already full.
  [[nodiscard]] bool add_to_page(const keyspace::KeyspaceView& state, ByteView item) {
    const uint32_t weight = weight_of(state, pool(), item);
    if (request().weighted() && weight == 1) return true;
    v1::PoolItem out;
    if (weight != 1) out.set_weight(weight);
    out.set_item(to_short_text(item));
    const std::optional<OwnedItem> owner = owner_of_item(state, pool(), item);
    const Planner* const known = planner();
    const std::optional<Planner::Summary> summary = known == nullptr ? std::nullopt : known->summary(item);
    if (owner) {
      const Planner::Summary standing = summary.value_or(Planner::Summary());
      if (standing.why == v1::OWNER_AWAY) out.set_why(v1::OWNER_AWAY);
      if (standing.offered_to != nullptr) out.set_offered_to(standing.offered_to->name);
      if (request().unsettled() && owner->next.empty() && out.why() == v1::SERVED && out.offered_to().empty())
        return true;
      out.set_worker(owner->worker);
      out.set_token(owner->token.value());
      host().ages().of_revision(host().now(), owner->token).write_to(out);
      out.set_next(owner->next);
      out.set_late(standing.is_recall_overdue || standing.until <= host().now());
    } else if (known == nullptr) {
      out.set_why(v1::BEING_LOOKED_AT);
    } else if (!summary) {
      out.set_why(v1::NOT_SERVABLE);
    } else {
      // If the planner gives no current reason, the item has only just become free.
      const Instant now = host().now();
      const bool is_over = summary->why == v1::SERVED || summary->until <= now;
      out.set_why(is_over ? v1::BEING_PLACED : summary->why);
      if (!is_over && summary->until != kNever) out.set_for_ms(to_milliseconds(summary->until - now));
    }
    add_error(state, item, out);
    if (request().failed() && out.error().empty()) return true;
    const int most = static_cast<int>(request().count() == 0 ? kPageEntriesMax : request().count());
    // The next page begins after the last name of this one, which must therefore be exact.
    if (out.item() != item && list_.items_size() == most - 1) return true;
    if (list_.items_size() == most) {
      list_.set_more(true);
      return false;
    }
    *list_.add_items() = std::move(out);
    return true;
  }

  std::string scan_from_;
  v1::ItemList list_;
};

class MoveItemCall final : public PoolCall<v1::MoveItem> {
 public:
  using PoolCall::PoolCall;

 protected:
  bool run_pool_step(uint32_t& units, const v1::PoolSettings& settings) override {
    if (planner() == nullptr || !pools().is_current()) {
      spend_budget(units, units);
      return false;  // the workers' room is not known yet, so try again in the next turn
    }
    const std::string& item = request().item();
    const std::optional<OwnedItem> owner = owner_of_item(view(), pool(), item);
    const Planner::Worker* const to = planner()->find_worker(request().to());
    const bool is_release = may_be_held_back(item);
    move_response_.set_from(owner ? owner->worker : "");
    if (to == nullptr) {
      fail(native_error(GrpcCode::kNotFound, reason::kNoWorker,
                        fmt::format("nobody serves {} as {}", pool(), request().to())));
    } else if (!owner && !is_release) {
      fail(native_error(GrpcCode::kFailedPrecondition, reason::kNotOwned,
                        fmt::format("{} of {} has no owner to recall it from", item, pool())));
    } else if (owner && owner->worker == request().to() && owner->next.empty()) {
      done();
    } else if (settings.ends()) {
      fail_as_deleted();
    } else if (owner && (item_created_at(view(), pool(), item) == Revision())) {
      fail(native_error(GrpcCode::kNotFound, reason::kNoItem, fmt::format("{} of {} has been deleted", item, pool())));
    } else if (const std::string why = why_no_room(*to, owner); !why.empty() && !is_offered_to(*to)) {
      fail(native_error(GrpcCode::kFailedPrecondition, reason::kWorkerHasNoRoom,
                        fmt::format("the worker {} of {} {}", to->name, pool(), why)));
    } else if (!owner) {
      write_command(encode_item_release(view(), pool(), item, request().to()));
    } else if (owner->next == request().to() || is_offered_to(*to)) {
      done();
    } else {
      write_command(encode_move(view(), pool(), item, *owner, *to));
    }
    return true;
  }
  void done() override { answer(move_response_.SerializeAsString()); }

 private:
  [[nodiscard]] bool is_offered_to(const Planner::Worker& to) const {
    return planner()->summary(request().item()).value_or(Planner::Summary()).offered_to == &to;
  }
  [[nodiscard]] static std::string why_no_room(const Planner::Worker& to, const std::optional<OwnedItem>& owner) {
    if (to.takes_no_more) return "lacks the permission to serve it";
    if (to.is_drained) return "is drained";
    if (to.is_away) return "has lost its connection";
    if (to.capacity == 0) return "has a capacity of 0, as it does while it ends";
    const bool is_counted_already = owner && (owner->lease == to.lease || owner->next == to.name);
    if (is_counted_already || to.owned_items + to.incoming_items < to.capacity) return {};
    return fmt::format("is full: its capacity is {}", to.capacity);
  }

  v1::ItemMoved move_response_;
};

class DrainWorkerCall final : public PoolCall<v1::DrainWorker> {
 public:
  using PoolCall::PoolCall;

 protected:
  bool run_pool_step(uint32_t&, const v1::PoolSettings&) override {
    const std::string& worker = request().worker();
    const bool has_kept_items = planner() != nullptr && planner()->keeps_items_for(worker);
    if (const auto command = encode_drain(view(), pool(), worker, request().undo(), has_kept_items)) {
      write_command(*command);
    } else {
      fail(native_error(GrpcCode::kNotFound, reason::kNoWorker, fmt::format("nobody serves {} as {}", pool(), worker)));
    }
    return true;
  }
  void done() override {
    v1::WorkerDrained drained;
    if (const Planner* const known = planner()) {
      known->for_each_worker([&](const Planner::Worker& worker) {
        if (worker.is_registered && worker.name == request().worker()) drained.set_items(worker.owned_items);
      });
    }
    answer(drained.SerializeAsString());
  }
};

class ListPoolsCall final : public DeclaredListCall<v1::ListPools, v1::PoolList> {
 public:
  explicit ListPoolsCall(InspectionHost& host) : DeclaredListCall(host, keyspace::Limit::kPools) {}

 protected:
  void add(const std::string& name, v1::PoolList& list) override {
    v1::PoolDescription& pool = *list.add_pools();
    pool.set_name(name);
    *pool.mutable_settings() = pool_settings(view(), name).value_or(v1::PoolSettings());
    if (const Planner* const planner = host().pools().find(name))
      add_counts(host().now(), *planner, kTroublesListedMax, pool);
  }
};

}  // namespace

constinit const InspectionFactory kCreatePool = make_inspection<CreatePoolCall>;
constinit const InspectionFactory kDeclarePool = make_inspection<DeclarePoolCall>;
constinit const InspectionFactory kUpdatePool = make_inspection<UpdatePoolCall>;
constinit const InspectionFactory kRetryItems = make_inspection<RetryItemsCall>;
constinit const InspectionFactory kDeletePool = make_inspection<DeletePoolCall>;
constinit const InspectionFactory kDescribePool = make_inspection<DescribePoolCall>;
constinit const InspectionFactory kListPools = make_inspection<ListPoolsCall>;
constinit const InspectionFactory kListItems = make_inspection<ListItemsCall>;
constinit const InspectionFactory kMoveItem = make_inspection<MoveItemCall>;
constinit const InspectionFactory kDrainWorker = make_inspection<DrainWorkerCall>;

}  // namespace conclave::coordination
