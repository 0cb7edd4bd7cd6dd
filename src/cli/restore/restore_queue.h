// Brings back the tasks or the dead letters of one queue for `conclave kv restore`.
//
// Each write takes effect only while the queue is paused and the progress key (restore_progress.h) is as this command
// left it. So no worker sees a queue that is half restored, and no task is written twice.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <string>
#include <vector>

#include "cli/restore/restore_plan.h"
#include "conclave/v1/identity.pb.h"

namespace conclave::cli {

class QueueRestore {
 public:
  QueueRestore(RestoreCalls& calls, const server::SavedKeys& saved, const RestorePlan& plan, const PlannedQueue& queue);

  // Takes over the progress key, and pauses the queue. It fails if another restore has run since the preview.
  [[nodiscard]] Outcome<> begin();
  [[nodiscard]] Outcome<> finish();

 private:
  [[nodiscard]] Outcome<> pause(const std::string& queue);
  [[nodiscard]] Outcome<> write_tasks();
  // Makes all requests that are still on their way fail, and then learns what they have done.
  [[nodiscard]] Outcome<> synchronize();
  [[nodiscard]] Outcome<> read_declarations();
  // Returns a transaction that replaces the progress key's value with `progress_`, and remembers the new value.
  [[nodiscard]] etcdserverpb::TxnRequest next_step();
  void require_pause(etcdserverpb::TxnRequest& txn) const;

  // These write some of the next tasks. They return false if the command must synchronize before it goes on.
  [[nodiscard]] Outcome<bool> write_due_tasks();
  [[nodiscard]] Outcome<bool> write_delayed_tasks();

  [[nodiscard]] size_t size_of_delayed_batch() const;
  [[nodiscard]] v1::EnqueueMany enqueue_request(size_t count, int64_t announced_at) const;
  [[nodiscard]] Outcome<> drop_changed_tasks(size_t count);
  [[nodiscard]] Outcome<> forget_done_names(int64_t announced_at);
  [[nodiscard]] Outcome<> open_session();
  void close_session();
  [[nodiscard]] Outcome<> import_facts();

  RestoreCalls& calls_;
  const server::SavedKeys& saved_;
  const RestorePlan& plan_;
  const PlannedQueue& queue_;
  std::string run_;
  uint64_t steps_ = 0;
  std::string name_prefix_;  // the part of the restored prefix that lies within the tasks' names
  std::deque<const PlannedKey*> pending_;
  RestoreProgress progress_;
  std::string stored_value_;  // what the progress key holds if all requests have taken effect
  int64_t progress_created_at_ = 0;
  std::vector<mvccpb::KeyValue> declarations_;  // of the paused queues
  v1::SessionIdentity session_;                 // for enqueueing; its id is zero while there is none
};

}  // namespace conclave::cli
