// A single-threaded test cluster of replicas, in which the test controls the clock, the messages and the writes.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include <gtest/gtest.h>

#include "keyspace/commands/internal_command.h"
#include "node/replica.h"
#include "node/testing/stepped_server.h"
#include "raft/codec.h"
#include "raft/testing/durable.h"

namespace conclave::node::testing {

using std::chrono::milliseconds;
using std::chrono::seconds;

inline bool is_kind(const std::string& frame, FrameKind kind) {
  return frame.front() == static_cast<char>(kind);
}

inline bool is_timeout_now(const std::string& frame) {
  if (!is_kind(frame, FrameKind::kConsensus)) return false;
  const auto message = raft::OwnedMessage::decode(ByteView(frame).substr(1));
  return message && std::holds_alternative<raft::TimeoutNow>(message->message().body);
}

inline std::string put_body(const std::string& key, const std::string& value, int64_t lease = 0) {
  std::string body;
  ByteWriter writer(body);
  writer.fixed<uint8_t>(0x0a);
  writer.sized(key);
  if (!value.empty()) {
    writer.fixed<uint8_t>(0x12);
    writer.sized(value);
  }
  if (lease != 0) {
    writer.fixed<uint8_t>(0x18);
    writer.varint(static_cast<uint64_t>(lease));
  }
  return body;
}

inline std::string range_body(const std::string& key) {
  std::string body;
  ByteWriter writer(body);
  writer.fixed<uint8_t>(0x0a);
  writer.sized(key);
  return body;
}

inline std::string grant_body(int64_t ttl_seconds, int64_t id) {
  std::string body;
  ByteWriter writer(body);
  writer.fixed<uint8_t>(0x08);
  writer.varint(static_cast<uint64_t>(ttl_seconds));
  writer.fixed<uint8_t>(0x10);
  writer.varint(static_cast<uint64_t>(id));
  return body;
}

class Group {
 public:
  struct Answer {
    std::string kind;
    int64_t number = 0;
    std::vector<Blocker> blockers{};
  };
  struct Member final : InMemoryServer, ReplicaClients {
    Group* group = nullptr;
    int reserve_job_count = 0;
    int snapshots_begun = 0;
    uint64_t feature_level_max = 0;  // the highest supported feature level after the next restart

    void store(StorageJob job) override {
      if (std::holds_alternative<UseReservedSpaceJob>(job)) ++reserve_job_count;
      if (std::holds_alternative<SnapshotBeginJob>(job)) ++snapshots_begun;
      InMemoryServer::store(std::move(job));
    }
    void send(NodeId to, env::Lane lane, std::string frame) override {
      if (group->should_drop && group->should_drop(id.value(), to.value(), frame)) return;
      InMemoryServer::send(to, lane, std::move(frame));
    }
    Instant refresh_time(Instant /*now*/) override { return group->now; }
    LogIndex diverged_at;
    void on_diverged(LogIndex index) override { diverged_at = index; }
    uint64_t unsupported_level = 0;
    void on_unsupported_feature_level(uint64_t level) override { unsupported_level = level; }
    bool has_tls_files = false;  // The test then reports the outcome of each check.
    bool begin_tls_check() override { return has_tls_files; }
    void on_write_applied(RequestId request_id, const keyspace::Reply& reply) override {
      group->answer(request_id, reply.error == keyspace::ErrorId::kNone ? "applied" : "error", reply.revision.value());
    }
    void on_write_refused(RequestId request_id, RequestRefusal) override { group->answer(request_id, "refused"); }
    void on_write_unknown(RequestId request_id) override { group->answer(request_id, "unknown"); }
    bool is_awaited(RequestId request_id) override { return request_id != group->abandoned_request; }
    void on_read_ready(RequestId request_id) override {
      group->answer(request_id, "ready", keyspace().revision().value());
    }
    void on_read_refused(RequestId request_id, RequestRefusal) override { group->answer(request_id, "refused"); }
    void on_keep_alive_done(RequestId request_id, std::span<const int64_t> ttl_ms) override {
      group->answer(request_id, "alive", ttl_ms.front());
    }
    void on_keep_alive_refused(RequestId request_id, RequestRefusal) override { group->answer(request_id, "refused"); }
    void on_change_done(RequestId request_id) override { group->answer(request_id, "done"); }
    void on_change_refused(RequestId request_id, ChangeRefusal refusal) override {
      group->answer(request_id, std::string(to_string(refusal)));
      group->answers[request_id].blockers = replica->change_blockers();
    }
    void on_change_unknown(RequestId request_id) override { group->answer(request_id, "unknown"); }
    void on_applied(const keyspace::Effects&) override {}
    void before_state_replaced() override { FAIL() << "not expected here"; }
    void on_state_loaded() override { FAIL() << "not expected here"; }
    void on_role_changed(const raft::Status&) override {}
  };

  explicit Group(uint64_t count, ReplicaOptions options = {}) : options_(options) {
    for (uint64_t id = 1; id <= count; ++id)
      add_member(id).durable = raft::DurableState::bootstrap(kRaftGroup, NodeId(id), first_voters(count));
    for (uint64_t id = 1; id <= count; ++id) restart(id);
  }

  // Starts a server with an empty disk that is not yet a member.
  void add_empty_server(uint64_t id) {
    add_member(id).durable.group = kRaftGroup;
    restart(id);
  }
  RequestId change_members(uint64_t at, MemberChangeKind kind, uint64_t id, uint64_t replaced = 0) {
    const RequestId request_id = ++last_request_id_;
    replica(at).change_members(now, request_id, {.kind = kind, .id = NodeId(id), .replaced = NodeId(replaced)});
    return request_id;
  }
  std::string membership(uint64_t at) { return replica(at).raft().membership().describe(); }

  Member& member(uint64_t id) { return members_.at(id); }
  Replica& replica(uint64_t id) { return *members_.at(id).replica; }
  bool up(uint64_t id) { return members_.at(id).replica != nullptr; }

  void restart(uint64_t id) {
    Member& member = members_.at(id);
    member.boot = member.boot.next();
    ReplicaOptions options = options_;
    options.feature_level_max = member.feature_level_max;
    member.make_replica(options, id * 100 + member.boot.value(), member.durable.recover());
    member.replica->set_clients(member);
    member.replica->start(now);
    turn(member);
  }
  void crash(uint64_t id) { member(id).crash(); }

  void turn(Member& member) {
    if (member.replica != nullptr) member.turn(now);
  }
  void finish_writes(Member& member) {
    while (member.can_finish_write()) {
      member.finish_write(now);
      member.replica->flush(now);
    }
  }
  // Delivers the message at position `which` in the queue.
  void deliver(size_t which) {
    auto [from, to, frame] = std::move(messages_[which]);
    messages_.erase(messages_.begin() + static_cast<ptrdiff_t>(which));
    const auto found = members_.find(to.value());
    if (found == members_.end() || found->second.replica == nullptr) return;
    Member& member = found->second;
    member.replica->on_frame(now, from, frame);
    member.replica->flush(now);
    finish_writes(member);
  }
  void settle() {
    for (auto& [id, member] : members_) {
      turn(member);
      finish_writes(member);
    }
    while (!messages_.empty()) deliver(0);
  }
  void advance(Duration duration) {
    const auto next_deadline = [this] {
      Instant next = kNever;
      for (auto& [id, member] : members_) {
        if (member.replica == nullptr) continue;
        next = std::min(next, member.replica->has_work() ? now : member.replica->next_deadline());
      }
      return next;
    };
    clock.advance(duration, next_deadline, [this] { settle(); });
  }
  uint64_t leader() {
    for (auto& [id, member] : members_) {
      if (member.is_leader()) return id;
    }
    return 0;
  }
  uint64_t elect() {
    for (int i = 0; i < 200 && leader() == 0; ++i) advance(milliseconds(50));
    EXPECT_NE(leader(), 0U);
    advance(milliseconds(300));
    return leader();
  }

  RequestId put(uint64_t at, const std::string& key, int64_t lease = 0) {
    const RequestId request_id = ++last_request_id_;
    replica(at).write(now, request_id, {.kind = keyspace::CommandKind::kPut}, put_body(key, "v", lease));
    return request_id;
  }
  RequestId write(uint64_t at, const keyspace::CommandHeader& header, const std::string& body) {
    replica(at).write(now, ++last_request_id_, header, body);
    return last_request_id_;
  }
  RequestId grant(uint64_t at, int64_t id, int64_t ttl_ms) {
    const RequestId request_id = ++last_request_id_;
    replica(at).write(now, request_id,
                      {.kind = keyspace::CommandKind::kLeaseGrant, .lease = LeaseId(id), .ttl_ms = ttl_ms},
                      grant_body(ttl_ms / 1000, id));
    return request_id;
  }
  RequestId erase(uint64_t at, const std::string& key) {
    replica(at).write(now, ++last_request_id_, {.kind = keyspace::CommandKind::kDeleteRange}, range_body(key));
    return last_request_id_;
  }
  RequestId put_record(uint64_t at, std::string_view key, std::string_view value) {
    keyspace::InternalCommand command;
    command.operations.push_back({.kind = keyspace::InternalOperation::Kind::kRecordPut, .key = key, .value = value});
    std::string body;
    keyspace::encode(command, body);
    replica(at).write(now, ++last_request_id_, {.kind = keyspace::CommandKind::kInternal}, body);
    return last_request_id_;
  }
  RequestId read(uint64_t at) {
    replica(at).read(now, ++last_request_id_);
    return last_request_id_;
  }
  RequestId read_at_least(uint64_t at, int64_t revision) {
    replica(at).read_at_least(now, ++last_request_id_, Revision(revision));
    return last_request_id_;
  }
  RequestId keep_alive(uint64_t at, int64_t lease) {
    replica(at).keep_alive(now, ++last_request_id_, {LeaseId(lease)});
    return last_request_id_;
  }
  std::string kind(RequestId request_id) { return answers.contains(request_id) ? answers.at(request_id).kind : "none"; }
  // Returns 1 if the key exists on replica `at`, and 0 otherwise.
  int64_t count(uint64_t at, const std::string& key) {
    std::string body;
    keyspace::RangeRequest request;
    const std::string bytes = range_body(key);
    EXPECT_EQ(keyspace::parse(bytes, request), keyspace::ErrorId::kNone);
    EXPECT_EQ(member(at).keyspace().range(request, body), keyspace::ErrorId::kNone);
    return body.empty() ? 0 : 1;
  }

  void answer(RequestId request_id, std::string kind, int64_t number = 0) {
    EXPECT_FALSE(answers.contains(request_id))
        << "answered twice: " << request_id << " " << answers[request_id].kind << ", " << kind;
    answers[request_id] = {std::move(kind), number};
  }
  size_t queued_messages() const { return messages_.size(); }
  void duplicate(size_t which) { messages_.push_back(messages_[which]); }
  void drop(size_t which) { messages_.erase(messages_.begin() + static_cast<ptrdiff_t>(which)); }

  SteppedClock clock;
  Instant& now = clock.instant;
  std::map<RequestId, Answer> answers;
  std::function<bool(uint64_t from, uint64_t to, const std::string& frame)> should_drop;
  RequestId abandoned_request = 0;  // the write whose caller has gone

 private:
  Member& add_member(uint64_t id) {
    Member& member = members_[id];
    member.group = this;
    member.feature_level_max = options_.feature_level_max;
    member.id = NodeId(id);
    member.network = &messages_;
    return member;
  }

  ReplicaOptions options_;
  std::map<uint64_t, Member> members_;
  std::deque<SentFrame> messages_;
  RequestId last_request_id_ = 0;
};

}  // namespace conclave::node::testing
