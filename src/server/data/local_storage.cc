#include "server/data/local_storage.h"

#include <algorithm>
#include <cstdlib>
#include <future>
#include <utility>

#include "conclave/v1/cluster.pb.h"
#include "server/data/catch_up_mark.h"
#include "server/data/formation_files.h"
#include "server/data/upgrade_check.h"
#include "server/log/log.h"

namespace conclave::server {
namespace {

constexpr Duration kSpaceWarningInterval = std::chrono::hours(1);
// A quiet server may not write again for days, so one slow write must not describe its disk for ever.
constexpr Duration kUsualWriteTimeMax = std::chrono::milliseconds(100);
constexpr Duration kSlowWriteAgeMax = std::chrono::seconds(15);

Duration recent_write_time(Instant now, const wal::WriteGauge& gauge) {
  const bool is_outdated = gauge.last() > kUsualWriteTimeMax && gauge.time_since_last(now) > kSlowWriteAgeMax;
  return std::max(is_outdated ? Duration::zero() : gauge.last(), gauge.running_for(now));
}

void log_recovery(const node::Storage::Opened& opened) {
  log_info("log_opened", "recovered the log",
           {{"segments", fmt::to_string(opened.recovery.segments)},
            {"records", fmt::to_string(opened.recovery.records)},
            {"writes_by", fmt::format("{}", opened.recovery.write_path)}});
  for (const wal::DamageFinding& finding : opened.recovery.findings) {
    log_warning("log_finding", fmt::format("{}", finding.what),
                {{"segment", fmt::to_string(finding.sequence)},
                 {"slot", fmt::to_string(finding.slot)},
                 {"file", finding.slot == 0 ? "" : wal::segment_path(finding.slot)},
                 {"sectors", fmt::format("{}-{}", finding.from_sector, finding.to_sector)}});
  }
  if (opened.data_discarded) {
    log_error("data_discarded",
              "the data is unusable, and the cluster works without it; starting empty and requesting re-admission",
              {{"reason", opened.discard_reason}});
  }
}

// The exit code is EX_IOERR, as for any other failure of the disk.
[[noreturn]] void exit_after_failure(std::string_view event, std::string_view text, const Error& error) {
  log_error(event, text, {{"error", error.message}});
  log_flush();
  std::_Exit(74);
}

}  // namespace

LocalStorage::LocalStorage(DataDirectory data, net::Loop& loop, OnResult on_result)
    : loop_(loop), on_result_(std::move(on_result)) {
  take(std::move(data));
}

void LocalStorage::reopen(const std::string& path, env::Clock& clock, const RequestedIdentity& claim,
                          const DirectoryOptions& options, std::function<void(DirectoryContents)> done) {
  recovered_.reset();
  lock_.reset();
  const std::shared_ptr<StorageThreads> old_threads = std::move(threads_);
  const auto data = std::make_shared<DataDirectory>();
  run_file_work(
      [old_threads, data, path, &clock, claim, options] {
        if (old_threads != nullptr) old_threads->close();
        Result<DataDirectory> opened = open_data_directory(path, clock, claim, options);
        if (!opened)
          exit_after_failure("directory_not_reopened", "cannot open the data directory again; exiting", opened.error());
        *data = std::move(*opened);
      },
      // The loop may still deliver results of the old threads, so it is the one to destroy them.
      [this, old_threads, data, done = std::move(done)] {
        DirectoryContents contents = data->contents();
        take(std::move(*data));
        done(std::move(contents));
      });
}

void LocalStorage::take(DataDirectory data) {
  identity_ = std::move(data.identity);
  disk_ = std::move(data.disk);
  log_state_ = {};
  has_caught_up_ = data.has_caught_up;
  lock_ = std::move(data.lock);
  if (data.doubt) return;
  // The replica must know of a full disk before it first speaks to its peers, so this cannot be left to the threads.
  std::vector<node::StorageResult> changes;
  data.opened.storage->journal().report_state(changes);
  for (const node::StorageResult& change : changes) note_log_state(std::get<node::LogStateChanged>(change));
  threads_ = std::make_shared<StorageThreads>(
      std::move(data.opened.storage), loop_,
      [this](std::vector<node::StorageResult> results) { deliver(std::move(results)); });
  log_recovery(data.opened);
  recovered_ = std::move(data.opened.replica);
}

std::optional<node::RecoveredReplica> LocalStorage::take_recovered() {
  return std::exchange(recovered_, std::nullopt);
}

void LocalStorage::note_log_state(const node::LogStateChanged& state) {
  const node::LogStateChanged before = std::exchange(log_state_, state);
  if (state.is_full && !before.is_full) {
    log_warning("disk_full", "the disk has no space for another segment of the log");
    next_space_warning_at_ = loop_.now() + std::chrono::seconds(3);  // by then it has been measured again
  }
  if (!state.is_full && before.is_full) log_info("disk_has_space", "the disk has space for the log again");
  if (state.lost_file.empty() && !before.lost_file.empty()) log_info("files_back", "the files of the log are back");
  if (!state.lost_file.empty() && before.lost_file.empty()) {
    log_error("files_lost",
              "a file of the data directory was deleted, replaced or truncated; storing nothing more. This "
              "server's memory may be the last copy, so run `conclave status` before you stop it",
              {{"file", state.lost_file}});
  }
}

void LocalStorage::deliver(std::vector<node::StorageResult> results) {
  for (node::StorageResult& result : results) {
    if (const auto* state = std::get_if<node::LogStateChanged>(&result)) note_log_state(*state);
    on_result_(std::move(result));
  }
}

void LocalStorage::submit() {
  if (threads_ != nullptr && std::ranges::none_of(file_work_, &FileWork::holds_log)) threads_->submit();
}

void LocalStorage::run_file_work(std::function<void()> work, std::function<void()> done, bool holds_log) {
  file_work_.push_back({.queued_at = loop_.now(), .holds_log = holds_log});
  file_thread_.run(std::move(work), [this, done = std::move(done)] {
    file_work_.pop_front();
    if (done) done();
  });
}

void LocalStorage::wait_for_files() {
  const auto written = std::make_shared<std::promise<void>>();
  const std::future<void> result = written->get_future();
  run_file_work([written] { written->set_value(); });
  result.wait();
}

void LocalStorage::save_identity(std::string_view failure) {
  run_file_work([&disk = *disk_, identity = identity_, failure] {
    if (const Status written = write_identity(disk, identity); !written)
      log_error("identity_not_written", failure, {{"error", written.error().message}});
  });
}

void LocalStorage::mark_removed(bool is_removed) {
  if (std::exchange(identity_.removed, is_removed) != is_removed)
    save_identity("cannot record whether this server was removed");
}

void LocalStorage::mark_diverged(LogIndex index) {
  identity_.diverged_at = index;
  save_identity("cannot record that this server's state differs");
}

void LocalStorage::save_generation(const GenerationRecord& record) {
  run_file_work([&disk = *disk_, record] {
    if (const Status written = write_generation(disk, record); !written)
      exit_after_failure("generation_not_written", "cannot record the cluster's generation; exiting", written.error());
  });
}

void LocalStorage::save_origin(const Origin& origin) {
  run_file_work([&disk = *disk_, origin] {
    if (const Status written = write_origin(disk, origin); !written)
      exit_after_failure("origin_not_written", "cannot record the directory's origin; exiting", written.error());
  });
}

void LocalStorage::record_access_check() {
  // If this fails, the next start repeats the check.
  run_file_work([&disk = *disk_] { (void)server::record_access_check(disk); }, {}, /*holds_log=*/false);
}

void LocalStorage::poll_catch_up(Instant now, const node::Replica& replica) {
  if (has_caught_up_ || replica.lag(now) == Duration::max()) return;
  // The commit index reaches the disk a moment after the entries, so the mark stays until a later call.
  if (!caught_up_at_) {
    caught_up_at_ = replica.applied();
  } else if (replica.raft().status().durable >= *caught_up_at_) {
    has_caught_up_ = true;
    const auto remove_mark = [&disk = *disk_] {
      if (const Status removed = remove_catch_up_mark(disk); !removed) {
        log_warning("catch_up_not_recorded", "cannot record that this server has caught up",
                    {{"error", removed.error().message}});
      }
    };
    run_file_work(remove_mark, {}, /*holds_log=*/false);
  }
}

void LocalStorage::log_slow_writes(Instant now) {
  if (threads_ == nullptr) return;
  if (const auto line = slow_writes_.poll(now, threads_->gauge())) log_warning("slow_write", *line);
}

void LocalStorage::log_low_space(Instant now, const node::DiskBudget& budget) {
  if (budget.missing_bytes() == 0 || now < next_space_warning_at_) return;
  next_space_warning_at_ = now + kSpaceWarningInterval;
  log_warning("disk_low", fmt::format("the disk is short of space; add {} bytes", budget.missing_bytes()),
              {{"free_bytes", fmt::to_string(budget.free_bytes().value_or(0))},
               {"missing_bytes", fmt::to_string(budget.missing_bytes())}});
}

void LocalStorage::describe(Instant now, v1::ServerCondition& condition) const {
  Duration write = file_work_.empty() ? Duration::zero() : now - file_work_.front().queued_at;
  if (threads_ != nullptr) write = std::max(write, recent_write_time(now, threads_->gauge()));
  condition.set_disk_us(static_cast<uint32_t>(
      std::min<int64_t>(std::chrono::duration_cast<std::chrono::microseconds>(write).count(), UINT32_MAX)));
  condition.set_lost_file(log_state_.lost_file);
}

api::DiskMetrics LocalStorage::metrics(Instant now) const {
  static_assert(api::DiskMetrics::kBucketBoundCount == wal::WriteGauge::kBucketCount);
  const auto seconds = [](Duration duration) { return std::chrono::duration<double>(duration).count(); };
  const wal::WriteGauge& writes = threads_->gauge();
  const wal::SpaceGauge& space = threads_->space();
  api::DiskMetrics metrics{.live_bytes = space.live_bytes(),
                           .spare_bytes = space.spare_bytes(),
                           .last_write_seconds = seconds(writes.last()),
                           .running_write_seconds = seconds(writes.running_for(now)),
                           .write_seconds_sum = seconds(writes.sum())};
  for (size_t i = 0; i < metrics.writes.size(); ++i) metrics.writes[i] = writes.count(i);
  return metrics;
}

}  // namespace conclave::server
