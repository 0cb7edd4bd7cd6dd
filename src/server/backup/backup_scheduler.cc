#include "server/backup/backup_scheduler.h"

#include <algorithm>
#include <utility>

#include "server/log/log.h"

namespace conclave::server {
namespace {

constexpr size_t kBackupPieceBytes = size_t{1} << 20;
constexpr Duration kBackupPollInterval = std::chrono::milliseconds(10);
constexpr Duration kStalledBackupPollInterval = std::chrono::milliseconds(500);
// The state that is being read keeps old revisions in memory. So a backup is given up if its disk is silent for this
// long, or if it has kept the reader waiting for this long plus a second for each MiB.
constexpr Duration kBackupStallTimeout = std::chrono::seconds(15);
// The delay doubles with each failure, up to --backup-every.
constexpr Duration kBackupFirstRetryDelay = std::chrono::seconds(2);
// Backups are overdue after two intervals and this long. deploy/alerts.yml has the same rule.
constexpr Duration kBackupOverdueMargin = std::chrono::minutes(5);
// On a shared disk, this much and the size of the state stay free, for the log and the server's own next snapshot.
constexpr uint64_t kLogReserveBytes = uint64_t{256} << 20;
// A shutdown waits this long for the thread to delete its unfinished file.
constexpr Duration kBackupShutdownTimeout = std::chrono::seconds(1);

uint64_t whole_milliseconds(Duration duration) {
  return static_cast<uint64_t>(std::chrono::duration_cast<std::chrono::milliseconds>(duration).count());
}

}  // namespace

BackupScheduler::BackupScheduler(const ServerOptions& options, api::Context& context,
                                 std::function<ClusterName()> cluster)
    : options_(options), context_(context), cluster_(std::move(cluster)), started_at_(context.now()) {
  context_.keyspace_listeners().add(*this);
  context_.timers().set(*this, started_at_);
}

BackupScheduler::~BackupScheduler() {
  stop_reading();
  context_.requests().forget(read_request_id_);
  context_.timers().stop(*this);
  context_.keyspace_listeners().remove(*this);
  if (!thread_) return;
  thread_->cancel();
  (void)thread_->outcome(kBackupShutdownTimeout);
}

v1::BackupCondition BackupScheduler::condition() const {
  const Duration age = context_.now() - (last_good_ ? last_good_->confirmed_at : started_at_);
  v1::BackupCondition condition;
  condition.set_directory(options_.backups.directory);
  condition.set_every_ms(whole_milliseconds(options_.backups.every));
  if (last_good_) {
    condition.set_age_ms(whole_milliseconds(age));
    condition.set_revision(last_good_->revision);
  }
  condition.set_error(error_);
  condition.set_is_overdue(age > 2 * options_.backups.every + kBackupOverdueMargin);
  return condition;
}

// ---- Beginning ----

void BackupScheduler::on_timer(Instant now) {
  if (thread_) return poll_thread(now);
  if (!has_searched_) return start_thread(work());
  read_request_id_ = context_.requests().register_waiter(*this);
  context_.requests().read(read_request_id_);
  context_.request_turn();
}

void BackupScheduler::on_refused(node::RequestId, keyspace::ErrorId) {
  read_request_id_ = 0;
  record_failure("no quorum has confirmed that its state is current");
  retry_later(context_.now());
}

void BackupScheduler::on_ready(node::RequestId) {
  read_request_id_ = 0;
  BackupThread::Work backup = work();
  backup.writes = true;
  start_thread(std::move(backup));
  is_reading_ = true;
  context_.jobs().start(*this);
}

BackupThread::Work BackupScheduler::work() const {
  return {.directory = options_.backups.directory,
          .owner = backup_owner(options_.name, cluster_()),
          .unix_seconds = context_.wall_milliseconds() / 1000,
          .keep = options_.backups.keep,
          .data_directory = options_.data,
          .reserved_bytes = kLogReserveBytes + context_.keyspace().store().used_bytes()};
}

void BackupScheduler::start_thread(BackupThread::Work work) {
  thread_ = BackupThread::start(std::move(work));
  attempt_began_at_ = polled_at_ = progress_seen_at_ = context_.now();
  progress_seen_ = bytes_read_ = 0;
  waited_for_room_ = {};
  is_given_up_ = false;
  context_.timers().set(*this, polled_at_ + kBackupPollInterval);
}

// ---- Reading the state ----

bool BackupScheduler::run(uint32_t& units) {
  if (!reader_) {
    if (context_.keyspace().is_busy()) return false;
    reader_.emplace(context_.keyspace());
  }
  if (!thread_->has_room()) {
    waits_for_room_ = true;
    return true;  // poll_thread() resumes reading
  }
  const bool is_last = reader_->read(piece_, std::exchange(units, 0));
  if (is_last || piece_.size() >= kBackupPieceBytes) {
    bytes_read_ += piece_.size();
    thread_->add(std::exchange(piece_, {}), is_last);
  }
  if (is_last) stop_reading();
  return is_last;
}

void BackupScheduler::stop_reading() {
  context_.jobs().stop(*this);
  reader_.reset();
  std::string().swap(piece_);
  is_reading_ = waits_for_room_ = false;
}

void BackupScheduler::before_state_replaced() {
  if (is_reading_) give_up("it fell behind, and its state was replaced by the leader's");
}

void BackupScheduler::give_up(std::string why) {
  stop_reading();
  thread_->cancel();
  is_given_up_ = true;
  record_failure(std::move(why));
}

// ---- Following the thread ----

void BackupScheduler::poll_thread(Instant now) {
  if (const std::optional<BackupThread::Outcome> outcome = thread_->outcome()) {
    stop_reading();
    thread_.reset();
    return has_searched_ ? on_written(now, *outcome) : on_found(now, *outcome);
  }
  const Duration since_poll = now - std::exchange(polled_at_, now);
  const uint64_t progress = thread_->progress();
  // The disk is not to blame while the thread waits for the reader, or while the whole process was paused.
  if (std::exchange(progress_seen_, progress) != progress || (is_reading_ && !waits_for_room_) ||
      since_poll > kBackupStallTimeout) {
    progress_seen_at_ = now;
  } else if (waits_for_room_) {
    waited_for_room_ += since_poll;
  }
  const bool is_stalled = now - progress_seen_at_ > kBackupStallTimeout;
  if (is_stalled && !is_given_up_) {
    // Once the state has been read, waiting costs nothing, and the backup may still become a good one.
    std::string why = fmt::format("the disk of {} does not answer", options_.backups.directory);
    if (is_reading_) {
      give_up(std::move(why));
    } else if (error_ != why) {
      record_failure(std::move(why));
    }
  } else if (waits_for_room_ && waited_for_room_ > kBackupStallTimeout + std::chrono::seconds(bytes_read_ >> 20)) {
    give_up(fmt::format("the disk of {} writes less than 1 MiB a second", options_.backups.directory));
  } else if (waits_for_room_ && thread_->has_room()) {
    waits_for_room_ = false;
    context_.jobs().start(*this);
  }
  context_.timers().set(*this, now + (is_stalled ? kStalledBackupPollInterval : kBackupPollInterval));
}

void BackupScheduler::on_found(Instant now, const BackupThread::Outcome& outcome) {
  if (!outcome.error.empty()) {
    record_failure(outcome.error);
    return retry_later(now);
  }
  has_searched_ = true;
  error_.clear();
  // After the clock was set back, the age of a backup is unknown, so a new one is due. One older than a century is
  // from a wrong clock too, and its age would overflow.
  constexpr int64_t kAgeSecondsMax = int64_t{100} * 365 * 86'400;
  const int64_t age = outcome.newest ? context_.wall_milliseconds() / 1000 - outcome.newest->unix_seconds : -1;
  if (outcome.newest && age >= 0 && age < kAgeSecondsMax)
    last_good_ = GoodBackup{.confirmed_at = now - std::chrono::seconds(age), .revision = outcome.newest->revision};
  context_.timers().set(*this, last_good_ ? std::max(now, last_good_->confirmed_at + options_.backups.every) : now);
}

void BackupScheduler::on_written(Instant now, const BackupThread::Outcome& outcome) {
  if (!outcome.newest) {
    if (!is_given_up_) record_failure(outcome.error);
    return retry_later(now);
  }
  last_good_ = GoodBackup{.confirmed_at = attempt_began_at_, .revision = outcome.newest->revision};
  error_.clear();
  retry_delay_ = {};
  log_info("backup_saved", "saved a backup and read it back",
           {{"file", outcome.newest->name},
            {"revision", fmt::to_string(outcome.newest->revision)},
            {"took_ms", fmt::to_string(whole_milliseconds(now - attempt_began_at_))}});
  // Nothing declares a disk that was mounted by hand, so its absence cannot be told from a choice.
  if (std::exchange(had_own_disk_, outcome.has_own_disk) && !outcome.has_own_disk) {
    log_warning("backup_disk_shared",
                "the backups are on the disk of the data or the system. Mount another, or copy them elsewhere",
                {{"directory", options_.backups.directory}});
  }
  if (!outcome.error.empty())
    log_warning("backup_not_pruned", "cannot delete an old backup", {{"error", outcome.error}});
  context_.timers().set(*this, std::max(now, attempt_began_at_ + options_.backups.every));
}

void BackupScheduler::record_failure(std::string why) {
  error_ = std::move(why);
  log_warning("backup_failed", "cannot make a backup; the earlier ones are kept",
              {{"directory", options_.backups.directory}, {"error", error_}});
}

void BackupScheduler::retry_later(Instant now) {
  retry_delay_ = std::min(std::max(2 * retry_delay_, kBackupFirstRetryDelay), options_.backups.every);
  context_.timers().set(*this, now + retry_delay_);
}

}  // namespace conclave::server
