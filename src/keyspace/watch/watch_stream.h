// The state machine of one watch stream, which owns its watchers. The connection's owner creates it on the replica's
// thread and must destroy it before the keyspace. The owner polls it after each request and whenever the hub reports it
// ready, as far as flow control allows. Memory is bounded by the per-watcher limits in limits.h plus one response.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <set>
#include <string>

#include "base/types.h"
#include "keyspace/common/errors.h"
#include "keyspace/watch/watch_hub.h"

namespace conclave::keyspace {

struct WatchCreateParams {
  ByteView key;
  ByteView range_end;
  int64_t start_revision = 0;
  int64_t watch_id = 0;  // 0 lets the stream choose an id
  bool progress_notify = false;
  bool no_put = false;
  bool no_delete = false;
  bool prev_kv = false;
  bool fragment = false;
};

struct WatchResponse {
  // The header's revision: that of the last event in the response, or the current revision if it has no events. Clients
  // resume from it, so it must not be ahead of any unsent event.
  Revision revision;
  std::string body;  // a serialized etcd WatchResponse without its header
};

class WatchStream {
 public:
  struct Options {
    // The size at which responses are split for watchers that allow fragments. It equals the API's request size limit.
    size_t fragment_bytes_max = (size_t{3} << 20) / 2;
  };
  explicit WatchStream(WatchHub& hub) : WatchStream(hub, Options{}) {}
  WatchStream(WatchHub& hub, Options options) : hub_(hub), options_(options) {}
  WatchStream(const WatchStream&) = delete;
  WatchStream& operator=(const WatchStream&) = delete;
  ~WatchStream();

  // Returns false while too many responses are unsent. The owner must then stop reading requests.
  [[nodiscard]] bool accepts_requests() const;
  void create(const WatchCreateParams& request);
  // Rejects a create request as etcd does, for example when the client may not read the range.
  void refuse(ByteView cancel_reason);
  void cancel(int64_t watch_id);
  void request_progress();
  // Queues a progress notification for each watcher that wants them and has had no events since the last tick.
  void progress_tick();

  // Produces the next response. Returns false if there is none, or if `units` ran out; has_more() is true in that case.
  [[nodiscard]] bool next(uint32_t& units, WatchResponse& out);
  [[nodiscard]] bool has_more() const {
    return building_watcher_ != nullptr || !control_responses_.empty() || !pending_watchers_.empty();
  }
  // Returns whether the stream pins history because it is partway through a large revision.
  [[nodiscard]] bool pins_history() const { return streaming_count_ > 0; }
  [[nodiscard]] size_t watchers() const { return watchers_.size(); }
  [[nodiscard]] size_t key_bytes() const { return key_bytes_; }
  template <class Visit>
  void for_each_watched_range(Visit visit) const {
    for (const auto& [id, watcher] : watchers_) visit(watcher->range());
  }

 private:
  friend class WatchHub;
  struct ControlResponse {
    int64_t revision = 0;
    int64_t watch_id = 0;
    bool created = false;
    bool canceled = false;
    int64_t compact_revision = 0;
    std::string reason;
  };
  void add_pending(Watcher* watcher);
  void requeue(Watcher* watcher);
  void queue_control_response(ControlResponse control);
  void remove_watcher(Watcher* watcher);
  bool next_response_for(Watcher* watcher, uint32_t& units, WatchResponse& out, bool& more);
  [[nodiscard]] bool is_front_revision_complete(const Watcher* watcher) const;
  bool take_queued_events(Watcher* watcher, WatchResponse& out);
  bool stream_revision(Watcher* watcher, uint32_t& units, WatchResponse& out, bool& finished);
  static void begin_response(const Watcher* watcher, WatchResponse& out);
  // Returns whether a watcher starts at a future revision. Progress must not be reported below that revision.
  [[nodiscard]] bool has_future_start_revision();

  WatchHub& hub_;
  Options options_;
  std::map<int64_t, std::unique_ptr<Watcher>> watchers_;
  size_t key_bytes_ = 0;  // of all watchers
  int64_t next_watch_id_ = 0;
  std::deque<ControlResponse> control_responses_;
  std::deque<Watcher*> pending_watchers_;
  // The watcher whose fragmented response is partly sent, if any. Clients reassemble fragments by order alone, so
  // nothing else may be sent in between. It is either the front of pending_watchers_ or building_watcher_.
  const Watcher* fragmenting_watcher_ = nullptr;
  // The watcher for which a response to a large revision is partly built, and that response.
  Watcher* building_watcher_ = nullptr;
  WatchResponse partial_response_;
  uint64_t pending_progress_requests_ = 0;
  std::multiset<int64_t> future_start_revisions_;  // start revisions that were in the future when last checked
  // The remaining fields are maintained by WatchHub.
  size_t unsynced_count_ = 0;
  size_t streaming_count_ = 0;  // watchers that pin a revision
  bool ready_ = false;
  bool awaiting_revision_ = false;
};

}  // namespace conclave::keyspace
