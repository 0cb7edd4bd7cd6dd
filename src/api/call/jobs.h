// Runs long reads in slices, so that they do not delay other calls.
#pragma once

#include <cstdint>
#include <list>
#include "api/limits.h"

namespace conclave::api {

// Work that runs in slices at the end of each event loop turn. It drops to low priority after kNormalPriorityUnitsMax.
class Job {
 public:
  virtual ~Job() = default;
  // Runs one slice and subtracts its cost from `units`. Returns true when the job is finished.
  virtual bool run(uint32_t& units) = 0;
  // Returns whether the job may drop to low priority. A job that blocks other calls must not.
  [[nodiscard]] virtual bool allows_low_priority() const { return true; }

 private:
  friend class Jobs;
  std::list<Job*>* run_queue_ = nullptr;  // null unless the job is scheduled
  std::list<Job*>::iterator position_;
  uint32_t units_used_ = 0;  // stops counting at kNormalPriorityUnitsMax
};

class Jobs {
 public:
  void start(Job& job);
  void stop(Job& job);
  // The work budget that is left in this turn of the event loop.
  [[nodiscard]] uint32_t& read_units_left() { return read_units_left_; }

  [[nodiscard]] bool has_work() const { return !jobs_.empty(); }
  void turn_end();
  [[nodiscard]] bool has_low_priority_work() const { return !low_priority_jobs_.empty(); }
  void run_low_priority_work();

 private:
  // Runs a slice of the first job and moves that job to the back. Returns the units of work used.
  uint32_t run_next(std::list<Job*>& run_queue, uint32_t units);

  uint32_t read_units_left_ = kReadUnitsPerTurn;
  std::list<Job*> jobs_;
  std::list<Job*> low_priority_jobs_;
};

}  // namespace conclave::api
