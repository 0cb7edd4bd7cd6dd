#include "api/jobs.h"

#include <algorithm>
#include <utility>
#include "base/mark.h"
#include "keyspace/limits.h"

namespace conclave::api {

void Jobs::start(Job& job) {
  if (job.among_ != nullptr) return;
  job.among_ = job.used_ >= kPromptUnits && job.may_wait() ? &leisure_jobs_ : &jobs_;
  job.place_ = job.among_->insert(job.among_->end(), &job);
}

void Jobs::stop(Job& job) {
  if (job.among_ == nullptr) return;
  std::exchange(job.among_, nullptr)->erase(job.place_);
}

uint32_t Jobs::run_next(std::list<Job*>& among, uint32_t units) {
  Job* const job = among.front();
  among.splice(among.end(), among, among.begin());
  uint32_t left = units;
  const bool done = job->run(left);
  const uint32_t used = std::max<uint32_t>(1, units - left);
  if (done) {
    // The job is still valid here even if it finished its call, because calls are destroyed later.
    stop(*job);
  } else if (job->among_ != nullptr && job->used_ < kPromptUnits) {
    job->used_ += used;
    if (job->used_ >= kPromptUnits && job->may_wait()) {
      REACHED(job_waits_for_time);
      stop(*job);
      start(*job);
    }
  }
  return used;
}

void Jobs::turn_end() {
  // Reserve a minimum budget, so that many small reads cannot starve the long ones.
  read_units_ = std::max(read_units_, keyspace::kSliceUnits);
  for (size_t count = jobs_.size(); count > 0 && !jobs_.empty() && read_units_ > 0; --count) {
    read_units_ -= run_next(jobs_, std::min(read_units_, kSharedUnits));
  }
  read_units_ = kReadUnitsPerTurn;
}

void Jobs::work_at_leisure() {
  if (!leisure_jobs_.empty()) run_next(leisure_jobs_, kLeisureUnits);
}

}  // namespace conclave::api
