// Checks tasks that await others (docs/internals/safety.md). A restore takes back what clients have seen, so this
// remembers little: a family's name says what may happen to it, and its parent's value how many children it has.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "conclave/v1/queue.pb.h"
#include "keyspace/interface.h"

namespace conclave::sim {

// The parent is the task NAME, and its children are NAME:0, NAME:1 and so on. The fate is the first letter of the name.
struct Family {
  enum class Fate : char {
    kCalm = 'c',
    kGrowing = 'g',  // its children add children
    kBrief = 'b',    // its results would expire long before its last child is due
    kDying = 'd',
    kCancelled = 'x',  // or deleted by a plain call
    kPurged = 'p',
  };
  std::string name;
  uint32_t children = 0;
  bool runs_after_failures = false;

  [[nodiscard]] static Family of_parent(ByteView value);
  [[nodiscard]] static Fate fate_of(ByteView task) { return static_cast<Fate>(task.front()); }
  [[nodiscard]] std::string parents_value() const;
  [[nodiscard]] Fate fate() const { return fate_of(name); }
  [[nodiscard]] bool is_disturbed() const {
    return fate() == Fate::kDying || fate() == Fate::kCancelled || fate() == Fate::kPurged;
  }
};

class FamilyCheck {
 public:
  // `counts` must outlive the check.
  FamilyCheck(std::string space, std::map<std::string, uint64_t>& counts) : space_(std::move(space)), counts_(counts) {}

  [[nodiscard]] std::string queue_of_parent(Family::Fate fate) const;
  [[nodiscard]] std::string queue_of_children(Family::Fate fate) const;
  [[nodiscard]] std::string queue_of_failures() const { return space_ + "/failures"; }
  // Returns the queues that have workers.
  [[nodiscard]] std::vector<std::string> queues() const;

  // Call these with the newest state of the cluster in which the queues are at home.
  void check_starts(const keyspace::View& view);
  void check_deaths(const keyspace::View& view);
  // Returns a task that has not ended, or an empty string.
  [[nodiscard]] std::string find_unfinished(const keyspace::View& view) const;
  // A parent has read these while it was running.
  void check_outcomes(const Family& family, const v1::OutcomeList& list);

  [[nodiscard]] const std::string& violation() const { return violation_; }

  // A worker deletes its child by a transaction. If that worker's session ends before the leader has recorded the
  // child's end, the child counts as missing.
  void note_deletion(const std::string& child, LeaseId worker);

 private:
  void expect(bool is_true, const Family& family, std::string_view otherwise);

  const std::string space_;
  std::map<std::string, uint64_t>& counts_;
  std::map<std::string, Revision> deaths_;                  // only for the counts
  std::vector<std::pair<std::string, LeaseId>> deletions_;  // by family, while the worker's session lasts
  std::set<std::string> may_lack_record_;
  std::string violation_;
};

}  // namespace conclave::sim
