#include "server/data/timeline_storage.h"

#include <filesystem>
#include <utility>

#include "timeline/store.h"

namespace conclave::server {

TimelineStorage::TimelineStorage(const std::string& data_path, env::Disk& disk, net::Loop& loop,
                                 api::Timeline& timeline, api::TimelineOptions options)
    : timeline_(timeline) {
  if (options.limits.bytes_max == 0) {
    // Nothing else would keep them within the limit of age.
    const auto remove_files = [directory = std::filesystem::path(data_path) / timeline::kTimelineDirectory] {
      std::error_code ignored;
      std::filesystem::remove_all(directory, ignored);
    };
    thread_.emplace(loop).run(remove_files, [] {});
    return;
  }
  options.disk = &disk;
  options.run_in_background = std::bind_front(&BackgroundThread::run, &thread_.emplace(loop));
  timeline_.start(std::move(options));
}

void TimelineStorage::close() {
  thread_.reset();
  timeline_.close();
}

}  // namespace conclave::server
