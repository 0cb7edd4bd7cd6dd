#include "server/data/timeline_storage.h"

#include <filesystem>
#include <memory>
#include <utility>

#include "server/log/log.h"
#include "timeline/store.h"

namespace conclave::server {

TimelineStorage::TimelineStorage(const std::string& data_path, env::Disk& disk, net::Loop& loop,
                                 const node::Replica& replica, api::Timeline& timeline, api::TimelineOptions options)
    : loop_(loop), replica_(replica), timeline_(timeline), options_(std::move(options)) {
  if (options_.limits.bytes_max == 0) {
    // Nothing else would keep them within the limit of age.
    const auto remove_files = [directory = std::filesystem::path(data_path) / timeline::kTimelineDirectory] {
      std::error_code ignored;
      std::filesystem::remove_all(directory, ignored);
    };
    thread_.emplace(loop).run(remove_files, [] {});
    return;
  }
  options_.disk = &disk;
  options_.run_in_background = std::bind_front(&BackgroundThread::run, &thread_.emplace(loop));
  if (const Status readable = timeline::Store::check_manifests(disk); !readable) {
    log_warning("timeline_unreadable",
                "this server records no history until it can read its timeline. If that is lost for good, move the "
                "folder timeline out of the data directory",
                {{"error", readable.error().message}});
    start_when_readable();
  } else {
    timeline_.start(options_);
  }
}

void TimelineStorage::start_when_readable() {
  loop_.call_at(loop_.now() + std::chrono::seconds(1), [this] {
    const auto readable = std::make_shared<Status>();
    thread_->run([readable, disk = options_.disk] { *readable = timeline::Store::check_manifests(*disk); },
                 [this, readable] {
                   // The recorder must begin between two entries.
                   if (!*readable || replica_.keyspace().is_busy() || replica_.is_installing())
                     return start_when_readable();
                   timeline_.start(options_);
                   timeline_.on_role_changed(replica_.raft().status());
                   log_info("timeline_readable", "this server records history again");
                 });
  });
}

void TimelineStorage::close() {
  thread_.reset();
  timeline_.close();
}

}  // namespace conclave::server
