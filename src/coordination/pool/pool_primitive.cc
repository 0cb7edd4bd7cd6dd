#include "coordination/pool/pool_primitive.h"

#include <memory>
#include <utility>

#include <fmt/format.h>

#include "base/ascii.h"
#include "base/metric_label.h"
#include "coordination/pool/pool_operations.h"

namespace conclave::coordination {

PoolPrimitive::PoolPrimitive(const SessionParts& parts, SessionMembers& members, const Timers& timers)
    : options_(parts.options),
      backend_(parts.backend),
      items_(backend_, parts.registry),
      pools_(timers, permission_check_of(backend_)),
      review_(kWorkerRecordPrefix, [this](Instant now, const keyspace::View& view, ByteView key) {
        pools_.on_record(now, view, key, false);
      }) {
  parts.operations.add(v1::SessionRequest::kServe, std::make_unique<ServeOperation>(parts.backend, members, items_));
  parts.operations.add(v1::SessionRequest::kStopServing,
                       std::make_unique<StopServingOperation>(parts.backend, members));
  parts.operations.add(v1::SessionRequest::kGiveBack, std::make_unique<GiveBackOperation>(parts.backend, items_));
}

void PoolPrimitive::on_applied(Instant now, const keyspace::Applied& applied) {
  const keyspace::View& view = backend_.view();
  for (const keyspace::RecordChange& change : applied.effects.records) {
    pools_.on_record(now, view, change.key, is_expiry(applied));
    items_.on_record(change.key);
    review_.on_record(now, view, change.key);
  }
  follow_events(now, applied);
  items_.finish_entry();
  pools_.after_entry(now, view, options_.pool_keys_per_turn);
}

void PoolPrimitive::follow_events(Instant now, const keyspace::Applied& applied) {
  if (!pools_.needs_events() && !items_.needs_events() && !changes_reserved_keys(applied)) return;
  const bool has_expired_sessions = is_expiry(applied) && !applied.effects.leases_ended.empty();
  for (const keyspace::Version* const event : applied.events) {
    pools_.on_event(now, backend_.view(), *event, has_expired_sessions);
    items_.on_event(*event);
  }
}

std::optional<Proposal> PoolPrimitive::next_proposal(Instant now) {
  // A plan may look at every worker, and a turn applies up to thousands of entries. The rest share one plan at its end.
  constexpr size_t kPlansPerTurnMax = 8;
  if (review_.is_running() || plans_in_turn_ == kPlansPerTurnMax) return std::nullopt;
  const bool had_decisions = pools_.has_decisions();
  std::optional<Pools::Decision> decision = pools_.next_proposal(now, backend_.view());
  if (had_decisions && !decision) ++plans_in_turn_;
  if (!decision) return std::nullopt;
  return Proposal{
      .command = std::move(decision->command),
      .on_finished = [this, pool = decision->pool, number = decision->number](Instant at, ProposalOutcome outcome) {
        pools_.on_proposal_finished(at, pool, number, outcome);
      }};
}

bool PoolPrimitive::has_work() const {
  return items_.has_work() || review_.is_running() || pools_.has_work() || pools_.has_decisions();
}

void PoolPrimitive::work(Instant now) {
  plans_in_turn_ = 0;
  items_.work();
  if (review_.is_running()) review_.work(now, backend_.view(), options_.pool_keys_per_turn);
  if (pools_.has_work()) pools_.work(now, backend_.view(), options_.pool_keys_per_turn);
}

// Only the leader reports pool metrics, so that summing over all servers gives the right value.
void PoolPrimitive::add_metrics(const keyspace::Store& /*store*/, Instant now, std::string& out) const {
  if (pools_.term() == Term()) return;
  const auto add = [&](std::string_view name, std::string_view help, auto lines) {
    out += fmt::format("# HELP conclave_pool_{0} {1}\n# TYPE conclave_pool_{0} {2}\n", name, help,
                       name.ends_with("_total") ? "counter" : "gauge");
    pools_.for_each([&](const std::string& pool, const Planner& planner) { lines(escape_label(pool), planner); });
  };
  add("items", "Items of a pool.", [&](const std::string& pool, const Planner& planner) {
    out += fmt::format("conclave_pool_items{{pool=\"{}\"}} {}\n", pool, planner.items());
  });
  add("items_asked_back", "Items that are being recalled from their worker.",
      [&](const std::string& pool, const Planner& planner) {
        out += fmt::format("conclave_pool_items_asked_back{{pool=\"{}\"}} {}\n", pool, planner.recalled_count());
      });
  add("items_offered", "Items that their next worker is preparing.",
      [&](const std::string& pool, const Planner& planner) {
        out += fmt::format("conclave_pool_items_offered{{pool=\"{}\"}} {}\n", pool, planner.offered_count());
      });
  add("moves_total", "Items that have left their worker, whether handed over, failed or lost.",
      [&](const std::string& pool, const Planner& planner) {
        out += fmt::format("conclave_pool_moves_total{{pool=\"{}\"}} {}\n", pool, planner.move_count());
      });
  add("workers", "Workers of a pool, by whether they are connected or away.",
      [&](const std::string& pool, const Planner& planner) {
        size_t connected = 0;
        size_t away = 0;
        planner.for_each_worker([&](const Planner::Worker& worker) {
          if (worker.is_registered) ++(worker.is_away ? away : connected);
        });
        out += fmt::format(
            "conclave_pool_workers{{pool=\"{0}\",state=\"connected\"}} {1}\n"
            "conclave_pool_workers{{pool=\"{0}\",state=\"away\"}} {2}\n",
            pool, connected, away);
      });
  add("items_unserved", "Items that nobody serves, by reason.", [&](const std::string& pool, const Planner& planner) {
    Planner::UnservedCounts counts = planner.unserved();
    counts[v1::NOT_SERVABLE] += planner.ignored_items();
    for (size_t why = 0; why < counts.size(); ++why) {
      if (counts[why] == 0) continue;
      const std::string reason = in_lower_case(v1::Unserved_Name(static_cast<v1::Unserved>(why)));
      out += fmt::format("conclave_pool_items_unserved{{pool=\"{}\",reason=\"{}\"}} {}\n", pool, reason, counts[why]);
    }
  });
  add("worker_failures", "Items that a worker which is set aside has failed in a row.",
      [&](const std::string& pool, const Planner& planner) {
        add_trouble_metrics(planner.workers_set_aside(now),
                            fmt::format("conclave_pool_worker_failures{{pool=\"{}\"", pool), out);
      });
  add("worker_late_items", "Items that a worker was asked for more than a minute ago and has not given back.",
      [&](const std::string& pool, const Planner& planner) {
        add_trouble_metrics(planner.late_workers(now),
                            fmt::format("conclave_pool_worker_late_items{{pool=\"{}\"", pool), out);
      });
}

}  // namespace conclave::coordination
