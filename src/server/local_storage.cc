#include "server/local_storage.h"

#include <algorithm>
#include <utility>

#include "conclave/v1/cluster.pb.h"
#include "server/log.h"

namespace conclave::server {
namespace {

void log_recovery(const node::Storage::Opened& opened) {
  log_info("log_opened", "recovered the log",
           {{"segments", fmt::to_string(opened.recovery.segments)},
            {"records", fmt::to_string(opened.recovery.records)},
            {"writes_by", fmt::format("{}", opened.recovery.write_path)}});
  for (const wal::DamageFinding& finding : opened.recovery.findings) {
    log_warning("log_finding", fmt::format("{}", finding.what),
                {{"segment", fmt::to_string(finding.sequence)},
                 {"slot", fmt::to_string(finding.slot)},
                 {"sectors", fmt::format("{}-{}", finding.from_sector, finding.to_sector)}});
  }
  if (opened.data_discarded) {
    log_error("data_discarded", "the data is unusable; starting empty and requesting re-admission",
              {{"reason", opened.discard_reason}});
  }
}

}  // namespace

LocalStorage::LocalStorage(DataDirectory data, net::Loop& loop, OnResult on_result)
    : on_result_(std::move(on_result)),
      identity_(std::move(data.identity)),
      disk_(std::move(data.disk)),
      threads_(std::move(data.opened.storage), loop,
               [this](std::vector<node::StorageResult> results) { deliver(std::move(results)); }) {
  log_recovery(data.opened);
  const auto found = data.opened.replicas.find(kRaftGroup);
  if (found != data.opened.replicas.end()) recovered_ = std::move(found->second);
}

std::optional<node::RecoveredReplica> LocalStorage::take_recovered() {
  return std::exchange(recovered_, std::nullopt);
}

void LocalStorage::deliver(std::vector<node::StorageResult> results) {
  for (node::StorageResult& result : results) {
    if (const auto* changed = std::get_if<node::SpaceChanged>(&result)) {
      disk_full_ = changed->full;
      if (disk_full_) {
        log_warning("disk_full", "the disk has no space for another segment of the log");
      } else {
        log_info("disk_has_space", "the disk has space for the log again");
      }
    }
    on_result_(std::move(result));
  }
}

void LocalStorage::mark_removed() {
  identity_.removed = true;
  if (const Status written = write_identity(*disk_, identity_); !written) {
    log_error("identity_not_written", "cannot record that this server was removed",
              {{"error", written.error().message}});
  }
}

void LocalStorage::mark_diverged(LogIndex index) {
  identity_.diverged_at = index;
  if (const Status written = write_identity(*disk_, identity_); !written) {
    log_error("identity_not_written", "cannot record that this server's state differs",
              {{"error", written.error().message}});
  }
}

void LocalStorage::save_generation(const GenerationRecord& record) {
  const Status written = write_generation(*disk_, record);
  if (!written) {
    log_error("generation_not_written", "cannot record the cluster's generation", {{"error", written.error().message}});
  }
}

void LocalStorage::log_slow_writes(Instant now) {
  if (const auto line = slow_writes_.poll(now, threads_.gauge())) log_warning("slow_write", *line);
}

void LocalStorage::describe(Instant now, v1::ServerCondition& condition) const {
  const wal::WriteGauge& writes = threads_.gauge();
  const Duration write = std::max(writes.last(), writes.running_for(now));
  condition.set_disk_us(static_cast<uint32_t>(std::chrono::duration_cast<std::chrono::microseconds>(write).count()));
  condition.set_disk_full(disk_full_ || threads_.space().snapshot_out_of_space());
}

api::DiskMetrics LocalStorage::metrics(Instant now) const {
  static_assert(api::DiskMetrics::kBucketBoundCount == wal::WriteGauge::kBucketCount);
  const auto seconds = [](Duration duration) { return std::chrono::duration<double>(duration).count(); };
  const wal::WriteGauge& writes = threads_.gauge();
  const wal::SpaceGauge& space = threads_.space();
  api::DiskMetrics metrics{.live_bytes = space.live_bytes(),
                           .spare_bytes = space.spare_bytes(),
                           .full = space.full(),
                           .last_write_seconds = seconds(writes.last()),
                           .running_write_seconds = seconds(writes.running_for(now)),
                           .write_seconds_sum = seconds(writes.sum())};
  for (size_t i = 0; i < metrics.writes.size(); ++i) metrics.writes[i] = writes.count(i);
  return metrics;
}

}  // namespace conclave::server
