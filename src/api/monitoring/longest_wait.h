// Finds the claim that has waited longest for a lock, for /metrics. It searches only when it is asked, so that locks
// cost nothing extra. If the search does not fit into one slice, it continues in the background and is repeated at most
// once a minute; a waiter is then reported that much later.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "api/call/context.h"
#include "coordination/inspection/leased_key_scan.h"

namespace conclave::api {

class LongestWait final : private Job {
 public:
  explicit LongestWait(Context& context) : context_(context) {}
  LongestWait(const LongestWait&) = delete;
  LongestWait& operator=(const LongestWait&) = delete;
  ~LongestWait() override { context_.jobs().stop(*this); }

  // Returns zero if nobody waits.
  [[nodiscard]] Duration get();

 private:
  struct Waiter {
    std::string key;
    Revision create;
  };
  bool run(uint32_t& units) override;

  Context& context_;
  std::optional<coordination::LeasedKeyScan> scan_;
  Instant next_scan_at_{};
  std::optional<Waiter> oldest_in_scan_;
  std::optional<Waiter> oldest_;  // the result of the last complete scan
  // Caches, during one scan, the token of the newest holder of each lock whose holders are costly to find.
  std::map<std::string, Revision> newest_holders_;
  Duration last_result_{};
};

}  // namespace conclave::api
