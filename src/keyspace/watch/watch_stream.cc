#include "keyspace/watch/watch_stream.h"

#include <algorithm>

#include "base/assert.h"
#include "base/mark.h"
#include "keyspace/common/limits.h"
#include "keyspace/common/wire.h"

namespace conclave::keyspace {
namespace {

// A response of this size takes no further revision. A client loses all of a response whose connection breaks, and on a
// bad link it would never get a large one.
constexpr size_t kBatchedRevisionsBytes = size_t{64} << 10;

}  // namespace

WatchStream::~WatchStream() {
  for (auto& [id, watcher] : watchers_) hub_.remove(watcher.get());
  hub_.forget_stream(this);
}

bool WatchStream::accepts_requests() const {
  return control_responses_.size() < kControlResponsesMax;
}

void WatchStream::queue_control_response(ControlResponse control) {
  control_responses_.push_back(std::move(control));
  hub_.mark_stream_ready(this);
}

void WatchStream::add_pending(Watcher* watcher) {
  if (watcher->is_in_pending_queue) return;
  watcher->is_in_pending_queue = true;
  pending_watchers_.push_back(watcher);
}

// Requeues a watcher that has more to send: at the front if its response is partly sent, otherwise at the back.
void WatchStream::requeue(Watcher* watcher) {
  if (fragmenting_watcher_ != watcher) return add_pending(watcher);
  watcher->is_in_pending_queue = true;
  pending_watchers_.push_front(watcher);
}

void WatchStream::refuse(ByteView cancel_reason) {
  queue_control_response({.revision = hub_.store().visible_revision(),
                          .watch_id = -1,
                          .created = true,
                          .canceled = true,
                          .reason = std::string(cancel_reason)});
}

void WatchStream::create(const WatchCreateParams& request) {
  if (request.start_revision < 0) {
    refuse(error_text(ErrorId::kCompacted));
    return;
  }
  // As in etcd, an empty key means the smallest possible key.
  ByteView key = request.key.empty() ? ByteView("\0", 1) : request.key;
  KeyRange range = KeyRange::of(key, request.range_end);
  if (range.kind == KeyRange::Kind::kInterval && range.begin >= range.end) {
    refuse(error_text(ErrorId::kWatchEmptyRange));
    return;
  }
  if (request.watch_id != 0 && watchers_.contains(request.watch_id)) {
    refuse(error_text(ErrorId::kWatchDuplicateId));
    return;
  }
  if (watchers_.size() >= kStreamWatchersMax) {
    refuse(error_text(ErrorId::kTooManyWatchers));
    return;
  }
  int64_t id = request.watch_id;
  if (id == 0) {
    while (watchers_.contains(next_watch_id_)) ++next_watch_id_;
    id = next_watch_id_++;
  }
  auto owned = std::make_unique<Watcher>();
  Watcher* watcher = owned.get();
  watcher->stream = this;
  watcher->id = id;
  watcher->serial = hub_.next_serial();
  watcher->begin = std::string(range.begin);
  watcher->end = std::string(range.end);
  watcher->kind = range.kind;
  watcher->no_put = request.no_put;
  watcher->no_delete = request.no_delete;
  watcher->prev_kv = request.prev_kv;
  watcher->fragment = request.fragment;
  watcher->progress_notify = request.progress_notify;
  // Without a start revision, the watch begins right after the revision in the header of the create response.
  int64_t visible_revision = hub_.store().visible_revision();
  watcher->next_revision = request.start_revision == 0 ? visible_revision + 1 : request.start_revision;
  watcher->start_revision = request.start_revision;
  if (request.start_revision > visible_revision) future_start_revisions_.insert(request.start_revision);
  key_bytes_ += watcher->begin.size() + watcher->end.size();
  watchers_.emplace(id, std::move(owned));
  queue_control_response({.revision = visible_revision, .watch_id = id, .created = true});
  hub_.add(watcher);
}

void WatchStream::remove_watcher(Watcher* watcher) {
  hub_.remove(watcher);
  if (watcher->is_in_pending_queue) std::erase(pending_watchers_, watcher);
  if (building_watcher_ == watcher) {
    building_watcher_ = nullptr;
    partial_response_ = {};
  }
  if (fragmenting_watcher_ == watcher) fragmenting_watcher_ = nullptr;
  if (const auto start = future_start_revisions_.find(watcher->start_revision);
      start != future_start_revisions_.end()) {
    future_start_revisions_.erase(start);
  }
  key_bytes_ -= watcher->begin.size() + watcher->end.size();
  watchers_.erase(watcher->id);
  hub_.mark_stream_ready(this);  // a progress request may have been waiting for this watcher
}

void WatchStream::cancel(int64_t watch_id) {
  auto at = watchers_.find(watch_id);
  if (at == watchers_.end()) return;
  const bool in_parts = fragmenting_watcher_ == at->second.get();
  remove_watcher(at->second.get());
  ControlResponse control{.revision = hub_.store().visible_revision(), .watch_id = watch_id, .canceled = true};
  if (!in_parts) return queue_control_response(std::move(control));
  // The cancellation terminates an unfinished fragmented response, so it must be sent before anything else.
  REACHED(keyspace_watch_canceled_in_parts);
  control_responses_.push_front(std::move(control));
  hub_.mark_stream_ready(this);
}

bool WatchStream::has_future_start_revision() {
  while (!future_start_revisions_.empty() && *future_start_revisions_.begin() <= hub_.store().visible_revision()) {
    future_start_revisions_.erase(future_start_revisions_.begin());
  }
  return !future_start_revisions_.empty();
}

void WatchStream::request_progress() {
  ++pending_progress_requests_;
  hub_.mark_stream_ready(this);
}

void WatchStream::progress_tick() {
  if (!hub_.is_fully_dispatched()) return;
  for (auto& [id, watcher] : watchers_) {
    if (!watcher->progress_notify) continue;
    if (std::exchange(watcher->had_events_since_tick, false)) continue;
    // If the watcher lags or has queued events, a progress notification would overtake them.
    if (watcher->state != Watcher::State::kSynced || watcher->queued_event_count() > 0 || !accepts_requests()) continue;
    // A client resumes after the notified revision, so do not notify below the start revision that it requested.
    if (watcher->start_revision > hub_.store().visible_revision()) continue;
    queue_control_response({.revision = hub_.store().visible_revision(), .watch_id = id});
  }
}

bool WatchStream::next(uint32_t& units, WatchResponse& out) {
  bool more = false;
  if (building_watcher_ != nullptr) return next_response_for(building_watcher_, units, out, more);
  if (fragmenting_watcher_ == nullptr && !control_responses_.empty()) {
    ControlResponse control = std::move(control_responses_.front());
    control_responses_.pop_front();
    out.revision = Revision(control.revision);
    out.body.clear();
    append_int64_field(out.body, 2, control.watch_id);
    append_bool_field(out.body, 3, control.created);
    append_bool_field(out.body, 4, control.canceled);
    append_int64_field(out.body, 5, control.compact_revision);
    append_bytes_field(out.body, 6, control.reason);
    return true;
  }
  // Serve the pending watchers round-robin, except that a fragmented response is finished first.
  for (size_t turns = pending_watchers_.size(); turns > 0; --turns) {
    if (units == 0) return false;
    Watcher* watcher = pending_watchers_.front();
    pending_watchers_.pop_front();
    watcher->is_in_pending_queue = false;
    bool produced = next_response_for(watcher, units, out, more);
    if (produced || building_watcher_ != nullptr) return produced;
  }
  // As in etcd, progress requests are dropped while a watcher of the stream starts at a future revision.
  if (pending_progress_requests_ > 0 && has_future_start_revision()) pending_progress_requests_ = 0;
  if (pending_progress_requests_ > 0 && unsynced_count_ == 0 && pending_watchers_.empty() &&
      hub_.is_fully_dispatched()) {
    --pending_progress_requests_;
    out.revision = Revision(hub_.store().visible_revision());
    out.body.clear();
    append_int64_field(out.body, 2, -1);
    return true;
  }
  // If a progress request arrives while events are being dispatched, have the hub wake this stream afterwards. Anything
  // else that delays a progress response wakes the stream when it ends.
  if (pending_progress_requests_ > 0 && !hub_.is_fully_dispatched()) hub_.await_complete_revision(this);
  return false;
}

void WatchStream::begin_response(const Watcher* watcher, WatchResponse& out) {
  out.body.clear();
  append_int64_field(out.body, 2, watcher->id);
}

// Produces one watcher's next response. If building_watcher_ is set afterwards, the response is only partly built.
bool WatchStream::next_response_for(Watcher* watcher, uint32_t& units, WatchResponse& out, bool& more) {
  more = false;
  if (watcher->queued_event_count() > 0) {
    bool produced = take_queued_events(watcher, out);
    if (watcher->queued_event_count() > 0) {
      // The queue still holds the rest of a split response, or an incomplete revision.
      requeue(watcher);
      if (!is_front_revision_complete(watcher)) hub_.await_complete_revision(this);
    } else if (watcher->state == Watcher::State::kBlocked) {
      hub_.unblock(watcher);
    } else if (watcher->compacted) {
      add_pending(watcher);
    }
    units -= std::min<uint32_t>(units, 1 + static_cast<uint32_t>(out.body.size() / 1024));
    return produced;
  }
  if (watcher->compacted) {
    ControlResponse control{.revision = hub_.store().visible_revision(),
                            .watch_id = watcher->id,
                            .canceled = true,
                            .compact_revision = hub_.store().compaction_revision()};
    remove_watcher(watcher);
    queue_control_response(std::move(control));
    return next(units, out);
  }
  if (watcher->state != Watcher::State::kStreaming) return false;
  if (building_watcher_ == nullptr) {
    building_watcher_ = watcher;
    begin_response(watcher, partial_response_);
    partial_response_.revision = Revision(watcher->next_revision);
  }
  bool finished = false;
  bool produced = stream_revision(watcher, units, out, finished);
  if (finished) {
    int64_t revision = watcher->next_revision;
    hub_.remove(watcher);
    watcher->next_revision = revision + 1;
    hub_.add(watcher);
    hub_.mark_stream_ready(this);
  } else if (produced) {
    requeue(watcher);
  }
  return produced;
}

bool WatchStream::is_front_revision_complete(const Watcher* watcher) const {
  return hub_.is_revision_complete(watcher, watcher->queue[watcher->queue_begin].revision);
}

// Builds a response from the complete revisions in the queue. If the watcher allows fragments, the response ends after
// the last revision that fits, or inside a revision that is too large by itself.
bool WatchStream::take_queued_events(Watcher* watcher, WatchResponse& out) {
  if (!is_front_revision_complete(watcher)) return false;
  begin_response(watcher, out);
  size_t at = watcher->queue_begin;
  size_t whole = at;  // the end of the last complete revision in the queue
  size_t whole_size = out.body.size();
  bool split = false;
  for (; at < watcher->queue.size() && hub_.is_revision_complete(watcher, watcher->queue[at].revision); ++at) {
    const QueuedEvent& event = watcher->queue[at];
    if (at > watcher->queue_begin && event.revision != watcher->queue[at - 1].revision) {
      if (out.body.size() >= kBatchedRevisionsBytes) break;
      whole = at;
      whole_size = out.body.size();
    }
    bool too_much = out.body.size() + event.event.size() > options_.fragment_bytes_max;
    if (watcher->fragment && too_much && at > watcher->queue_begin) {
      if (whole > watcher->queue_begin) {
        at = whole;
        out.body.resize(whole_size);
      } else {
        split = true;
      }
      break;
    }
    append_message_field(out.body, 11, event.event.view());
  }
  append_bool_field(out.body, 7, split);
  fragmenting_watcher_ = split ? watcher : nullptr;
  out.revision = Revision(watcher->queue[at - 1].revision);
  for (size_t i = watcher->queue_begin; i < at; ++i) {
    watcher->queued_bytes -= watcher->queue[i].event.size();
    watcher->queue[i].event = {};
    watcher->queue[i].old_event.reset();
  }
  watcher->queue_begin = at;
  if (watcher->queue_begin == watcher->queue.size()) {
    watcher->queue = {};
    watcher->queue_begin = 0;
  } else if (watcher->queue_begin >= kWatcherQueueEventsMax) {
    watcher->queue.erase(watcher->queue.begin(), watcher->queue.begin() + static_cast<ptrdiff_t>(watcher->queue_begin));
    watcher->queue_begin = 0;
  }
  return true;
}

// Continues building the response for one large revision. Returns true if `out` holds a response, and sets `finished`
// at the end of the revision.
bool WatchStream::stream_revision(Watcher* watcher, uint32_t& units, WatchResponse& out, bool& finished) {
  Store& store = hub_.store();
  KeyRange range = watcher->range();
  std::string raw;
  bool any = false;
  while (true) {
    finished = watcher->next_streamed_event_ordinal == store.events_end() ||
               store.event(watcher->next_streamed_event_ordinal)->mod != watcher->next_revision;
    if (finished) break;
    if (units == 0) return false;
    --units;
    const Version* event = store.event(watcher->next_streamed_event_ordinal);
    if (range.contains(event->key->bytes()) && watcher->wants(event)) {
      raw.clear();
      append_event(raw, store, event, watcher->prev_kv);
      any = partial_response_.body.size() > 16;  // whether the response already holds an event
      if (watcher->fragment && any && partial_response_.body.size() + raw.size() > options_.fragment_bytes_max) {
        REACHED(keyspace_watch_fragment);
        append_bool_field(partial_response_.body, 7, true);
        break;
      }
      append_message_field(partial_response_.body, 11, raw);
      units -= std::min<uint32_t>(units, event->value_size / 1024);
    }
    ++watcher->next_streamed_event_ordinal;
  }
  fragmenting_watcher_ = finished ? nullptr : watcher;
  out = std::move(partial_response_);
  partial_response_ = {};
  building_watcher_ = nullptr;
  return true;
}

}  // namespace conclave::keyspace
