#include "api/namespaces/accounts.h"

#include <utility>

#include "base/assert.h"

namespace conclave::api {
namespace {

constexpr Duration kRatePeriod = std::chrono::seconds(2);

size_t refusal_index_of(keyspace::ErrorId error) {
  using enum keyspace::ErrorId;
  using keyspace::Limit;
  switch (error) {
    case kNamespaceStoredBytes:
      return std::to_underlying(Limit::kStoredBytes);
    case kNamespaceWriteRate:
      return std::to_underlying(Limit::kWriteRate);
    case kNamespaceSessions:
      return std::to_underlying(Limit::kSessions);
    case kNamespaceLeases:
      return std::to_underlying(Limit::kLeases);
    case kNamespaceWatches:
      return std::to_underlying(Limit::kWatches);
    case kNamespaceWaiters:
      return std::to_underlying(Limit::kWaiters);
    default:
      ASSERT(error == kNamespaceClosed);
      return keyspace::kLimitCount;
  }
}

}  // namespace

void RateCounter::add(Instant now, uint64_t amount) {
  if (const int64_t period = (now - Instant{}) / kRatePeriod; period != period_) {
    in_period_before_ = period == period_ + 1 ? in_period_ : 0;
    in_period_ = 0;
    period_ = period;
  }
  in_period_ += amount;
  total_ += amount;
}

double RateCounter::per_second(Instant now) const {
  RateCounter current = *this;
  current.add(now, 0);
  const std::chrono::duration<double> covered = kRatePeriod + (now - Instant{}) % kRatePeriod;
  return static_cast<double>(current.in_period_before_ + current.in_period_) / covered.count();
}

keyspace::ErrorId Account::refuse(Instant now, keyspace::ErrorId error) {
  const size_t index = refusal_index_of(error);
  ++refusals.at(index);
  last_refusal = kRefusalNames.at(index);
  refusal_count.add(now, 1);
  return error;
}

void Accounts::refresh(const keyspace::Namespaces& namespaces) {
  std::erase_if(accounts_, [&namespaces](const auto& entry) {
    if (namespaces.with_id(entry.first) != nullptr) return false;
    entry.second->record = {};
    return true;
  });
  for (const auto& [name, space] : namespaces.all()) {
    std::shared_ptr<Account>& account = accounts_[space.id];
    if (!account) account = std::make_shared<Account>();
    // A debt at the old rate would hold up the writes after the limit was raised.
    if (account->record.limits != space.limits) account->rate_paid_until = {};
    account->record = static_cast<const keyspace::NamespaceRecord&>(space);
  }
}

const std::shared_ptr<Account>& Accounts::of(keyspace::NamespaceId id) const {
  const auto found = accounts_.find(id);
  return found == accounts_.end() ? default_ : found->second;
}

}  // namespace conclave::api
