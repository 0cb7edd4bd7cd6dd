#include "api/admission/credits.h"

#include <algorithm>

#include "keyspace/common/limits.h"

namespace conclave::api {

int64_t stored_bytes_of(const keyspace::Keyspace& keyspace, bool is_record, ByteView key) {
  if (is_record) {
    const keyspace::Record* const record = keyspace.system_record(key);
    if (record == nullptr) return 0;
    return static_cast<int64_t>(key.size() + record->value.size() + keyspace::kRecordOverheadBytes);
  }
  const keyspace::Version* const head = keyspace.store().live_version(key);
  return head == nullptr ? 0 : static_cast<int64_t>(keyspace::Store::live_bytes_of(key.size(), head->value().size()));
}

Credit CreditsInFlight::available(const CreditName& name, int64_t stored, int64_t wanted) const {
  const auto taken = sources_.find(name);
  if (taken != sources_.end()) return {.in_place = std::clamp<int64_t>(stored - taken->second.elsewhere, 0, wanted)};
  return {.in_place = std::min(stored, wanted), .elsewhere = stored - std::min(stored, wanted)};
}

int64_t CreditsInFlight::lost_bytes_in(keyspace::NamespaceId id) const {
  const auto found = lost_by_owner_.find(id);
  return found == lost_by_owner_.end() ? 0 : found->second;
}

void CreditsInFlight::begin(const keyspace::Keyspace& keyspace, uint64_t request_id, const Credits& credits) {
  for (const auto& [name, credit] : credits) {
    const auto [at, is_new] = sources_.try_emplace(name);
    Source& source = at->second;
    const keyspace::Namespaces& namespaces = keyspace.namespaces();
    if (is_new) source.owner = id_of(name.is_record ? namespaces.of_record(name.key) : namespaces.of_key(name.key));
    source.in_place.insert(credit.in_place);
    source.elsewhere += credit.elsewhere;
    by_request_.emplace(request_id, std::pair(at, credit));
    look_at(keyspace, *at);
  }
}

void CreditsInFlight::end(uint64_t request_id) {
  while (const auto entry = by_request_.extract(request_id)) {
    const auto& [at, credit] = entry.mapped();
    Source& source = at->second;
    source.in_place.erase(source.in_place.find(credit.in_place));
    source.elsewhere -= credit.elsewhere;
    count_loss(source);
    if (source.in_place.empty()) sources_.erase(at);
  }
}

void CreditsInFlight::on_applied(const keyspace::Keyspace& keyspace, const keyspace::Effects& effects) {
  if (sources_.empty()) return;
  const keyspace::Store& store = keyspace.store();
  const uint64_t first = store.first_event_at_or_after(effects.revision_before.value() + 1);
  if (store.events_end() - first + effects.records.size() >= sources_.size()) return look_at_all(keyspace);
  const auto look_up = [&](const CreditName& name) {
    if (const auto found = sources_.find(name); found != sources_.end()) look_at(keyspace, *found);
  };
  for (uint64_t at = first; at < store.events_end(); ++at) look_up({.key = std::string(store.event(at)->key->bytes())});
  for (const keyspace::RecordChange& record : effects.records) look_up({.is_record = true, .key = record.key});
}

void CreditsInFlight::look_at_all(const keyspace::Keyspace& keyspace) {
  for (Sources::value_type& source : sources_) look_at(keyspace, source);
}

void CreditsInFlight::look_at(const keyspace::Keyspace& keyspace, Sources::value_type& source) {
  source.second.stored = stored_bytes_of(keyspace, source.first.is_record, source.first.key);
  count_loss(source.second);
}

void CreditsInFlight::count_loss(Source& source) {
  const int64_t counted_on = source.in_place.empty() ? 0 : *source.in_place.rbegin() + source.elsewhere;
  const int64_t change = std::max<int64_t>(counted_on - source.stored, 0) - source.lost;
  if (change == 0) return;
  source.lost += change;
  lost_bytes_ += change;
  lost_by_owner_[source.owner] += change;
  if (lost_by_owner_[source.owner] == 0) lost_by_owner_.erase(source.owner);
}

}  // namespace conclave::api
