#include "api/admission/accounts.h"

namespace conclave::api {
namespace {

using keyspace::Limit;

// A namespace gets about 500 refusals of small writes a second without delay.
constexpr uint64_t kRefusedBytesPerSecond = uint64_t{256} << 10;

std::optional<size_t> cause_of(keyspace::ErrorId error) {
  using enum keyspace::ErrorId;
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
    case kNamespaceClosed:
      return keyspace::kLimitCount;
    default:
      return std::nullopt;
  }
}

}  // namespace

bool is_namespace_error(keyspace::ErrorId error) {
  return cause_of(error).has_value();
}

keyspace::ErrorId Account::refuse(Instant now, keyspace::ErrorId error) {
  if (const std::optional<size_t> cause = cause_of(error)) count_refusal(now, *cause);
  if (error == keyspace::ErrorId::kNamespaceStoredBytes) quota_refused_at = now;
  return error;
}

void Account::count_refusal(Instant now, size_t cause) {
  ++refusals.at(cause);
  last_refusal = kRefusalNames.at(cause);
  refusal_count.add(now, 1);
}

Accounts::Accounts(env::Clock& clock) : clock_(clock), default_(std::make_shared<Account>()) {}

void Accounts::refresh(const keyspace::Namespaces& namespaces) {
  const auto update = [](Account& account, const keyspace::NamespaceRecord& record) {
    account.record = record;
    account.line(WriteKind::kOrdinary).rate.set(record.limit(Limit::kWriteRate));
    account.line(WriteKind::kRefused).rate.set(kRefusedBytesPerSecond);
    account.completion_rate.set(record.limit(Limit::kWriteRate));
    account.read_rate.set(record.limit(Limit::kReadRate));
  };
  std::erase_if(accounts_, [&](const auto& entry) {
    if (namespaces.with_id(entry.first) != nullptr) return false;
    update(*entry.second, {});
    return true;
  });
  for (const auto& [name, space] : namespaces.all()) {
    std::shared_ptr<Account>& account = accounts_[space.id];
    if (!account) account = std::make_shared<Account>();
    update(*account, space);
  }
}

const std::shared_ptr<Account>& Accounts::of(keyspace::NamespaceId id) const {
  const auto found = accounts_.find(id);
  return found == accounts_.end() ? default_ : found->second;
}

void Accounts::charge_read_bytes(keyspace::NamespaceId id, uint64_t bytes) const {
  if (!has_namespaces()) return;
  Account& account = *of(id);
  const Instant at = now();
  account.read_bytes.add(at, bytes);
  account.read_rate.pay(at, bytes);
}

void Accounts::charge_events(keyspace::NamespaceId id, uint32_t units) const {
  if (has_namespaces()) of(id)->read_bytes.add(now(), units * kBytesPerReadUnit);
}

std::optional<Instant> Accounts::read_delayed_until(keyspace::NamespaceId id) const {
  if (!id.is_set()) return std::nullopt;
  const Instant opens_at = of(id)->read_rate.opens_at();
  return opens_at > now() ? std::optional(opens_at) : std::nullopt;
}

}  // namespace conclave::api
