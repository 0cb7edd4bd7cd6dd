// BackupScheduler makes a server's scheduled backups. At the start it looks for the last one. Whenever one is due, it
// has a quorum confirm the state, reads that in slices at low priority, and hands it to a BackupThread. It runs on the
// loop's thread, and never touches the backup disk itself.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "api/call/context.h"
#include "conclave/v1/cluster.pb.h"
#include "keyspace/snapshot.h"
#include "server/backup/backup_thread.h"
#include "server/options.h"

namespace conclave::server {

class BackupScheduler final : private api::Waiter,
                              private api::Job,
                              private api::TimerTarget,
                              private api::KeyspaceListener {
 public:
  // `cluster` returns the cluster's id and generation. The options and the context must outlive this object.
  BackupScheduler(const ServerOptions& options, api::Context& context, std::function<ClusterName()> cluster);
  BackupScheduler(const BackupScheduler&) = delete;
  BackupScheduler& operator=(const BackupScheduler&) = delete;
  ~BackupScheduler() override;

  [[nodiscard]] v1::BackupCondition condition() const;

 private:
  struct GoodBackup {
    Instant confirmed_at;
    int64_t revision = 0;
  };

  void on_timer(Instant now) override;
  void on_ready(node::RequestId request_id) override;
  void on_refused(node::RequestId request_id, keyspace::ErrorId error) override;
  bool run(uint32_t& units) override;
  void before_state_replaced() override;

  [[nodiscard]] BackupThread::Work work() const;
  void start_thread(BackupThread::Work work);
  void poll_thread(Instant now);
  void on_found(Instant now, const BackupThread::Outcome& outcome);
  void on_written(Instant now, const BackupThread::Outcome& outcome);
  void stop_reading();
  void give_up(std::string why);
  void record_failure(std::string why);
  void retry_later(Instant now);

  const ServerOptions& options_;
  api::Context& context_;
  const std::function<ClusterName()> cluster_;
  const Instant started_at_;
  bool has_searched_ = false;  // the directory has been searched for the last backup
  bool had_own_disk_ = true;   // at the last backup
  std::optional<GoodBackup> last_good_;
  std::string error_;
  Duration retry_delay_{};
  node::RequestId read_request_id_ = 0;

  // The attempt that is under way. There is at most one thread, however long it hangs.
  std::shared_ptr<BackupThread> thread_;
  Instant attempt_began_at_;
  Instant polled_at_;
  Instant progress_seen_at_;
  uint64_t progress_seen_ = 0;
  bool is_given_up_ = false;
  bool is_reading_ = false;
  bool waits_for_room_ = false;
  Duration waited_for_room_{};
  std::optional<keyspace::SnapshotReader> reader_;
  std::string piece_;
  uint64_t bytes_read_ = 0;
};

}  // namespace conclave::server
