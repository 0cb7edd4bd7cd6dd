#include "cli/namespace/move_copy.h"

#include <algorithm>
#include <functional>
#include <utility>

#include <fmt/format.h>

#include "cli/calls/prefix.h"
#include "cli/import/import_comparison.h"
#include "cli/namespace/move_marker.h"

namespace conclave::cli {
namespace {

using Facts = google::protobuf::RepeatedPtrField<v1::Fact>;

v1::MoveFence fence_of(const std::string& name, int64_t marker_revision) {
  v1::MoveFence fence;
  fence.set_key(move_marker_key(name));
  fence.set_mod_revision(marker_revision);
  return fence;
}

Outcome<> for_each_page_of_facts(ImportConnection& cluster, const std::string& prefix,
                                 const std::function<Outcome<>(const Facts&)>& visit) {
  v1::ExportFacts request;
  request.set_prefix(prefix);
  do {
    ASSIGN_OR_RETURN(const auto page, cluster.call<v1::FactPage>("/conclave.v1.Moves/Export", request));
    if (!page.facts().empty()) RETURN_IF_ERROR(visit(page.facts()));
    request.set_cursor(page.cursor());
  } while (!request.cursor().empty());
  return {};
}

// Returns the facts that do not change as time passes.
Outcome<std::vector<std::string>> lasting_facts(ImportConnection& cluster, const std::string& prefix) {
  std::vector<std::string> lasting;
  RETURN_IF_ERROR(for_each_page_of_facts(cluster, prefix, [&](const Facts& facts) {
    for (const v1::Fact& fact : facts) {
      if (!fact.has_due_in_ms() && !fact.has_done_for_ms()) lasting.push_back(fact.SerializeAsString());
    }
    return Outcome<>();
  }));
  return lasting;
}

// The order of creation is the order of a queue. The namespace is closed, so the pages need no common revision, which
// the other namespaces' writes could get compacted.
Outcome<> copy_keys(ImportConnection& source, ImportWriter& writer, const std::string& prefix) {
  RevisionReader reader(source, 0, prefix);
  std::vector<mvccpb::KeyValue> keys;
  while (true) {
    ASSIGN_OR_RETURN(auto kv, reader.next());
    if (!kv) break;
    if (kv->lease() != 0)
      return failed(kNegativeResult, fmt::format("root attached a lease to '{}' in the meantime", kv->key()));
    keys.push_back(std::move(*kv));
    if (keys.size() % 1000 == 0)
      source.console().show_progress(fmt::format("read {} of {} keys", keys.size(), reader.total()));
  }
  std::ranges::stable_sort(keys, {}, [](const mvccpb::KeyValue& kv) { return kv.create_revision(); });
  for (size_t i = 0; i < keys.size(); ++i) {
    const int64_t created = keys[i].create_revision();
    RETURN_IF_ERROR(writer.put(std::move(keys[i]), created));
    if (i % 100 == 99) source.console().show_progress(fmt::format("wrote {} of {} keys", i + 1, keys.size()));
  }
  return writer.flush();
}

void count(const v1::Fact& fact, const std::string& prefix, Copied& copied) {
  copied.pools += fact.has_pool() ? 1U : 0U;
  copied.queues += fact.has_queue() ? 1U : 0U;
  copied.longest_pool_delay =
      std::max<Duration>(copied.longest_pool_delay, std::chrono::milliseconds(fact.pool().delay_ms()));
  if (fact.has_queue() && fact.name() + '/' == prefix) {
    print_progress(fmt::format(
        "the dead letters of the queue {0} are in {0}.dead/, outside the namespace, and are not moved", fact.name()));
  }
}

}  // namespace

Outcome<Copied> copy_namespace(ImportConnection& source, ImportConnection& destination, ImportWriter& writer,
                               const std::string& name, const std::string& prefix) {
  Copied copied;
  ASSIGN_OR_RETURN(copied.source_revision, source.revision());
  v1::RaiseRevisionAbove raise;
  raise.set_revision(copied.source_revision);
  RETURN_IF_ERROR(destination.call<v1::RevisionRaised>("/conclave.v1.Moves/RaiseRevision", raise));
  RETURN_IF_ERROR(copy_keys(source, writer, prefix));

  v1::ImportFacts request;
  ASSIGN_OR_RETURN(const int64_t marker_revision, writer.fence());
  *request.mutable_fence() = fence_of(name, marker_revision);
  // Each page is stored at once, so that its delays lose no more than a round trip.
  const auto store = [&](const Facts& facts) -> Outcome<> {
    for (const v1::Fact& fact : facts) count(fact, prefix, copied);
    *request.mutable_facts() = facts;
    RETURN_IF_ERROR(destination.call<v1::FactsImported>("/conclave.v1.Moves/Import", request));
    return {};
  };
  RETURN_IF_ERROR(for_each_page_of_facts(source, prefix, store));
  // An attempt that timed out may still be on its way.
  RETURN_IF_ERROR(writer.fence());

  ASSIGN_OR_RETURN(copied.keys, compare_keys(RevisionReader(source, 0, prefix), copied.source_revision,
                                             RevisionReader(destination, 0, prefix), source.console()));
  ASSIGN_OR_RETURN(const auto originals, lasting_facts(source, prefix));
  ASSIGN_OR_RETURN(const auto copies, lasting_facts(destination, prefix));
  if (originals != copies) return failed(kNegativeResult, "NOT EQUAL: the pools, queues or tasks differ");
  return copied;
}

Outcome<bool> has_changed_since(ImportConnection& source, const std::string& prefix, const Copied& copied) {
  etcdserverpb::RangeRequest request;
  request.set_key(prefix);
  request.set_range_end(end_of_prefix(prefix));
  request.set_min_mod_revision(copied.source_revision + 1);
  request.set_keys_only(true);
  request.set_limit(1);
  // The count is that of all keys in the range, whatever the filter.
  ASSIGN_OR_RETURN(const auto newer, source.call<etcdserverpb::RangeResponse>(kRangePath, request));
  return !newer.kvs().empty() || std::cmp_not_equal(newer.count(), copied.keys);
}

Outcome<bool> is_prefix_empty(ImportConnection& cluster, const std::string& prefix) {
  ASSIGN_OR_RETURN(const auto first_key, RevisionReader(cluster, 0, prefix).next());
  if (first_key) return false;
  bool has_facts = false;
  RETURN_IF_ERROR(for_each_page_of_facts(cluster, prefix, [&](const Facts&) {
    has_facts = true;
    return Outcome<>();
  }));
  return !has_facts;
}

Outcome<> clear_facts(ImportConnection& cluster, const std::string& name, const std::string& prefix,
                      int64_t marker_revision) {
  v1::ClearFacts request;
  *request.mutable_fence() = fence_of(name, marker_revision);
  request.set_prefix(prefix);
  RETURN_IF_ERROR(cluster.call<v1::FactsCleared>("/conclave.v1.Moves/Clear", request));
  return {};
}

}  // namespace conclave::cli
