// Gives the timeline its disk and its thread. It is used on the loop's thread.
#pragma once

#include <optional>
#include <string>

#include "api/timeline/timeline.h"
#include "env/disk.h"
#include "node/replica.h"
#include "server/background_thread.h"

namespace conclave::server {

class TimelineStorage {
 public:
  // Sets the disk and the thread in `options`, and starts the timeline. That and the disk must outlive this object. If
  // the timeline is switched off, this deletes its files. If its manifest cannot be read, it starts once that succeeds.
  TimelineStorage(const std::string& data_path, env::Disk& disk, net::Loop& loop, const node::Replica& replica,
                  api::Timeline& timeline, api::TimelineOptions options);

  // Writes the last records, once the loop has ended.
  void close();

 private:
  void start_when_readable();

  net::Loop& loop_;
  const node::Replica& replica_;
  api::Timeline& timeline_;
  api::TimelineOptions options_;
  std::optional<BackgroundThread> thread_;
};

}  // namespace conclave::server
