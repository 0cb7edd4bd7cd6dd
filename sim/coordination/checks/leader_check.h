// Checks what election observers see against the committed history. Leaders must arrive in order, each with its value
// at that time. No leader or vacancy may be skipped unless the notification says so, and every observer must be up to
// date at the end.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "client/core/session_core.h"
#include "sim/coordination/checks/claim_history.h"
#include "sim/node/node_check.h"

namespace conclave::sim {

class LeaderCheck {
 public:
  LeaderCheck(NodeCheck& check, const ClaimHistory& claims) : check_(check), claims_(claims) {}

  void note_observing(int64_t session, const std::string& name) { positions_[{session, name}] = {}; }
  void note_stopped_observing(int64_t session, const std::string& name) { positions_.erase({session, name}); }
  void note_reported_gone(int64_t session);
  // Records a change of session id, which can happen only before the first notification.
  void note_session_id_changed(int64_t session, int64_t renamed);
  void note_leader_seen(int64_t session, const client::LeaderSeen& seen);

  // Describes an observer that has not seen the current leader or vacancy, or returns "".
  [[nodiscard]] std::string describe_lagging_observer() const;
  [[nodiscard]] uint64_t leaders_seen() const { return seen_leader_count_; }
  [[nodiscard]] uint64_t vacancies_seen() const { return seen_vacancy_count_; }
  [[nodiscard]] uint64_t skip_count() const { return skip_count_; }

 private:
  static constexpr size_t kNoPosition = SIZE_MAX;
  struct ObserverPosition {
    size_t owner_index = kNoPosition;  // an index into ClaimHistory::owners()
  };

  NodeCheck& check_;
  const ClaimHistory& claims_;
  std::map<std::pair<int64_t, std::string>, ObserverPosition> positions_;
  uint64_t seen_leader_count_ = 0;
  uint64_t seen_vacancy_count_ = 0;
  uint64_t skip_count_ = 0;
};

}  // namespace conclave::sim
