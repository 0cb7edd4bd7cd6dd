#include "api/call/jobs.h"

#include <algorithm>
#include <utility>
#include "base/mark.h"
#include "keyspace/limits.h"

namespace conclave::api {

void Jobs::start(Job& job) {
  if (job.run_queue_ != nullptr) return;
  job.run_queue_ =
      job.units_used_ >= kNormalPriorityUnitsMax && job.allows_low_priority() ? &low_priority_jobs_ : &jobs_;
  job.position_ = job.run_queue_->insert(job.run_queue_->end(), &job);
}

void Jobs::stop(Job& job) {
  if (job.run_queue_ == nullptr) return;
  std::exchange(job.run_queue_, nullptr)->erase(job.position_);
}

uint32_t Jobs::run_next(std::list<Job*>& run_queue, uint32_t units) {
  Job* const job = run_queue.front();
  run_queue.splice(run_queue.end(), run_queue, run_queue.begin());
  uint32_t left = units;
  const bool done = job->run(left);
  const uint32_t used = std::max<uint32_t>(1, units - left);
  if (done) {
    // The job is still valid here even if it finished its call, because calls are destroyed later.
    stop(*job);
  } else if (job->run_queue_ != nullptr && job->units_used_ < kNormalPriorityUnitsMax) {
    job->units_used_ += used;
    if (job->units_used_ >= kNormalPriorityUnitsMax && job->allows_low_priority()) {
      REACHED(job_waits_for_time);
      stop(*job);
      start(*job);
    }
  }
  return used;
}

void Jobs::turn_end() {
  // Reserve a minimum budget, so that many small reads cannot starve the long ones.
  read_units_left_ = std::max(read_units_left_, keyspace::kWorkUnitsPerSlice);
  for (size_t count = jobs_.size(); count > 0 && !jobs_.empty() && read_units_left_ > 0; --count) {
    read_units_left_ -= run_next(jobs_, std::min(read_units_left_, kFairShareUnits));
  }
  read_units_left_ = kReadUnitsPerTurn;
}

void Jobs::run_low_priority_work() {
  if (!low_priority_jobs_.empty()) run_next(low_priority_jobs_, kLowPrioritySliceUnits);
}

}  // namespace conclave::api
