// After permissions change, makes pools and queues reread their workers' records, a batch per turn of the event loop.
// The leader assigns nothing until this review is done, so a worker that lost its permission gets no new work.
#pragma once

#include <cstddef>
#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "base/time.h"
#include "coordination/common/sessions_backend.h"
#include "coordination/work/may_work.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

[[nodiscard]] WorkerPermissionCheck permission_check_of(SessionsBackend& backend);

class WorkerReview {
 public:
  using Reread = std::function<void(Instant now, const keyspace::View& view, ByteView key)>;
  // `prefix` is that of the workers' records, and must be a constant.
  WorkerReview(std::string_view prefix, Reread reread) : prefix_(prefix), reread_(std::move(reread)) {}

  void begin() { next_record_key_ = prefix_; }
  [[nodiscard]] bool is_running() const { return !next_record_key_.empty(); }
  void work(Instant now, const keyspace::View& view, size_t records_max);
  // Call this for each changed record. It reviews a session at once if that has got a user, gone away or returned.
  void on_record(Instant now, const keyspace::View& view, ByteView key);

 private:
  const std::string_view prefix_;
  const Reread reread_;
  std::string next_record_key_;  // the next record to review
};

}  // namespace conclave::coordination
