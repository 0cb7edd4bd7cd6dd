// Checks that no work waits beside an idle worker. While the leader is stable, no task or item that could start may
// wait beside a connected worker whose name has had no work, and so no failure, for over a minute. A task's last
// retry may wait for ten.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <string>

#include "base/time.h"
#include "keyspace/interface.h"

namespace conclave::sim {

class IdleWorkerCheck {
 public:
  // Call this after each step, so that it sees even the shortest ownership.
  void look(Instant now, const keyspace::View& view);
  void excuse_until(Instant end_of_fault) { faults_end_at_ = std::max(faults_end_at_, end_of_fault); }
  // Returns the first violation, or an empty string.
  [[nodiscard]] const std::string& violation() const { return violation_; }

 private:
  struct Grants {
    Revision last_token;
    uint32_t count = 0;
  };

  void follow_owners(Instant now, const keyspace::View& view);
  [[nodiscard]] std::string find_free_item(const keyspace::View& view, ByteView pool) const;

  Revision followed_;
  Instant next_look_at_{};
  Instant faults_end_at_{};
  std::map<std::string, Instant> busy_at_;        // by the worker's name
  std::map<std::string, Grants> grants_;          // by the ownership key
  std::map<std::string, Instant> waiting_since_;  // by the violation that it would become
  std::string violation_;
};

}  // namespace conclave::sim
