// Ends the waiters of a namespace that is leaving, asks its holders to give back, and finds those that are left. No
// claim that holds is ever deleted here, because its holder might not hear of it.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "base/time.h"
#include "conclave/v1/move.pb.h"
#include "coordination/common/command_builder.h"
#include "coordination/move/owned_scan.h"

namespace conclave::coordination {

// One pass over the namespace. Nobody can begin to wait, so no waiter is left once a whole pass has found none.
class WaiterScan {
 public:
  explicit WaiterScan(const keyspace::Namespace& space);
  // Adds the operations for the next waiters and holders. Returns whether it found any.
  [[nodiscard]] bool add_next(const keyspace::View& view, uint32_t& units, CommandBuilder& command);
  [[nodiscard]] bool is_done() const { return scan_.is_done(); }

 private:
  // These return how many guards they have added, and zero if there is nothing to do.
  [[nodiscard]] size_t end_take(const keyspace::View& view, const OwnedScan::Entry& entry,
                                CommandBuilder& command) const;
  [[nodiscard]] static size_t end_or_ask(const keyspace::View& view, const OwnedScan::Entry& entry,
                                         CommandBuilder& command);

  keyspace::NamespaceId namespace_id_;
  OwnedScan scan_;
};

// It scans by key and not by lease, because an expired session's claims go to another lease for their lock delay.
class HolderScan {
 public:
  explicit HolderScan(const keyspace::Namespace& space);
  // Returns true once it is done.
  [[nodiscard]] bool run(const keyspace::View& view, uint32_t& units);
  // Of more than 1,000 holders, it includes the one that takes longest to expire.
  [[nodiscard]] v1::HolderList list() const;
  [[nodiscard]] size_t count() const { return holders_.size(); }
  // An item of such a pool may still be in use for this long after its owner has expired.
  [[nodiscard]] Duration longest_pool_delay() const { return longest_pool_delay_; }

 private:
  void add(const keyspace::View& view, const OwnedScan::Entry& entry);

  OwnedScan scan_;
  std::map<LeaseId, v1::Holder> holders_;
  bool has_more_ = false;
  int64_t longest_wait_ms_ = 0;
  Duration longest_pool_delay_{};
};

}  // namespace conclave::coordination
