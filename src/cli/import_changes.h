// ImportChanges watches all keys of the source, and hands the changes to the main thread without gaps.
#pragma once

#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <vector>

#include "cli/import_link.h"
#include "cli/watch_feed.h"

namespace conclave::cli {

class ImportChanges {
 public:
  ImportChanges(ImportConnection& source, int64_t after_revision);
  ImportChanges(const ImportChanges&) = delete;
  ImportChanges& operator=(const ImportChanges&) = delete;
  ~ImportChanges();

  // Returns the changes that have arrived, as whole revisions. It does not wait for any.
  [[nodiscard]] Outcome<std::vector<mvccpb::Event>> take();
  // Watches anew, at the server that answered last. A server that is cut off from its cluster sends no changes.
  void reopen();

 private:
  void on_events(const etcdserverpb::WatchResponse& response);

  ImportConnection& source_;
  int failures_in_a_row_ = 0;
  // These are used on the loop's thread.
  std::unique_ptr<WatchFeed> feed_;
  int64_t received_revision_;

  std::mutex mutex_;  // guards the rest
  std::vector<mvccpb::Event> events_;
  size_t bytes_ = 0;
  bool has_dropped_events_ = false;
  std::optional<Failure> failure_;
};

}  // namespace conclave::cli
