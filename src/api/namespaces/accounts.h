// What each namespace asks of this server. None of it is replicated.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>

#include "base/time.h"
#include "keyspace/command.h"
#include "keyspace/errors.h"
#include "keyspace/namespaces.h"

namespace conclave::api {

// The causes of refusals: the limits in the order of keyspace::Limit, and then a closed namespace.
inline constexpr auto kRefusalNames =
    std::to_array<std::string_view>({"stored_bytes", "written_bytes_per_second", "sessions", "leases", "watches",
                                     "waiters", "pools", "queues", "closed"});

// A counter that also knows its rate over the last two to four seconds.
class RateCounter {
 public:
  void add(Instant now, uint64_t amount);
  [[nodiscard]] uint64_t total() const { return total_; }
  [[nodiscard]] double per_second(Instant now) const;

 private:
  uint64_t total_ = 0;
  int64_t period_ = 0;
  uint64_t in_period_ = 0;
  uint64_t in_period_before_ = 0;
};

struct Account;

// What a write costs its namespace.
struct Charge {
  std::shared_ptr<Account> account;  // null if the write does not take turns
  bool is_release = false;           // It is never refused, and the write rate does not apply.
  // What the write will add, which counts against the limits of `grown` while it is in flight.
  std::shared_ptr<Account> grown;
  keyspace::Usage growth;
};

// A write that waits for its turn (fair_writes.h).
struct HeldWrite {
  uint64_t request_id = 0;
  keyspace::CommandHeader header;  // without `lease_keys`
  std::optional<std::string> lease_keys;
  std::string body;
  Instant arrived_at{};
};

struct WriteLine {
  std::list<HeldWrite> waiting;
  size_t waiting_cost = 0;
  size_t cost_in_flight = 0;
};

struct Account {
  // Counts a refusal by one of the errors of namespaces, and returns that error.
  keyspace::ErrorId refuse(Instant now, keyspace::ErrorId error);

  keyspace::NamespaceRecord record;  // a copy, so that writes in flight can outlive the namespace
  keyspace::Usage pending;           // of the writes that were admitted and are not applied yet
  size_t watches = 0;
  WriteLine writes;
  WriteLine releases;
  Instant rate_paid_until{};  // when the writes so far would have been sent at exactly the write rate

  RateCounter write_count;
  RateCounter written_bytes;
  RateCounter read_units;
  RateCounter refusal_count;
  std::array<uint64_t, kRefusalNames.size()> refusals{};
  std::string_view last_refusal;
};

class Accounts {
 public:
  // Call this after a namespace has changed or a snapshot was installed.
  void refresh(const keyspace::Namespaces& namespaces);
  [[nodiscard]] bool has_namespaces() const { return !accounts_.empty(); }
  // Returns the account of "default" for a namespace that does not exist.
  [[nodiscard]] const std::shared_ptr<Account>& of(keyspace::NamespaceId id) const;

 private:
  std::shared_ptr<Account> default_ = std::make_shared<Account>();
  std::unordered_map<keyspace::NamespaceId, std::shared_ptr<Account>> accounts_;
};

}  // namespace conclave::api
