// Distributes changes of group membership to watchers. Each watched group has one keyspace watch, and each message is
// encoded once for all watchers. The first change is sent at once, and changes that follow closely are batched.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "api/call/context.h"
#include "conclave/v1/group.pb.h"
#include "etcd/rpc.pb.h"

namespace conclave::api {

// Appends the members in an encoded RangeResponse. A member is a key directly below the prefix that has a lease.
void append_members(ByteView range_response, ByteView prefix,
                    google::protobuf::RepeatedPtrField<v1::GroupMember>& members);

// Converts watch events, which must include the previous value, into messages. No change is dropped, and a message
// mentions each member at most once.
class GroupChanges {
 public:
  explicit GroupChanges(std::string prefix) : prefix_(std::move(prefix)) {}
  void add(const mvccpb::Event& event);
  [[nodiscard]] bool empty() const {
    return complete_messages_.empty() && is_empty(message_) && revision_changes_.empty();
  }
  // Returns the pending messages. All events up to revision `number` must have been added.
  [[nodiscard]] std::vector<v1::GroupChange> take(int64_t number);

 private:
  enum class Kind : uint8_t { kJoined, kChanged, kLeft };
  [[nodiscard]] static bool is_empty(const v1::GroupChange& message);
  void end_revision();
  void close(int64_t number);

  const std::string prefix_;
  std::vector<v1::GroupChange> complete_messages_;
  v1::GroupChange message_;
  std::set<std::string> mentioned_members_;  // the members that message_ mentions
  size_t message_bytes_ = 0;                 // the approximate size of message_
  int64_t last_revision_ = 0;                // the newest revision in message_
  int64_t revision_ = 0;                     // the revision whose events are being added
  std::vector<std::pair<Kind, v1::GroupMember>> revision_changes_;
};

class GroupWatcher {
 public:
  virtual ~GroupWatcher() = default;
  // The watcher will receive every change after revision `number`.
  virtual void on_joined_feed(int64_t number) = 0;
  virtual void on_change(const std::string& message, int64_t number) = 0;
  // No more changes will be delivered. The watcher may join again.
  virtual void on_feed_ended() = 0;

 private:
  friend class Listeners<GroupWatcher>;
  uint64_t listener_id_ = 0;
};

class GroupFeeds final : public KeyspaceListener {
 public:
  explicit GroupFeeds(Context& context);
  GroupFeeds(const GroupFeeds&) = delete;
  GroupFeeds& operator=(const GroupFeeds&) = delete;
  ~GroupFeeds() override;

  // Subscribes the watcher. Its on_joined_feed() may be called before this function returns.
  void join(const std::string& group, GroupWatcher& watcher);
  // Does nothing if the watcher is not subscribed.
  void leave(const std::string& group, GroupWatcher& watcher);
  [[nodiscard]] size_t watchers() const { return watchers_; }
  // Destroys the feeds that have no watchers left.
  void turn_end();
  void before_state_replaced() override;

 private:
  class Feed;
  Context& context_;
  std::map<std::string, std::unique_ptr<Feed>> feeds_;  // by group name
  std::vector<std::string> groups_to_check_;            // the groups that lost a watcher in this turn
  size_t watchers_ = 0;
};

}  // namespace conclave::api
