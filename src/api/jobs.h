// Runs long reads in slices, so that they do not delay other calls.
#pragma once

#include <cstdint>
#include <list>
#include "api/limits.h"

namespace conclave::api {

// Work that goes on in slices: at the ends of turns, and once it has used a fair amount (kPromptUnits), when there is
// time for it.
class Job {
 public:
  virtual ~Job() = default;
  // True: done, and not called again. `units` is reduced by the work.
  virtual bool run(uint32_t& units) = 0;
  // Whether it may come to wait for time: not if others wait for it.
  [[nodiscard]] virtual bool may_wait() const { return true; }

 private:
  friend class Jobs;
  std::list<Job*>* among_ = nullptr;  // null: not started
  std::list<Job*>::iterator place_;
  uint32_t used_ = 0;  // up to kPromptUnits
};

class Jobs {
 public:
  void start(Job& job);
  void stop(Job& job);
  // The work budget that is left in this turn of the event loop.
  [[nodiscard]] uint32_t& read_units() { return read_units_; }

  [[nodiscard]] bool has_work() const { return !jobs_.empty(); }
  void turn_end();
  [[nodiscard]] bool has_leisure_work() const { return !leisure_jobs_.empty(); }
  void work_at_leisure();

 private:
  // Runs a slice of the first job and moves that job to the back. Returns the units of work used.
  uint32_t run_next(std::list<Job*>& among, uint32_t units);

  uint32_t read_units_ = kReadUnitsPerTurn;
  std::list<Job*> jobs_;
  std::list<Job*> leisure_jobs_;
};

}  // namespace conclave::api
