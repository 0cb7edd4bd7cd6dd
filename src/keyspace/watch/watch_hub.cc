#include "keyspace/watch/watch_hub.h"

#include <algorithm>

#include "base/assert.h"
#include "base/mark.h"
#include "keyspace/common/limits.h"
#include "keyspace/common/wire.h"
#include "keyspace/watch/watch_stream.h"

namespace conclave::keyspace {

// Sharing a smaller event between scans would cost as much as its copy.
constexpr size_t kSharedOldEventBytesMin = 128;

void append_event(std::string& out, const Store& store, const Version* event, bool with_previous) {
  append_bool_field(out, 1, event->is_tombstone());  // the event type: PUT is 0 and DELETE is 1
  append_key_value(out, 2, event, false);
  bool is_create = !event->is_tombstone() && event->create == event->mod;
  if (!with_previous || is_create) return;
  const Version* before = store.version_before(event);
  if (before != nullptr) append_key_value(out, 3, before, false);
}

bool WatchHub::is_large_revision(uint64_t first_ordinal, int64_t revision) const {
  uint64_t beyond = first_ordinal + kQueuedRevisionEventsMax;
  return beyond < store_.events_end() && store_.event(beyond)->mod == revision;
}

void WatchHub::begin_revision(int64_t revision, uint64_t first_ordinal) {
  ASSERT_CMP(revision, >, last_dispatched_revision_);
  dispatching_revision_ = revision;
  dispatching_large_revision_ = is_large_revision(first_ordinal, revision);
}

void WatchHub::dispatch(const Version* event, uint32_t& units) {
  if (!synced_watchers_.empty()) deliver(event, synced_watchers_, dispatching_large_revision_, units);
}

void WatchHub::end_revision() {
  last_dispatched_revision_ = dispatching_revision_;
  dispatching_revision_ = 0;
  wake_awaiting_streams();
}

void WatchHub::await_complete_revision(WatchStream* stream) {
  if (stream->awaiting_revision_) return;
  stream->awaiting_revision_ = true;
  awaiting_revision_.push_back(stream);
}

// Marks the streams that await a complete revision as ready. A dispatch and a catch-up scan can both be in progress,
// and either calls this. A stream that is woken too early finds its revision incomplete and waits again.
void WatchHub::wake_awaiting_streams() {
  for (WatchStream* stream : awaiting_revision_) {
    stream->awaiting_revision_ = false;
    mark_stream_ready(stream);
  }
  awaiting_revision_.clear();
}

// Delivers one event to the matching watchers of a registry. Events of large revisions are not queued.
void WatchHub::deliver(const Version* event, WatchRegistry& registry, bool large, uint32_t& units) {
  matching_groups_.clear();
  registry.find(event->key->bytes(), matching_groups_);
  EventEncodings encoded;
  for (WatchGroup* group : matching_groups_) {
    WatchListNode* next = group->first;
    while (next != nullptr) {
      Watcher* watcher = static_cast<Watcher*>(next);
      next = watcher->next;  // read first, because the watcher and its group may be removed below
      if (units > 0) --units;
      if (watcher->next_revision > event->mod || !watcher->wants(event)) continue;
      if (large) {
        REACHED(keyspace_watch_large_revision);
        handle_overflow(watcher, event->mod);
      } else {
        enqueue(watcher, event, encoded);
      }
    }
  }
}

void WatchHub::enqueue(Watcher* watcher, const Version* event, EventEncodings& encoded) {
  if (watcher->queued_event_count() >= kWatcherQueueEventsMax || watcher->queued_bytes >= kWatcherQueueBytesMax) {
    handle_overflow(watcher, event->mod);
    return;
  }
  SharedBytes& bytes = watcher->prev_kv ? encoded.with_previous : encoded.plain;
  std::shared_ptr<const SharedBytes> old_event;
  if (watcher->state == Watcher::State::kCatchingUp) old_event = share_old_event(event, watcher->prev_kv);
  if (bytes.empty()) bytes = old_event ? *old_event : encode_event(event, watcher->prev_kv);
  watcher->queued_bytes += bytes.size();
  watcher->queue.push_back({bytes, event->mod, std::move(old_event)});
  watcher->had_events_since_tick = true;
  watcher->stream->add_pending(watcher);
  await_complete_revision(watcher->stream);
}

SharedBytes WatchHub::encode_event(const Version* event, bool with_previous) {
  scratch_.clear();
  append_event(scratch_, store_, event, with_previous);
  return SharedBytes::copy_of(scratch_);
}

// Returns null for a small event.
std::shared_ptr<const SharedBytes> WatchHub::share_old_event(const Version* event, bool with_previous) {
  const Version* const before = with_previous ? store_.version_before(event) : nullptr;
  const size_t bytes = event->key->bytes().size() + event->value_size + (before == nullptr ? 0 : before->value_size);
  if (bytes < kSharedOldEventBytesMin) return nullptr;
  const auto [at, is_new] = old_events_.try_emplace({catch_up_event_ordinal_, before != nullptr});
  if (!is_new) return at->second.lock();
  const auto forget = [this, place = at](const SharedBytes* unused) {
    old_events_.erase(place);
    delete unused;
  };
  std::shared_ptr<const SharedBytes> shared(new SharedBytes(encode_event(event, with_previous)), forget);
  at->second = shared;
  return shared;
}

void WatchHub::unqueue_revision(Watcher* watcher, int64_t revision) {
  while (watcher->queued_event_count() > 0 && watcher->queue.back().revision == revision) {
    watcher->queued_bytes -= watcher->queue.back().event.size();
    watcher->queue.pop_back();
  }
}

// Removes the queued events of a revision that does not fit in the watcher's queue. If earlier events are queued, the
// watcher is blocked until they are sent. Otherwise the revision alone is too large and is streamed from the store.
void WatchHub::handle_overflow(Watcher* watcher, int64_t revision) {
  unqueue_revision(watcher, revision);
  remove(watcher);
  watcher->next_revision = revision;
  ++watcher->stream->unsynced_count_;
  if (watcher->queued_event_count() > 0) {
    REACHED(keyspace_watch_blocked);
    watcher->state = Watcher::State::kBlocked;
    return;
  }
  REACHED(keyspace_watch_streams_revision);
  watcher->state = Watcher::State::kStreaming;
  watcher->next_streamed_event_ordinal = store_.first_event_at_or_after(revision);
  store_.pin(revision);
  ++watcher->stream->streaming_count_;
  watcher->had_events_since_tick = true;
  watcher->stream->add_pending(watcher);
  mark_stream_ready(watcher->stream);
}

void WatchHub::unblock(Watcher* watcher) {
  int64_t next_revision = watcher->next_revision;
  remove(watcher);
  wait_for_catch_up(watcher, next_revision);
}

void WatchHub::add(Watcher* watcher) {
  ASSERT(watcher->state == Watcher::State::kIdle);
  if (watcher->next_revision > store_.visible_revision()) {
    synced_watchers_.add(watcher, watcher->range());
    watcher->state = Watcher::State::kSynced;
  } else {
    wait_for_catch_up(watcher, watcher->next_revision);
  }
}

void WatchHub::wait_for_catch_up(Watcher* watcher, int64_t next_revision) {
  ASSERT(watcher->state == Watcher::State::kIdle);
  watcher->next_revision = next_revision;
  watcher->state = Watcher::State::kWaiting;
  waiting_watchers_.emplace(std::pair(next_revision, watcher->serial), watcher);
  ++watcher->stream->unsynced_count_;
}

void WatchHub::remove(Watcher* watcher) {
  switch (watcher->state) {
    case Watcher::State::kIdle:
      break;
    case Watcher::State::kSynced:
      synced_watchers_.remove(watcher, watcher->range());
      break;
    case Watcher::State::kWaiting:
      waiting_watchers_.erase({watcher->next_revision, watcher->serial});
      --watcher->stream->unsynced_count_;
      break;
    case Watcher::State::kCatchingUp:
      catching_up_watchers_.remove(watcher, watcher->range());
      --watcher->stream->unsynced_count_;
      break;
    case Watcher::State::kBlocked:
      --watcher->stream->unsynced_count_;
      break;
    case Watcher::State::kStreaming:
      store_.unpin(watcher->next_revision);
      --watcher->stream->streaming_count_;
      --watcher->stream->unsynced_count_;
      break;
  }
  watcher->state = Watcher::State::kIdle;
}

// Adds to the catch-up scan the waiting watchers whose next revision is in (last_caught_up_revision_, revision],
// because the scan has not passed any event that they need. The other watchers keep waiting.
void WatchHub::join_catch_up(int64_t revision) {
  auto at = waiting_watchers_.lower_bound({last_caught_up_revision_ + 1, 0});
  while (at != waiting_watchers_.end() && at->first.first <= revision) {
    Watcher* watcher = at->second;
    at = waiting_watchers_.erase(at);
    watcher->state = Watcher::State::kCatchingUp;
    catching_up_watchers_.add(watcher, watcher->range());
  }
}

// Marks the lagging watchers as synced once the catch-up scan has read all history. Returns false if `units` ran out.
bool WatchHub::end_catch_up(uint32_t& units) {
  while (WatchListNode* links = catching_up_watchers_.any_watcher()) {
    if (units == 0) return false;
    --units;
    Watcher* watcher = static_cast<Watcher*>(links);
    remove(watcher);
    watcher->next_revision = std::max(watcher->next_revision, last_caught_up_revision_ + 1);
    synced_watchers_.add(watcher, watcher->range());
    watcher->state = Watcher::State::kSynced;
    mark_stream_ready(watcher->stream);  // a progress request may wait for this
  }
  catch_up_active_ = false;
  return true;
}

bool WatchHub::catch_up_watchers(uint32_t units) {
  if (dispatching_revision_ != 0 || last_dispatched_revision_ != store_.visible_revision()) return false;
  if (waiting_watchers_.empty() && catching_up_watchers_.empty()) {
    catch_up_active_ = false;
    catch_up_revision_ = 0;
    wake_awaiting_streams();
    return false;
  }
  while (units > 0) {
    if (!catch_up_active_) {
      // Watchers whose next revision is compacted are canceled, after their queued events have been sent.
      while (!waiting_watchers_.empty() && waiting_watchers_.begin()->first.first < store_.compaction_revision()) {
        if (units == 0) return true;
        --units;
        Watcher* watcher = waiting_watchers_.begin()->second;
        remove(watcher);
        watcher->compacted = true;
        watcher->stream->add_pending(watcher);
        mark_stream_ready(watcher->stream);
      }
      if (waiting_watchers_.empty()) return true;
      last_caught_up_revision_ = waiting_watchers_.begin()->first.first - 1;
      catch_up_event_ordinal_ = store_.first_event_at_or_after(last_caught_up_revision_ + 1);
      catch_up_active_ = true;
    }
    if (last_caught_up_revision_ + 1 < store_.compaction_revision() &&
        catch_up_revision_ < store_.compaction_revision()) {
      // Compaction overtook the catch-up scan. Its watchers go back to waiting, where they are checked for compaction.
      REACHED(keyspace_sweep_overtaken);
      while (WatchListNode* links = catching_up_watchers_.any_watcher()) {
        if (units == 0) return true;
        --units;
        Watcher* watcher = static_cast<Watcher*>(links);
        unqueue_revision(watcher, catch_up_revision_);
        remove(watcher);
        wait_for_catch_up(watcher, last_caught_up_revision_ + 1);
      }
      catch_up_active_ = false;
      catch_up_revision_ = 0;
      wake_awaiting_streams();
      continue;
    }
    if (catch_up_event_ordinal_ == store_.events_end()) {
      int64_t visible_revision = store_.visible_revision();
      join_catch_up(visible_revision);
      last_caught_up_revision_ = visible_revision;
      if (!end_catch_up(units)) return true;
      if (waiting_watchers_.empty()) return true;
      continue;
    }
    const Version* event = store_.event(catch_up_event_ordinal_);
    if (catch_up_revision_ == 0) {
      join_catch_up(event->mod);
      catch_up_revision_ = event->mod;
      catch_up_revision_is_large_ = is_large_revision(catch_up_event_ordinal_, event->mod);
    }
    --units;
    if (!catching_up_watchers_.empty()) deliver(event, catching_up_watchers_, catch_up_revision_is_large_, units);
    ++catch_up_event_ordinal_;
    if (catch_up_event_ordinal_ == store_.events_end() || store_.event(catch_up_event_ordinal_)->mod != event->mod) {
      last_caught_up_revision_ = catch_up_revision_;
      catch_up_revision_ = 0;
      wake_awaiting_streams();
    }
  }
  return true;
}

void WatchHub::mark_stream_ready(WatchStream* stream) {
  if (stream->ready_) return;
  stream->ready_ = true;
  ready_.push_back(stream);
}

std::vector<WatchStream*> WatchHub::take_ready_streams() {
  for (WatchStream* stream : ready_) stream->ready_ = false;
  return std::exchange(ready_, {});
}

void WatchHub::forget_stream(WatchStream* stream) {
  if (stream->ready_) std::erase(ready_, stream);
  if (stream->awaiting_revision_) std::erase(awaiting_revision_, stream);
}

}  // namespace conclave::keyspace
