#include "cli/import/import_changes.h"

#include <utility>

namespace conclave::cli {
namespace {

// The limit on buffered changes, which pile up while the destination is down. Further changes are dropped, and are read
// again later from the source's history.
constexpr size_t kQueuedBytesMax = size_t{128} << 20;
constexpr int kFailuresMax = 10;

}  // namespace

ImportChanges::ImportChanges(ImportConnection& source, int64_t after_revision)
    : source_(source), received_revision_(after_revision) {
  reopen();
}

ImportChanges::~ImportChanges() {
  source_.endpoints().run_on_loop([this] { feed_.reset(); });
}

void ImportChanges::reopen() {
  source_.endpoints().run_on_loop([this] {
    feed_.reset();
    {
      const std::lock_guard lock(mutex_);
      has_dropped_events_ = false;
      failure_.reset();
    }
    etcdserverpb::WatchCreateRequest request;
    request.set_key(std::string(kZeroByte));
    request.set_range_end(std::string(kZeroByte));
    request.set_start_revision(received_revision_ + 1);
    const auto on_failed = [this](const Failure& failure) {
      const std::lock_guard lock(mutex_);
      failure_ = failure;
    };
    feed_ = std::make_unique<WatchFeed>(
        source_.endpoints(), std::move(request),
        WatchFeedCallbacks{.on_events = [this](const auto& response) { on_events(response); }, .on_failed = on_failed});
  });
}

void ImportChanges::on_events(const etcdserverpb::WatchResponse& response) {
  const std::lock_guard lock(mutex_);
  if (bytes_ > kQueuedBytesMax) has_dropped_events_ = true;
  if (has_dropped_events_) return;
  events_.insert(events_.end(), response.events().begin(), response.events().end());
  bytes_ += response.ByteSizeLong();
  received_revision_ = events_.back().kv().mod_revision();
}

Outcome<std::vector<mvccpb::Event>> ImportChanges::take() {
  std::unique_lock lock(mutex_);
  bytes_ = 0;
  if (!events_.empty()) {
    failures_in_a_row_ = 0;
    return std::exchange(events_, {});
  }
  const std::optional<Failure> failure = failure_;
  const bool must_reopen = failure || has_dropped_events_;
  lock.unlock();
  if (failure) {
    if (failure->code == kNegativeResult)
      return failed(kLost, "the source has compacted changes that were not copied yet");
    if (++failures_in_a_row_ > kFailuresMax) return failed(failure->code, "the source at " + failure->message);
    // The usual cause is an auth token that has expired since the watch was first opened.
    RETURN_IF_ERROR(source_.log_in());
  }
  if (must_reopen) reopen();
  return std::vector<mvccpb::Event>();
}

}  // namespace conclave::cli
