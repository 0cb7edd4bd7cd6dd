#include "api/namespaces/description.h"

#include <algorithm>
#include <iterator>
#include <vector>

#include <fmt/format.h>

#include "base/key_layout.h"
#include "conclave/v1/move.pb.h"
#include "coordination/common/recipe.h"

namespace conclave::api {
namespace {

using keyspace::Namespace;
using keyspace::Usage;

const google::protobuf::FieldDescriptor* field_of_limit(size_t limit) {
  return v1::NamespaceLimits::descriptor()->field(static_cast<int>(limit));
}

int64_t count_keys(const keyspace::Keyspace& keyspace, const keyspace::KeyRange& range) {
  return static_cast<int64_t>(keyspace.store().tree().totals(range).live_keys);
}

Usage usage_of_default(const keyspace::Keyspace& keyspace) {
  const auto count_below = [&keyspace](std::string_view prefix) {
    return count_keys(keyspace, keyspace::KeyRange::of(prefix, coordination::claim_prefix_end(prefix)));
  };
  const auto sessions = static_cast<int64_t>(keyspace.tables().sessions().size());
  Usage usage{.stored_bytes = static_cast<int64_t>(live_bytes(keyspace)),
              .keys = count_keys(keyspace, {.kind = keyspace::KeyRange::Kind::kFrom}),
              .sessions = sessions,
              .leases = static_cast<int64_t>(keyspace.tables().leases().size()) - sessions,
              .pools = count_below(kPoolKeyPrefix),
              .queues = count_below(kQueueKeyPrefix),
              .schedules = count_below(kScheduleKeyPrefix)};
  usage.add(keyspace.namespaces().total(), -1);
  return usage;
}

// The usage of "default" is a difference, which can be too low while a large entry is being applied.
uint64_t at_least_zero(int64_t number) {
  return static_cast<uint64_t>(std::max<int64_t>(number, 0));
}

struct NamespaceFigures {
  NamespaceFigures(Context& context, const Namespace* space)
      : name(space == nullptr ? keyspace::kDefaultNamespaceName : space->name),
        usage(space == nullptr ? usage_of_default(context.keyspace()) : space->usage),
        account(context.accounts().of(id_of(space)).get()),
        waiters(space == nullptr ? context.accounts().waiters_below("") : context.accounts().waiters_in(*space)) {
    if (space != nullptr) return;
    for (const auto& entry : context.keyspace().namespaces().all()) {
      waiters -= context.accounts().waiters_in(entry.second);
    }
  }
  std::string_view name;
  Usage usage;
  const Account* account;
  size_t waiters;
};

}  // namespace

v1::NamespaceDescription describe_namespace(Context& context, const Namespace* space) {
  const auto [name, usage, account, waiters] = NamespaceFigures(context, space);
  v1::NamespaceDescription out;
  out.set_name(std::string(name));
  v1::NamespaceLimits& limits = *out.mutable_limits();
  if (space != nullptr) {
    out.set_prefix(space->prefix);
    out.set_closed(space->is_closed || space->move.blocks_writes());
    if (space->move.state != keyspace::MoveState::kNone) {
      out.set_move_state(v1::MoveStatus::State_Name(static_cast<v1::MoveStatus::State>(space->move.state)));
      out.set_move_cluster(space->move.other_cluster().id);
    }
    for (size_t i = 0; i < keyspace::kLimitCount; ++i) {
      if (space->limits.at(i) != 0)
        v1::NamespaceLimits::GetReflection()->SetUInt64(&limits, field_of_limit(i), space->limits.at(i));
    }
  }
  v1::NamespaceUsage& used = *out.mutable_usage();
  used.set_stored_bytes(at_least_zero(usage.stored_bytes));
  used.set_keys(at_least_zero(usage.keys));
  used.set_sessions(at_least_zero(usage.sessions));
  used.set_leases(at_least_zero(usage.leases));
  used.set_pools(at_least_zero(usage.pools));
  used.set_queues(at_least_zero(usage.queues));
  used.set_schedules(at_least_zero(usage.schedules));
  if (space != nullptr) {
    for (const std::string& side : keyspace::side_prefixes_of(space->prefix)) {
      const bool is_owned = std::ranges::count(space->side_prefixes, side) > 0;
      is_owned ? used.add_side_prefixes(side) : used.add_overlapped_side_prefixes(side);
    }
  }
  const Instant now = context.now();
  v1::NamespaceLoad& load = *out.mutable_load();
  load.set_waiters(waiters);
  if (account->record.id != id_of(space)) return out;  // it was created just now, and has no account yet
  load.set_watches(account->watches);
  load.set_writes_per_second(account->write_count.per_second(now));
  load.set_written_bytes_per_second(account->written_bytes.per_second(now));
  load.set_read_bytes_per_second(account->read_bytes.per_second(now));
  load.set_refusals_per_second(account->refusal_count.per_second(now));
  load.set_last_refusal(std::string(account->last_refusal));
  size_t waiting = 0;
  for (const WriteLine& line : account->lines) waiting += line.waiting.size();
  load.set_writes_waiting(waiting);
  return out;
}

void merge_limits(const v1::NamespaceLimits& limits, keyspace::NamespaceRecord& record) {
  const google::protobuf::Reflection& reflection = *v1::NamespaceLimits::GetReflection();
  for (size_t i = 0; i < keyspace::kLimitCount; ++i) {
    if (reflection.HasField(limits, field_of_limit(i)))
      record.limits.at(i) = reflection.GetUInt64(limits, field_of_limit(i));
  }
}

// The names of namespaces have no characters that a label would have to escape.
void add_namespace_metrics(Context& context, std::string& out) {
  const keyspace::Namespaces& namespaces = context.keyspace().namespaces();
  if (namespaces.empty()) return;
  std::vector<NamespaceFigures> all;
  all.reserve(namespaces.all().size() + 1);
  for (const auto& entry : namespaces.all()) all.emplace_back(context, &entry.second);
  all.emplace_back(context, nullptr);
  const auto to = std::back_inserter(out);
  const auto head = [&](std::string_view name, std::string_view help) {
    fmt::format_to(to, "# HELP conclave_namespace_{0} {1}\n# TYPE conclave_namespace_{0} {2}\n", name, help,
                   name.ends_with("_total") ? "counter" : "gauge");
  };
  const auto add = [&](std::string_view name, std::string_view help, auto value_of) {
    head(name, help);
    for (const NamespaceFigures& each : all) {
      fmt::format_to(to, "conclave_namespace_{}{{name=\"{}\"}} {}\n", name, each.name, value_of(each));
    }
  };
  const auto used = [](int64_t Usage::* field) {
    return [field](const NamespaceFigures& each) { return at_least_zero(each.usage.*field); };
  };
  const auto total = [](RateCounter Account::* counter) {
    return [counter](const NamespaceFigures& each) { return (each.account->*counter).total(); };
  };
  add("stored_bytes", "Memory that counts against the namespace's quota.", used(&Usage::stored_bytes));
  add("keys", "The namespace's keys.", used(&Usage::keys));
  add("sessions", "The sessions of the namespace's users.", used(&Usage::sessions));
  add("leases", "The leases of the namespace's users, without those of sessions.", used(&Usage::leases));
  add("pools", "The namespace's pools.", used(&Usage::pools));
  add("queues", "The namespace's queues.", used(&Usage::queues));
  add("schedules", "The namespace's schedules.", used(&Usage::schedules));
  add("watches", "The namespace's watches on this server.", [](const auto& each) { return each.account->watches; });
  add("waiters", "The namespace's waiters and candidates on this server.",
      [](const auto& each) { return each.waiters; });
  add("closed", "1 if the namespace is closed.", [](const auto& each) {
    return each.account->record.is_closed || each.account->record.move.blocks_writes() ? 1 : 0;
  });
  add("writes_total", "The namespace's writes through this server.", total(&Account::write_count));
  add("written_bytes_total", "What those writes count against the write rate.", total(&Account::written_bytes));
  add("read_bytes_total", "The namespace's reads and watch events on this server.", total(&Account::read_bytes));
  head("limit", "The limits that are set.");
  for (const NamespaceFigures& each : all) {
    for (size_t i = 0; i < keyspace::kLimitCount; ++i) {
      if (const uint64_t limit = each.account->record.limits.at(i); limit != 0)
        fmt::format_to(to, "conclave_namespace_limit{{name=\"{}\",limit=\"{}\"}} {}\n", each.name, kRefusalNames.at(i),
                       limit);
    }
  }
  head("refusals_total", "Requests that this server has refused, by the namespace's limit.");
  for (const NamespaceFigures& each : all) {
    for (size_t i = 0; i < kRefusalNames.size(); ++i) {
      // A counter must exist before its first increase, or a query would miss that.
      const bool is_limited = i < keyspace::kLimitCount && each.account->record.limits.at(i) != 0;
      if (is_limited || each.account->refusals.at(i) != 0)
        fmt::format_to(to, "conclave_namespace_refusals_total{{name=\"{}\",limit=\"{}\"}} {}\n", each.name,
                       kRefusalNames.at(i), each.account->refusals.at(i));
    }
  }
}

}  // namespace conclave::api
