#include "api/native/group_feed.h"

#include <algorithm>
#include <utility>

#include "api/common/limits.h"
#include "base/assert.h"
#include "base/mark.h"
#include "coordination/common/recipe.h"

namespace conclave::api {
namespace {

// Changes within this interval are sent in one message.
constexpr Duration kBatchInterval = std::chrono::milliseconds(20);
// No further revision is added to a message of this size, because gRPC clients accept only 4 MiB by default.
constexpr size_t kMessageBytesMax = size_t{1} << 20;

// Clients tell members apart by name, and ask for the page after a name. An escaped name could equal a neighbour's, and
// sorts elsewhere than its key, so a key that is not UTF-8 is left out.
bool is_member_key(ByteView prefix, ByteView key) {
  return coordination::is_direct_child(prefix, key) && is_utf8(key);
}

v1::GroupMember member_of(const mvccpb::KeyValue& key, ByteView prefix) {
  v1::GroupMember member;
  member.set_name(key.key().substr(prefix.size()));
  member.set_value(key.value());
  member.set_session(key.lease());
  member.set_since(key.create_revision());
  member.set_changed(key.mod_revision());
  return member;
}

// REACHED must not stand in an inline function.
void mark_feed_too_slow() {
  REACHED(group_feed_too_slow);
}

}  // namespace

void append_members(ByteView range_response, ByteView prefix,
                    google::protobuf::RepeatedPtrField<v1::GroupMember>& members) {
  etcdserverpb::RangeResponse range;
  ASSERT(range.ParseFromArray(range_response.data(), static_cast<int>(range_response.size())));
  for (const mvccpb::KeyValue& key : range.kvs()) {
    if (key.lease() != 0 && is_member_key(prefix, key.key())) *members.Add() = member_of(key, prefix);
  }
}

// ---- Messages ----

bool GroupChanges::is_empty(const v1::GroupChange& message) {
  return message.joined_size() + message.changed_size() + message.left_size() == 0;
}

void GroupChanges::add(const mvccpb::Event& event) {
  const mvccpb::KeyValue& key = event.kv();
  if (!is_member_key(prefix_, key.key())) return;
  if (key.mod_revision() != revision_) end_revision();
  revision_ = key.mod_revision();
  const int64_t before = event.prev_kv().lease();
  const int64_t now = event.type() == mvccpb::Event::PUT ? key.lease() : 0;
  if (before != 0 && before != now) {
    v1::GroupMember left;
    left.set_name(key.key().substr(prefix_.size()));
    left.set_session(before);
    left.set_since(event.prev_kv().create_revision());
    left.set_changed(revision_);
    revision_changes_.emplace_back(Kind::kLeft, std::move(left));
  }
  if (now != 0) revision_changes_.emplace_back(before == now ? Kind::kChanged : Kind::kJoined, member_of(key, prefix_));
}

// A revision is never split. It starts a new message if it changes a member that the current message mentions.
// Revisions also share a message only if all their changes are in one of its lists, because there is no order between
// the lists.
void GroupChanges::end_revision() {
  const auto list_of = [this](Kind kind) {
    return kind == Kind::kJoined    ? message_.mutable_joined()
           : kind == Kind::kChanged ? message_.mutable_changed()
                                    : message_.mutable_left();
  };
  const auto is_in_other_list = [&](const auto& change) {
    return list_of(change.first)->size() != message_.joined_size() + message_.changed_size() + message_.left_size();
  };
  if (std::ranges::any_of(revision_changes_, is_in_other_list)) close(last_revision_);
  const auto is_named = [this](const auto& change) { return mentioned_members_.contains(change.second.name()); };
  if (std::ranges::any_of(revision_changes_, is_named)) close(last_revision_);
  if (message_bytes_ >= kMessageBytesMax) close(last_revision_);
  for (auto& [what, member] : revision_changes_) {
    mentioned_members_.insert(member.name());
    message_bytes_ += member.ByteSizeLong();
    *list_of(what)->Add() = std::move(member);
  }
  if (!revision_changes_.empty()) last_revision_ = revision_;
  revision_changes_.clear();
}

void GroupChanges::close(int64_t number) {
  message_.set_number(number);
  complete_messages_.push_back(std::exchange(message_, {}));
  mentioned_members_.clear();
  message_bytes_ = 0;
}

std::vector<v1::GroupChange> GroupChanges::take(int64_t number) {
  end_revision();
  if (!is_empty(message_)) close(number);
  return std::exchange(complete_messages_, {});
}

// ---- The watch of one group ----

class GroupFeeds::Feed final : public StreamOwner, public TimerTarget {
 public:
  Feed(Context& context, const std::string& group)
      : context_(context),
        prefix_(coordination::claim_prefix(group)),
        stream_(context.keyspace().watch_hub()),
        changes_(prefix_) {
    context_.streams().add(stream_, *this);
    const std::string end = coordination::claim_prefix_end(prefix_);
    stream_.create({.key = prefix_, .range_end = end, .prev_kv = true});
  }
  Feed(const Feed&) = delete;
  Feed& operator=(const Feed&) = delete;
  ~Feed() override {
    context_.streams().remove(stream_);
    context_.timers().stop(*this);
  }

  // The watcher is subscribed once a progress notification shows that the watch has caught up.
  void join(GroupWatcher& watcher) {
    joining_watchers_.push_back(&watcher);
    stream_.request_progress();
    context_.streams().wake(*this);
  }
  void leave(GroupWatcher& watcher) {
    std::erase(joining_watchers_, &watcher);
    watchers_.remove(watcher);
  }
  [[nodiscard]] bool has_ended() const { return has_ended_; }
  [[nodiscard]] bool is_idle() const { return joining_watchers_.empty() && watchers_.empty(); }
  void end() {
    for (GroupWatcher* const watcher : std::exchange(joining_watchers_, {})) watcher->on_feed_ended();
    watchers_.notify([](GroupWatcher& watcher) { watcher.on_feed_ended(); });
  }

  keyspace::NamespaceId stream_payer() override { return id_of(context_.keyspace().namespaces().of_key(prefix_)); }
  bool pump(uint32_t& units) override {
    keyspace::WatchResponse response;
    while (stream_.next(units, response)) {
      take(response);
      if (has_ended_) {
        end();
        return false;
      }
      if (units == 0) break;
    }
    if (changes_.empty()) return stream_.has_more() && units == 0;
    const Instant now = context_.now();
    if (now >= next_send_at_) {
      notify(now);
    } else {
      context_.timers().set(*this, next_send_at_);
    }
    return stream_.has_more() && units == 0;
  }
  void on_timer(Instant now) override { notify(now); }

 private:
  void take(const keyspace::WatchResponse& response) {
    etcdserverpb::WatchResponse message;
    ASSERT(message.ParseFromString(response.body));
    if (message.created()) return;
    if (message.canceled()) {
      // The watch fell behind compaction. Each watcher rejoins from its own revision.
      mark_feed_too_slow();
      has_ended_ = true;
      return;
    }
    last_read_revision_ = response.revision.value();
    for (const mvccpb::Event& event : message.events()) changes_.add(event);
    if (message.events().empty() && !joining_watchers_.empty()) subscribe_joining_watchers();
  }
  void subscribe_joining_watchers() {
    notify(context_.now());
    for (GroupWatcher* const watcher : std::exchange(joining_watchers_, {})) {
      watchers_.add(*watcher);
      watcher->on_joined_feed(last_read_revision_);
    }
  }
  void notify(Instant now) {
    if (changes_.empty()) return;
    next_send_at_ = now + kBatchInterval;
    for (const v1::GroupChange& change : changes_.take(last_read_revision_)) {
      const std::string message = change.SerializeAsString();
      watchers_.notify([&](GroupWatcher& watcher) { watcher.on_change(message, change.number()); });
    }
  }

  Context& context_;
  const std::string prefix_;
  keyspace::WatchStream stream_;
  GroupChanges changes_;
  int64_t last_read_revision_ = 0;  // all events up to this revision have been read from the watch
  Instant next_send_at_{};          // the earliest time for the next message
  bool has_ended_ = false;
  std::vector<GroupWatcher*> joining_watchers_;
  Listeners<GroupWatcher> watchers_;
};

// ---- All groups ----

GroupFeeds::GroupFeeds(Context& context) : context_(context) {
  context_.keyspace_listeners().add(*this);
}

GroupFeeds::~GroupFeeds() {
  context_.keyspace_listeners().remove(*this);
}

void GroupFeeds::join(const std::string& group, GroupWatcher& watcher) {
  ++watchers_;
  std::unique_ptr<Feed>& feed = feeds_[group];
  if (!feed || feed->has_ended()) feed = std::make_unique<Feed>(context_, group);
  feed->join(watcher);
}

void GroupFeeds::leave(const std::string& group, GroupWatcher& watcher) {
  --watchers_;
  const auto found = feeds_.find(group);
  if (found == feeds_.end()) return;
  found->second->leave(watcher);
  groups_to_check_.push_back(group);
}

void GroupFeeds::turn_end() {
  for (const std::string& group : std::exchange(groups_to_check_, {})) {
    const auto found = feeds_.find(group);
    if (found != feeds_.end() && found->second->is_idle()) feeds_.erase(found);
  }
}

void GroupFeeds::before_state_replaced() {
  for (const auto& [group, feed] : feeds_) feed->end();
  feeds_.clear();
  groups_to_check_.clear();
}

}  // namespace conclave::api
