#include "api/native/groups.h"

#include <algorithm>
#include <deque>
#include <optional>
#include <string>
#include <utility>

#include "api/call/context.h"
#include "api/call/sliced_call.h"
#include "api/call/stream_call.h"
#include "api/call/watch_heartbeat.h"
#include "api/common/limits.h"
#include "api/native/group_feed.h"
#include "base/assert.h"
#include "base/key_layout.h"
#include "base/mark.h"
#include "conclave/v1/session.pb.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/recipe.h"
#include "coordination/work/pool_records.h"
#include "keyspace/store/range_read.h"
#include "net/server.h"

namespace conclave::api {
namespace {

using keyspace::ErrorId;
using keyspace::GrpcCode;

constexpr uint32_t kViewMembersMax = 10'000;
constexpr uint32_t kDefaultPageSize = 1000;
constexpr size_t kUnitsPerKey = 2;  // to find it, and to copy it
// Limits the changes buffered for a watcher during its initial read. On overflow the read starts again.
constexpr size_t kBufferedChangeBytesMax = kStreamBytesQueuedMax;
// If replaying the history would take more than this, the watcher gets the full member list instead.
constexpr size_t kHistoryBytesMax = size_t{4} << 20;
// A page ends early at this size, because gRPC clients accept only 4 MiB by default.
constexpr size_t kPageBytesMax = size_t{1} << 20;
// The last name of a page is sent back to ask for the next, and a longer one than this may not fit into a JSON request.
constexpr size_t kCursorBytesMax = size_t{64} << 10;
// One revision can remove any number of members. If gRPC clients would refuse its message, the watcher gets the full
// member list instead.
constexpr size_t kChangeBytesMax = size_t{4} << 20;

std::optional<std::string_view> validate_group_name(const std::string& group) {
  if (group.ends_with('/')) return "a group's name must not end with a slash";
  // The owners of a pool's items can be watched as a group.
  if (group.starts_with(kOwnershipKeyPrefix))
    return coordination::validate_pool_name(group.substr(kOwnershipKeyPrefix.size()));
  return coordination::validate_name(group);
}

v1::Error read_error(ErrorId error) {
  if (error == ErrorId::kCompacted) {
    return native_error(GrpcCode::kOutOfRange, reason::kCompacted,
                        "that revision has been compacted: start again at the first page");
  }
  if (error == ErrorId::kFutureRevision) {
    return native_error(GrpcCode::kOutOfRange, reason::kPlaceUnknown, "the cluster has not reached that revision");
  }
  return native_error(error);
}

// Reads a group's members at one pinned revision, in slices.
class MemberReader {
 public:
  [[nodiscard]] ErrorId begin(Context& context, const std::string& group, const std::string& after, int64_t number) {
    prefix_ = coordination::claim_prefix(group);
    scan_from_ = prefix_ + after;
    if (!after.empty()) scan_from_.push_back('\0');
    end_ = coordination::claim_prefix_end(prefix_);
    read_.emplace();
    return read_->begin(context.keyspace().store(), {.key = scan_from_, .range_end = end_, .revision = number});
  }
  // Appends the next members. Returns true when all have been read.
  [[nodiscard]] bool step(uint32_t& units, google::protobuf::RepeatedPtrField<v1::GroupMember>& members) {
    std::string part;
    bool done = false;
    // A read does not charge for the length of keys, so it gets one key at a time. Otherwise a few long ones could
    // make a message that no client accepts.
    const uint32_t share = std::min(units, kRangePartUnits);
    size_t spent = 0;
    for (size_t steps = 1; !done && spent < share; ++steps) {
      uint32_t one = 1;
      done = read_->step(one, part);
      spent = steps * kUnitsPerKey + part.size() / (kRangePartBytes / kRangePartUnits);
    }
    units -= static_cast<uint32_t>(std::min<size_t>(spent, share));
    int listed_count = members.size();
    append_members(part, prefix_, members);
    for (; listed_count < members.size(); ++listed_count) bytes_ += members[listed_count].ByteSizeLong();
    return done;
  }
  // Returns the total size of the members read so far.
  [[nodiscard]] size_t bytes() const { return bytes_; }

 private:
  std::string prefix_;
  std::string scan_from_;
  std::string end_;
  std::optional<keyspace::RangeRead> read_;  // refers to the strings above
  size_t bytes_ = 0;
};

class ViewGroupCall final : public SlicedCall, public KeyspaceListener {
 public:
  using SlicedCall::SlicedCall;

  bool build(uint32_t& units) override {
    bool done = false;
    while (units > 0 && !done && !is_full()) done = read_->step(units, *view_.mutable_members());
    if (!done && !is_full()) return false;
    view_.set_more(!done || view_.members_size() > page_size_);
    if (view_.members_size() > page_size_) {
      view_.mutable_members()->DeleteSubrange(page_size_, view_.members_size() - page_size_);
    }
    if (request_.ages()) {
      for (v1::GroupMember& member : *view_.mutable_members()) {
        context().ages().of_revision(context().now(), Revision(member.since())).write_to(member);
      }
    }
    view_.set_values_hidden(!check_caller().may_read_below(request_.group()));
    if (view_.values_hidden()) {
      for (v1::GroupMember& member : *view_.mutable_members()) member.clear_value();
    }
    answer(view_.SerializeAsString());
    return true;
  }
  void before_state_replaced() override { fail(native_error(ErrorId::kLeaderChanged)); }

 protected:
  void on_request(ByteView message) override {
    if (!request_.ParseFromArray(message.data(), static_cast<int>(message.size()))) {
      fail(native_error(ErrorId::kMalformed));
    } else if (const auto why = validate_group_name(request_.group())) {
      fail(native_error(GrpcCode::kInvalidArgument, reason::kInvalidName, *why));
    } else if (request_.count() > kViewMembersMax || request_.number() < 0) {
      fail(native_error(GrpcCode::kInvalidArgument, reason::kInvalidRequest,
                        "at most 10,000 members fit into one page, and the number must not be negative"));
    } else {
      page_size_ = static_cast<int>(request_.count() == 0 ? kDefaultPageSize : request_.count());
      read();
    }
  }
  void on_state_readable() override {
    view_.set_number(request_.number() == 0 ? context().keyspace().revision().value() : request_.number());
    read_.emplace();
    const ErrorId error = read_->begin(context(), request_.group(), request_.after(), view_.number());
    if (error != ErrorId::kNone) {
      read_.reset();
      fail(read_error(error));
      return;
    }
    context().keyspace_listeners().add(*this);
    start_slices();
  }
  void refused(ErrorId error) override { fail(native_error(error)); }
  void on_closed() override {
    context().keyspace_listeners().remove(*this);
    read_.reset();
    SlicedCall::on_closed();
  }

 private:
  using UnaryCall::fail;
  void fail(const v1::Error& error) { finish(status_of(error)); }

  [[nodiscard]] bool is_full() const {
    // Up to twice the size, there is still room for a member of the greatest length.
    if (view_.members_size() > page_size_ || read_->bytes() >= 2 * kPageBytesMax) return true;
    return read_->bytes() >= kPageBytesMax && view_.members().rbegin()->name().size() <= kCursorBytesMax;
  }

  v1::ViewGroup request_;
  int page_size_ = 0;
  v1::GroupView view_;
  std::optional<MemberReader> read_;
};

// Sends the full member list, or the history since the client's revision, and then live changes. A slow client is
// unsubscribed and resumes from its last revision when it reads again.
class WatchGroupCall final : public StreamCall, public GroupWatcher, public Job, public StreamOwner {
 public:
  WatchGroupCall(Context& context, GroupFeeds& feeds, net::ServerCall& wire, const Method& method)
      : StreamCall(context, wire, method),
        feeds_(feeds),
        slow_reader_timeout_(context, [this] { fail(ErrorId::kTimeout); }),
        heartbeat_(context, wire, [this] { send_message({}); }) {
    end_when_cut_off();
  }

  void on_admitted(ByteView message) override {
    if (!is_open() || stage_ != Stage::kAwaitingRequest) return;
    v1::WatchGroup request;
    if (!request.ParseFromArray(message.data(), static_cast<int>(message.size()))) {
      fail(native_error(ErrorId::kMalformed));
    } else if (const auto why = validate_group_name(request.group())) {
      fail(native_error(GrpcCode::kInvalidArgument, reason::kInvalidName, *why));
    } else if (request.number() < 0) {
      fail(native_error(GrpcCode::kInvalidArgument, reason::kInvalidRequest, "the number must not be negative"));
    } else if (feeds_.watchers() >= kWatchStreamsMax) {
      fail(native_error(ErrorId::kTooManyRequests));
    } else if (!add_watch()) {
      fail(native_error(ErrorId::kNamespaceWatches));
    } else {
      group_ = request.group();
      last_sent_revision_ = request.number();
      stage_ = Stage::kAwaitingReadRound;
      read_request_id_ = context().requests().register_waiter(*this);
      context().requests().read(read_request_id_);
    }
  }
  void on_client_half_closed() override {
    if (is_open() && stage_ == Stage::kAwaitingRequest)
      fail(GrpcCode::kUnimplemented, "the call ended without a request");
  }
  void on_ready(node::RequestId) override {
    read_request_id_ = 0;
    heartbeat_.begin();
    join();
  }
  void on_refused(node::RequestId, ErrorId error) override {
    read_request_id_ = 0;
    fail(native_error(error));
  }

  // ---- GroupWatcher ----
  void on_joined_feed(int64_t number) override {
    feed_start_revision_ = number;
    if (last_sent_revision_ == 0 || last_sent_revision_ > number) {
      read_all_members();
    } else if (last_sent_revision_ == number) {
      start_streaming_changes();
    } else {
      read_history();
    }
  }
  void on_change(const std::string& message, int64_t number) override {
    const bool is_too_large = message.size() > kChangeBytesMax;
    if (stage_ == Stage::kStreamingChanges && is_too_large) {
      leave();
      last_sent_revision_ = 0;
      join();
    } else if (stage_ == Stage::kStreamingChanges && has_room()) {
      send(message, number);
    } else if (stage_ == Stage::kStreamingChanges) {
      REACHED(group_watcher_behind);
      leave();
      stage_ = Stage::kPausedForSlowReader;
    } else if (!has_overflowed_) {
      buffered_bytes_ += message.size();
      buffered_changes_.emplace_back(message, number);
      if (buffered_bytes_ <= kBufferedChangeBytesMax && !is_too_large) return;
      REACHED(group_watcher_outrun);
      has_overflowed_ = true;
      drop_buffered_changes();
    }
  }
  void on_feed_ended() override { fail(ErrorId::kLeaderChanged); }

  void on_drained() override {
    if (!is_open()) return;
    if (stage_ == Stage::kPausedForSlowReader) join();
    if (stage_ == Stage::kSendingMembers) context().jobs().start(*this, payer());
    if (stage_ == Stage::kReplayingHistory) context().streams().wake(*this);
  }

  // ---- Sending the full member list ----
  bool run(uint32_t& units) override {
    while (units > 0) {
      if (!has_room()) return true;  // on_drained() resumes sending
      const bool done = member_reader_->step(units, *pending_change_.mutable_joined());
      if (done) {
        member_reader_.reset();
        send_part(false);
        start_streaming_changes();
        return true;
      }
      if (pending_change_.ByteSizeLong() >= kRangePartBytes) send_part(true);
    }
    return false;
  }

  // ---- Replaying the history ----
  keyspace::NamespaceId stream_payer() override { return payer(); }
  bool pump(uint32_t& units) override {
    keyspace::WatchResponse response;
    while (has_room() && history_watch_->next(units, response)) {
      etcdserverpb::WatchResponse message;
      ASSERT(message.ParseFromString(response.body));
      history_bytes_ += response.body.size();
      if (message.canceled() || history_bytes_ > kHistoryBytesMax) {
        REACHED(group_history_gone);
        end_history();
        read_all_members();
        return false;
      }
      bool is_done = message.events().empty() && !message.created();
      for (const mvccpb::Event& event : message.events()) {
        // Later events come from the live feed.
        is_done = event.kv().mod_revision() > feed_start_revision_;
        if (is_done) break;
        changes_->add(event);
      }
      if (is_done) {
        for (const v1::GroupChange& change : changes_->take(feed_start_revision_))
          send(change.SerializeAsString(), change.number());
        end_history();
        start_streaming_changes();
        return false;
      }
      if (units == 0) return true;
    }
    return history_watch_->has_more() && units == 0;
  }

 protected:
  void on_closed() override {
    context().requests().forget(std::exchange(read_request_id_, 0));
    context().jobs().stop(*this);
    slow_reader_timeout_.stop();
    heartbeat_.stop();
    leave();
    end_history();
    member_reader_.reset();
    StreamCall::on_closed();
  }

 private:
  enum class Stage : uint8_t {
    kAwaitingRequest,
    kAwaitingReadRound,
    kJoiningFeed,
    kSendingMembers,
    kReplayingHistory,
    kStreamingChanges,
    kPausedForSlowReader
  };

  using StreamCall::fail;
  void fail(const v1::Error& error) { finish(status_of(error)); }

  void join() {
    stage_ = Stage::kJoiningFeed;
    has_overflowed_ = false;
    is_subscribed_ = true;
    feeds_.join(group_, *this);
  }
  void leave() {
    if (std::exchange(is_subscribed_, false)) feeds_.leave(group_, *this);
    drop_buffered_changes();
  }
  void drop_buffered_changes() {
    buffered_changes_.clear();
    buffered_bytes_ = 0;
  }

  void read_all_members() {
    stage_ = Stage::kSendingMembers;
    member_reader_.emplace();
    const ErrorId error = member_reader_->begin(context(), group_, {}, feed_start_revision_);
    if (error != ErrorId::kNone) {
      fail(ErrorId::kLeaderChanged);  // the revision was compacted; this error makes the client retry
      return;
    }
    pending_change_.set_whole(true);
    slow_reader_timeout_.begin();
    context().jobs().start(*this, payer());
  }
  void send_part(bool more) {
    pending_change_.set_number(feed_start_revision_);
    pending_change_.set_more(more);
    send_message(std::exchange(pending_change_, {}).SerializeAsString());
    slow_reader_timeout_.begin();
  }

  void read_history() {
    stage_ = Stage::kReplayingHistory;
    const std::string prefix = coordination::claim_prefix(group_);
    const std::string end = coordination::claim_prefix_end(prefix);
    changes_.emplace(prefix);
    history_bytes_ = 0;
    history_watch_.emplace(context().keyspace().watch_hub());
    context().streams().add(*history_watch_, *this);
    history_watch_->create(
        {.key = prefix, .range_end = end, .start_revision = last_sent_revision_ + 1, .prev_kv = true});
    history_watch_->request_progress();
    context().streams().wake(*this);
    slow_reader_timeout_.begin();
  }
  void end_history() {
    if (!history_watch_) return;
    context().streams().remove(*history_watch_);
    history_watch_.reset();
    changes_.reset();
  }

  void start_streaming_changes() {
    slow_reader_timeout_.stop();
    last_sent_revision_ = feed_start_revision_;
    if (has_overflowed_) {
      leave();
      join();
      return;
    }
    stage_ = Stage::kStreamingChanges;
    for (const auto& [message, number] : std::exchange(buffered_changes_, {})) send(message, number);
    buffered_bytes_ = 0;
  }
  void send(const std::string& message, int64_t number) {
    last_sent_revision_ = number;
    send_message(message);
  }

  GroupFeeds& feeds_;
  Stage stage_ = Stage::kAwaitingRequest;
  std::string group_;
  int64_t last_sent_revision_ = 0;   // the last revision that the client has received, or zero
  int64_t feed_start_revision_ = 0;  // the feed delivers all changes after this revision
  node::RequestId read_request_id_ = 0;
  bool is_subscribed_ = false;
  std::deque<std::pair<std::string, int64_t>> buffered_changes_;  // live changes buffered during the initial read
  size_t buffered_bytes_ = 0;
  bool has_overflowed_ = false;  // the buffer of live changes overflowed
  std::optional<MemberReader> member_reader_;
  v1::GroupChange pending_change_;
  std::optional<keyspace::WatchStream> history_watch_;
  std::optional<GroupChanges> changes_;
  size_t history_bytes_ = 0;  // the amount of history replayed so far
  SlowReaderTimeout slow_reader_timeout_;
  WatchHeartbeat heartbeat_;
};

}  // namespace

constinit const Handler kGroupsViewHandler = make_call<ViewGroupCall>;
constinit const Handler kGroupsWatchHandler = make_call_with<WatchGroupCall, GroupFeeds>;

}  // namespace conclave::api
