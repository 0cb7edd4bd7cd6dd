// What each namespace asks of this server. None of it is replicated.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/rate_limit.h"
#include "base/time.h"
#include "env/clock.h"
#include "keyspace/commands/command.h"
#include "keyspace/common/errors.h"
#include "keyspace/tables/namespaces.h"

namespace conclave::api {

// The limits in the order of keyspace::Limit. A closed namespace is one more cause of refusals.
inline constexpr auto kRefusalNames =
    std::to_array<std::string_view>({"stored_bytes", "written_bytes_per_second", "sessions", "leases", "watches",
                                     "waiters", "pools", "queues", "read_bytes_per_second", "schedules", "closed"});

// What a unit of work costs the read rate. A unit is one key or one KiB, and a large range is read twice.
inline constexpr uint64_t kBytesPerReadUnit = 512;

// Returns whether the error is a refusal by a namespace.
[[nodiscard]] bool is_namespace_error(keyspace::ErrorId error);

struct Account;

// A namespace has a line for each of these.
enum class WriteKind : uint8_t {
  kOrdinary,
  kRelease,  // It is never refused, and the write rate does not apply.
  kRefused,  // It waits only so that a client that tries again at once cannot keep the server busy.
};

// What a write costs its namespace.
struct Charge {
  std::shared_ptr<Account> account;  // null if the write does not take turns
  WriteKind kind = WriteKind::kOrdinary;
  keyspace::ErrorId refusal = keyspace::ErrorId::kNone;  // set for kRefused
  // What the write will add to the cluster and to each namespace, which counts against their limits while it is in
  // flight.
  std::vector<std::pair<std::shared_ptr<Account>, keyspace::Usage>> growth;
  // A put with ignore_value stores its key's value once more, so it pays as if it had sent that.
  std::vector<std::string> kept_keys;
  size_t kept_value_bytes = 0;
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
  RateLimit rate;
};

struct Account {
  // Counts a refusal by one of the errors of namespaces, and returns that error.
  keyspace::ErrorId refuse(Instant now, keyspace::ErrorId error);
  void count_refusal(Instant now, keyspace::Limit limit) { count_refusal(now, std::to_underlying(limit)); }
  void count_refusal(Instant now, size_t cause);
  [[nodiscard]] WriteLine& line(WriteKind kind) { return lines.at(std::to_underlying(kind)); }

  keyspace::NamespaceRecord record;  // a copy, so that writes in flight can outlive the namespace
  keyspace::Usage pending;           // of the writes that were admitted and are not applied yet
  std::array<WriteLine, 3> lines;
  RateLimit completion_rate;
  RateLimit read_rate;
  size_t kept_request_bytes = 0;  // of its waiting reads, and of the large requests of its other open calls
  size_t watches = 0;
  size_t stream_bytes = 0;  // the memory of its open streams and their watches
  // Counting the waiters takes a while, so it is done once for each applied entry at most.
  size_t waiters = 0;
  LogIndex waiters_counted_at;

  RateCounter write_count;
  RateCounter written_bytes;
  RateCounter read_bytes;
  RateCounter refusal_count;
  std::array<uint64_t, kRefusalNames.size()> refusals{};
  std::string_view last_refusal;
  Instant quota_refused_at = Instant::min();
};

class Accounts {
 public:
  // Counts this server's waiters whose keys begin with the prefix.
  using WaiterCount = std::function<size_t(const std::string& prefix)>;

  explicit Accounts(env::Clock& clock);
  // Call this after a namespace has changed or a snapshot was installed.
  void refresh(const keyspace::Namespaces& namespaces);
  [[nodiscard]] bool has_namespaces() const { return !accounts_.empty(); }
  // Returns the account of "default" for a namespace that does not exist.
  [[nodiscard]] const std::shared_ptr<Account>& of(keyspace::NamespaceId id) const;
  [[nodiscard]] Instant now() const { return clock_.now(); }

  // ---- Reads, in the work units of jobs ----
  void charge_read(keyspace::NamespaceId id, uint32_t units) const { charge_read_bytes(id, units * kBytesPerReadUnit); }
  void charge_read_bytes(keyspace::NamespaceId id, uint64_t bytes) const;
  // Events are counted with the reads, but the write rate and the number of watches are what limits them.
  void charge_events(keyspace::NamespaceId id, uint32_t units) const;
  // Returns nullopt if the namespace's read rate lets it read now, and otherwise when it will.
  [[nodiscard]] std::optional<Instant> read_delayed_until(keyspace::NamespaceId id) const;

  void set_waiter_count(WaiterCount count) { count_waiters_ = std::move(count); }
  [[nodiscard]] size_t waiters_below(const std::string& prefix) const { return count_waiters_(prefix); }
  [[nodiscard]] size_t waiters_in(const keyspace::Namespace& space) const {
    size_t count = waiters_below(space.prefix);
    for (const std::string& side : space.side_prefixes) count += waiters_below(side);
    return count;
  }

 private:
  env::Clock& clock_;
  std::shared_ptr<Account> default_;
  std::unordered_map<keyspace::NamespaceId, std::shared_ptr<Account>> accounts_;
  WaiterCount count_waiters_;
};

}  // namespace conclave::api
