// Finds, for /metrics, the elections, the groups, and the claim of each namespace that has waited longest for a lock.
// It searches only when it is asked, so that none of them costs anything extra. If the search does not fit into one
// slice, it continues in the background and is repeated at most once a minute; a change is then reported that much
// later.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "api/call/context.h"
#include "coordination/election/elections.h"
#include "coordination/inspection/leased_key_scan.h"

namespace conclave::api {

class ClaimCensus final : private Job {
 public:
  explicit ClaimCensus(Context& context) : context_(context) {}
  ClaimCensus(const ClaimCensus&) = delete;
  ClaimCensus& operator=(const ClaimCensus&) = delete;
  ~ClaimCensus() override { context_.jobs().stop(*this); }

  [[nodiscard]] std::string metrics_text(const coordination::Elections& elections);

 private:
  struct Waiter {
    std::string key;
    Revision create;
  };
  using Counts = std::map<std::string, int64_t, std::less<>>;
  struct OfNamespace {
    std::optional<Waiter> oldest_waiter;
    Counts elections;  // with their claims; a candidate has one only when it is its turn
    Counts groups;
  };
  using Census = std::map<std::string, OfNamespace, std::less<>>;

  bool run(uint32_t& units) override;
  void count(const keyspace::View& view, const keyspace::KeyValue& key, uint32_t& units);
  [[nodiscard]] Duration wait_of(const std::optional<Waiter>& waiter);

  Context& context_;
  std::optional<coordination::LeasedKeyScan> scan_;
  Instant next_scan_at_{};
  Census in_scan_;
  Census complete_;  // the result of the last complete scan
  // Caches, during one scan, the token of the newest holder of each lock whose holders are costly to find.
  std::map<std::string, Revision> newest_holders_;
  std::string last_text_;
};

}  // namespace conclave::api
