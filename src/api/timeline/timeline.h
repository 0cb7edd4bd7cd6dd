// Runs this server's timeline (docs/internals/timeline.md): it dates the applied entries for the recorder, hands the
// records to the store on another thread, and exchanges queries with the other servers.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "base/bytes.h"
#include "base/time.h"
#include "base/types.h"
#include "timeline/limits.h"

namespace conclave::env {
class Disk;
}
namespace conclave::raft {
struct Status;
}
namespace conclave::timeline {
struct Answer;
struct Query;
class Recorder;
}  // namespace conclave::timeline

namespace conclave::api {

class Context;

// The first byte of a frame with a query or its answer.
inline constexpr char kTimelineFrame = 0x50;

struct TimelineOptions {
  env::Disk* disk = nullptr;  // of the data directory; it must outlive the jobs
  timeline::Limits limits;
  // Runs `work` on another thread, and then `done` on the event loop unless the service has been destroyed.
  std::function<void(std::function<void()> work, std::function<void()> done)> run_in_background;
  // Returns false if there is no link to the peer.
  std::function<bool(NodeId to, std::string frame)> send;
  bool is_restored = false;  // the cluster begins with the state of a restore, a recovery or an import
  size_t pending_bytes_max = size_t{16} << 20;
};

class Timeline {
 public:
  using RequestId = uint64_t;
  using OnAnswer = std::function<void(timeline::Answer answer)>;

  explicit Timeline(Context& context);
  Timeline(const Timeline&) = delete;
  Timeline& operator=(const Timeline&) = delete;
  ~Timeline();

  // Call this before the replica applies an entry. Without it, the timeline is off.
  void start(TimelineOptions options);
  // Writes what is left, on this thread. The background thread must have ended.
  void close();
  [[nodiscard]] bool is_on() const { return impl_ != nullptr; }

  // ---- Events ----
  void on_applied();
  void before_state_replaced();
  void on_state_loaded();
  void on_role_changed(const raft::Status& status);
  void on_frame(NodeId from, ByteView frame);
  void turn_end(Instant now);

  // ---- Queries. The timeline must be on, and no callback runs before the function returns or after cancel(). ----
  // Returns zero if too many queries of this namespace wait.
  [[nodiscard]] RequestId ask_own_store(const timeline::Query& query, uint64_t payer, OnAnswer on_answer);
  // `on_answer` is called for each server that answers. `asked` is set to the number of those that may.
  [[nodiscard]] RequestId ask_peers(const timeline::Query& query, size_t& asked, OnAnswer on_answer);
  void cancel(RequestId id);
  // Returns a time up to which this server has applied all that the cluster had committed.
  [[nodiscard]] int64_t current_ms() const;

  [[nodiscard]] std::string metrics_text() const;
  // For the checks of tests. Returns null if the timeline is off.
  [[nodiscard]] const timeline::Recorder* recorder() const;

 private:
  class Impl;
  Context& context_;
  std::unique_ptr<Impl> impl_;
};

}  // namespace conclave::api
