// ImportChanges watches all keys of the source, and hands the changes to the main thread without gaps.
#pragma once

#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <vector>

#include "cli/calls/watch_feed.h"
#include "cli/import/import_connection.h"

namespace conclave::cli {

class ImportChanges {
 public:
  ImportChanges(ImportConnection& source, int64_t after_revision);
  ImportChanges(const ImportChanges&) = delete;
  ImportChanges& operator=(const ImportChanges&) = delete;
  ~ImportChanges();

  // Returns the changes that have arrived, as whole revisions. It does not wait for any.
  [[nodiscard]] Outcome<std::vector<mvccpb::Event>> take();
  // Reopens the watch on the server that answered last. This ends a stall on a server that is partitioned from its
  // cluster and so sends no changes.
  void reopen();

 private:
  void on_events(const etcdserverpb::WatchResponse& response);

  ImportConnection& source_;
  int failures_in_a_row_ = 0;
  // feed_ and received_revision_ are used on the event-loop thread.
  std::unique_ptr<WatchFeed> feed_;
  int64_t received_revision_;

  std::mutex mutex_;  // guards the fields below
  std::vector<mvccpb::Event> events_;
  size_t bytes_ = 0;
  bool has_dropped_events_ = false;
  std::optional<Failure> failure_;
};

}  // namespace conclave::cli
