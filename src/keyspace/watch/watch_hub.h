// WatchHub delivers published events to the watchers of one replica and lets lagging watchers catch up from history. It
// is not replicated and not thread-safe, and does bounded work per call.
//
// A watcher is in one of these states:
// - synced: it receives events as they are published.
// - waiting: it lags and waits for a catch-up scan, which is one pass over the history shared by all lagging watchers.
// - catching up: it receives events from the current catch-up scan.
// - blocked: its queue is full. It starts waiting once the queue has been sent.
// - streaming: its stream reads one large revision directly from the store.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "keyspace/common/requests.h"
#include "keyspace/store/store.h"
#include "keyspace/watch/watch_registry.h"

namespace conclave::keyspace {

class WatchStream;

struct QueuedEvent {
  SharedBytes event;  // an encoded mvccpb.Event, shared by all watchers that want it in this form
  int64_t revision = 0;
  std::shared_ptr<const SharedBytes> old_event;  // if set, later catch-up scans find `event` while this exists
};

struct Watcher : WatchListNode {
  enum class State : uint8_t { kIdle, kSynced, kWaiting, kCatchingUp, kBlocked, kStreaming };
  WatchStream* stream = nullptr;
  int64_t id = 0;
  uint64_t serial = 0;  // creation order, used to break ties deterministically
  std::string begin;
  std::string end;
  KeyRange::Kind kind = KeyRange::Kind::kPoint;
  State state = State::kIdle;
  bool no_put = false;
  bool no_delete = false;
  bool prev_kv = false;
  bool fragment = false;
  bool progress_notify = false;
  bool had_events_since_tick = false;  // whether events were sent since the last progress tick
  bool is_in_pending_queue = false;    // whether the watcher is in its stream's pending queue
  bool compacted = false;              // the next revision is compacted, so cancel the watcher once its queue is empty
  int64_t start_revision = 0;          // as requested; 0 means new events only
  // All matching events below this revision have been queued. The value may lag while the watcher is catching up or
  // synced.
  int64_t next_revision = 0;
  uint64_t next_streamed_event_ordinal = 0;  // ordinal of the next event to look at, while streaming
  std::vector<QueuedEvent> queue;
  size_t queue_begin = 0;
  size_t queued_bytes = 0;

  [[nodiscard]] KeyRange range() const { return {begin, end, kind}; }
  [[nodiscard]] bool wants(const Version* event) const { return event->is_tombstone() ? !no_delete : !no_put; }
  [[nodiscard]] size_t queued_event_count() const { return queue.size() - queue_begin; }
};

class WatchHub {
 public:
  explicit WatchHub(Store& store) : store_(store), last_dispatched_revision_(store.visible_revision()) {}
  WatchHub(const WatchHub&) = delete;
  WatchHub& operator=(const WatchHub&) = delete;

  // For each published revision, Execution calls begin_revision(), dispatch() for every event, then end_revision().
  void begin_revision(int64_t revision, uint64_t first_ordinal);
  void dispatch(const Version* event, uint32_t& units);
  void end_revision();
  [[nodiscard]] bool is_dispatching() const { return dispatching_revision_ != 0; }
  // Treats all visible revisions as dispatched. Call this after loading a snapshot.
  void mark_all_dispatched() { last_dispatched_revision_ = store_.visible_revision(); }

  // Lets lagging watchers catch up from history. Returns false if there are none. Call it only between commands.
  bool catch_up_watchers(uint32_t units);

  // Returns and clears the list of streams that have responses to send.
  [[nodiscard]] std::vector<WatchStream*> take_ready_streams();
  [[nodiscard]] bool has_ready_streams() const { return !ready_.empty(); }

  [[nodiscard]] size_t synced_watchers() const { return synced_watchers_.size(); }
  [[nodiscard]] size_t lagging_watchers() const { return waiting_watchers_.size() + catching_up_watchers_.size(); }

  // The remaining functions are called by WatchStream.
  void add(Watcher* watcher);  // as synced or waiting, depending on its next_revision
  void remove(Watcher* watcher);
  void wait_for_catch_up(Watcher* watcher, int64_t next_revision);
  void unblock(Watcher* watcher);  // call when a blocked watcher's queue has drained
  void mark_stream_ready(WatchStream* stream);
  void forget_stream(WatchStream* stream);
  // Returns whether all events of `revision` have been queued for the watcher. None may be sent before that. A revision
  // that a catch-up scan has only partly read is still complete for synced watchers.
  [[nodiscard]] bool is_revision_complete(const Watcher* watcher, int64_t revision) const {
    return revision != (watcher->state == Watcher::State::kCatchingUp ? catch_up_revision_ : dispatching_revision_);
  }
  // Marks the stream ready the next time a revision has been completely queued.
  void await_complete_revision(WatchStream* stream);
  // Returns whether every visible event has been dispatched to the synced watchers.
  [[nodiscard]] bool is_fully_dispatched() const {
    return dispatching_revision_ == 0 && last_dispatched_revision_ == store_.visible_revision();
  }
  [[nodiscard]] Store& store() { return store_; }
  [[nodiscard]] uint64_t next_serial() { return ++last_serial_; }

 private:
  // The encodings of the current event, built on first use.
  struct EventEncodings {
    SharedBytes plain;
    SharedBytes with_previous;
  };
  void deliver(const Version* event, WatchRegistry& registry, bool large, uint32_t& units);
  void enqueue(Watcher* watcher, const Version* event, EventEncodings& encoded);
  [[nodiscard]] SharedBytes encode_event(const Version* event, bool with_previous);
  [[nodiscard]] std::shared_ptr<const SharedBytes> share_old_event(const Version* event, bool with_previous);
  static void unqueue_revision(Watcher* watcher, int64_t revision);
  void handle_overflow(Watcher* watcher, int64_t revision);
  void join_catch_up(int64_t revision);
  bool end_catch_up(uint32_t& units);
  [[nodiscard]] bool is_large_revision(uint64_t first_ordinal, int64_t revision) const;
  void wake_awaiting_streams();

  Store& store_;
  WatchRegistry synced_watchers_;
  WatchRegistry catching_up_watchers_;
  std::map<std::pair<int64_t, uint64_t>, Watcher*> waiting_watchers_;  // by (next revision, serial)
  int64_t last_dispatched_revision_;
  int64_t dispatching_revision_ = 0;  // the revision being dispatched, 0 if none
  bool dispatching_large_revision_ = false;
  bool catch_up_active_ = false;
  uint64_t catch_up_event_ordinal_ = 0;  // ordinal of the next event to read
  int64_t last_caught_up_revision_ = 0;  // all events up to here were read
  int64_t catch_up_revision_ = 0;        // the revision that the catch-up scan has partly read, or 0
  bool catch_up_revision_is_large_ = false;
  // The larger events that catch-up scans have queued, by their ordinal and whether they have the previous value.
  // Without it, each watcher that begins in the past and does not read would keep copies of its own.
  std::map<std::pair<uint64_t, bool>, std::weak_ptr<const SharedBytes>> old_events_;
  std::vector<WatchGroup*> matching_groups_;
  std::vector<WatchStream*> ready_;
  std::vector<WatchStream*> awaiting_revision_;  // streams to mark ready when the current revision is complete
  uint64_t last_serial_ = 0;
  std::string scratch_;
};

// Appends an mvccpb.Event's fields.
void append_event(std::string& out, const Store& store, const Version* event, bool with_previous);

}  // namespace conclave::keyspace
