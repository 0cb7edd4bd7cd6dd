// A fake backend for Coordinator. It applies entries only when the test says so, and records all responses.
#pragma once

#include <algorithm>
#include <deque>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/assert.h"
#include "coordination/claims/session_end.h"
#include "coordination/common/command_builder.h"
#include "coordination/coordinator.h"
#include "coordination/pool/pools.h"
#include "coordination/queue/queues.h"
#include "keyspace/common/wire.h"
#include "keyspace/interface.h"
#include "keyspace/keyspace.h"
#include "keyspace/tables/feature_record.h"

namespace conclave::coordination {

// The lease of clients that follow etcd's recipe.
inline constexpr LeaseId kEtcdClientLease{0x7e57};

class FakeBackend : public SessionsBackend {
 public:
  explicit FakeBackend(const CoordinatorOptions& options = {}) : coordinator_(options, *this) {
    coordinator_.work(now);
  }

  // ---- SessionsBackend ----
  const keyspace::View& view() const override { return view_; }
  bool is_readable() const override { return true; }
  void write(BackendRequestId request_id, const keyspace::CommandHeader& header, ByteView body) override {
    if (refuses_writes) {
      refused_writes_.push_back(request_id);
      return;
    }
    writes_.push_back({request_id, header, std::string(body)});
  }
  void read(BackendRequestId request_id) override { reads_.push_back(request_id); }
  void keep_alive(BackendRequestId request_id, std::vector<LeaseId> leases) override {
    keep_alives_.emplace_back(request_id, std::move(leases));
  }
  bool has_backlog() const override { return lags_in_applying; }
  bool is_stopping() const override { return stops; }
  bool is_quota_full(ByteView) const override { return has_full_quota; }
  std::string hash_of(ByteView secret) const override {
    std::string hash(keyspace::kSecretHashBytes, '\0');
    for (size_t i = 0; i < secret.size(); ++i)
      hash[i % hash.size()] = static_cast<char>(hash[i % hash.size()] + secret[i]);
    return hash;
  }
  void send(StreamId stream, v1::SessionResponse&& response) override { sent[stream].push_back(std::move(response)); }

  // ---- The log ----
  // Applies proposals and answers requests until none are pending.
  void settle() {
    while (step()) {
    }
  }
  // Does one thing that is pending. Returns false if nothing was.
  bool step() {
    const bool has_stepped = take_step();
    if (checks_state && ++steps_since_check_ * kKeysCheckedPerStep >= state_size()) {
      steps_since_check_ = 0;
      check_state();
    }
    return has_stepped;
  }
  void check_state() const {
    const std::optional<std::string> disagreement = coordinator_.find_disagreement();
    ASSERT_MSG(!disagreement, "{}", disagreement.value_or(""));
  }
  bool take_step() {
    if (!refused_writes_.empty()) {
      const BackendRequestId request_id = refused_writes_.front();
      refused_writes_.pop_front();
      coordinator_.on_write_refused(now, request_id, keyspace::ErrorId::kNoLeader);
      return true;
    }
    if (!writes_.empty()) {
      const Write write = std::move(writes_.front());
      writes_.pop_front();
      apply(write.header, write.body, write.request_id);
      return true;
    }
    if (!reads_.empty()) {
      answer_read();
      return true;
    }
    if (!keep_alives_.empty()) {
      const auto [request_id, leases] = std::move(keep_alives_.front());
      keep_alives_.pop_front();
      std::vector<int64_t> ttl_ms;
      for (const LeaseId lease : leases) {
        ttl_ms.push_back(keyspace_.lease(lease) ? keyspace_.lease(lease)->ttl_ms : 0);
      }
      coordinator_.on_keep_alive_done(request_id, ttl_ms);
      return true;
    }
    if (coordinator_.has_work()) {
      coordinator_.work(now);
      return true;
    }
    return false;
  }
  // Lets time pass, and runs each timer when it is due.
  void advance(Duration time) {
    const Instant until = now + time;
    for (settle(); coordinator_.next_deadline() <= until; settle()) {
      now = std::max(now, coordinator_.next_deadline());
      coordinator_.tick(now);
    }
    now = until;
  }
  // Makes this server forget all that is not in the state, and lead in a new term.
  void restart() {
    coordinator_.before_state_replaced(now);
    coordinator_.hasten_clock_ticks(now);
    coordinator_.set_leading(Term(++term));
    coordinator_.on_outage(now);
    settle();
  }
  // Returns the keys of all system records, separated by spaces, with "|" for each zero.
  std::string record_keys() const {
    std::string out;
    for (const auto& [key, record] : keyspace_.tables().records()) out += (out.empty() ? "" : " ") + key;
    std::ranges::replace(out, '\0', '|');
    return out;
  }
  // Completes the oldest read round, even if proposals are waiting.
  void answer_read() {
    const BackendRequestId request_id = reads_.front();
    reads_.pop_front();
    coordinator_.on_read(now, request_id);
  }
  // Drops the oldest proposal and reports its outcome as unknown.
  void lose_write() {
    const BackendRequestId request_id = writes_.front().request_id;
    writes_.pop_front();
    coordinator_.on_write_unknown(now, request_id);
  }
  // Reports the oldest proposal's outcome as unknown, and keeps the proposal for apply_delayed_writes().
  void delay_write() {
    delayed_writes_.push_back(std::move(writes_.front()));
    writes_.pop_front();
    coordinator_.on_write_unknown(now, delayed_writes_.back().request_id);
  }
  void refuse_write(keyspace::ErrorId reason) {
    const BackendRequestId request_id = writes_.front().request_id;
    writes_.pop_front();
    coordinator_.on_write_refused(now, request_id, reason);
  }
  void apply_delayed_writes() {
    for (Write& write : std::exchange(delayed_writes_, {})) apply(write.header, write.body, 0);
  }
  void apply(const keyspace::CommandHeader& header, const std::string& body, BackendRequestId request_id = 0) {
    bool done = keyspace_.apply(LogIndex(++index_), Term(term), encode_command(header, body));
    while (!done) done = keyspace_.run_slice();
    if (on_applied) on_applied(body, keyspace::last_applied_changes(keyspace_));
    coordinator_.on_applied(now, keyspace::last_applied_changes(keyspace_), request_id);
  }
  // Writes a key as an etcd client would. The default lease never expires.
  void put(const std::string& key, LeaseId lease = {}, const std::string& value = {}) {
    if (!lease.is_set()) {
      lease = kEtcdClientLease;
      if (!view().lease(lease))
        apply({.kind = keyspace::CommandKind::kLeaseGrant, .lease = lease, .ttl_ms = 1 << 30}, "");
    }
    std::string body;
    keyspace::append_bytes_field(body, 1, key);
    keyspace::append_bytes_field(body, 2, value);
    keyspace::append_int64_field(body, 3, lease.value());
    apply({.kind = keyspace::CommandKind::kPut}, body);
  }
  void erase(const std::string& key) {
    std::string body;
    keyspace::append_bytes_field(body, 1, key);
    apply({.kind = keyspace::CommandKind::kDeleteRange}, body);
  }
  void expire(int64_t lease) {
    std::string body;
    keyspace::encode_expire({LeaseId(lease)}, body);
    apply({.kind = keyspace::CommandKind::kLeaseExpire, .term = Term(term)}, body);
  }
  // Like expire(), but held locks stay taken for their lock delays, as in node/leases/lease_manager.cc.
  void expire_with_lock_delay(int64_t lease) {
    const std::optional<std::string> body = encode_expiry_with_lock_delay(view_, LeaseId(lease));
    if (!body) return expire(lease);
    apply({.kind = keyspace::CommandKind::kInternal, .term = Term(term), .lease = LeaseId(lease)}, *body);
  }
  // Writes the record of the highest feature level, as the first leader of a cluster does.
  void enable_all_features() {
    const std::string value(1, static_cast<char>(kFeatureLevelMax));
    apply({.kind = keyspace::CommandKind::kInternal},
          CommandBuilder().put_record(keyspace::kFeatureLevelRecordKey, value, {}).build());
  }

  Coordinator& coordinator() { return coordinator_; }
  StreamId new_stream_id() { return ++last_stream_id_; }
  StreamId open_stream() {
    coordinator_.open_stream(new_stream_id());
    return last_stream_id_;
  }
  keyspace::Keyspace& keyspace() { return keyspace_; }
  size_t writes_waiting() const { return writes_.size(); }
  size_t reads_waiting() const { return reads_.size(); }
  // Counts the sessions in all pending renewal batches.
  size_t keep_alives_waiting() const {
    size_t count = 0;
    for (const auto& [request_id, leases] : keep_alives_) count += leases.size();
    return count;
  }
  uint64_t index() const { return index_; }

  Instant now{std::chrono::hours(1)};
  uint64_t term = 1;
  bool checks_state = false;  // step() calls check_state(), which a benchmark must not pay for
  bool refuses_writes = false;
  bool stops = false;
  bool lags_in_applying = false;
  bool has_full_quota = false;
  std::map<StreamId, std::deque<v1::SessionResponse>> sent;
  // Sees each entry before the coordinator does.
  std::function<void(const std::string& body, const keyspace::Applied& applied)> on_applied;

 private:
  // A large state is checked less often than after each step.
  static constexpr size_t kKeysCheckedPerStep = 64;
  size_t state_size() const {
    const std::string everything(1, '\0');
    return static_cast<size_t>(view_.count(keyspace::KeyRange::of(everything, everything))) +
           keyspace_.tables().records().size();
  }

  struct Write {
    BackendRequestId request_id = 0;
    keyspace::CommandHeader header;
    std::string body;
  };
  keyspace::Keyspace keyspace_;
  keyspace::KeyspaceView view_{keyspace_};
  uint64_t index_ = 0;
  size_t steps_since_check_ = 0;
  std::deque<Write> writes_;
  std::vector<Write> delayed_writes_;
  std::deque<BackendRequestId> refused_writes_;
  std::deque<BackendRequestId> reads_;
  std::deque<std::pair<BackendRequestId, std::vector<LeaseId>>> keep_alives_;
  Coordinator coordinator_;
  StreamId last_stream_id_ = 0;
};

// The backend of unit tests and fuzzers. It aborts if a primitive's state disagrees with the keyspace (state_check.h).
class CheckedBackend final : public FakeBackend {
 public:
  explicit CheckedBackend(const CoordinatorOptions& options = {}) : FakeBackend(options) { checks_state = true; }
};

// Formats a response on one line, such as "7 granted orders@12" or "7#3 error WOULD_BLOCK".
inline std::string describe(const v1::SessionResponse& response) {
  std::string out = fmt::format("{}", response.session());
  if (response.sequence() != 0) out += fmt::format("#{}", response.sequence());
  if (response.has_error()) return out + " error " + response.error().reason();
  using ResponseKind = v1::SessionResponse::WhatCase;
  switch (response.what_case()) {
    case ResponseKind::kOpened:
      return out + fmt::format(" opened {}", response.opened().ttl_ms());
    case ResponseKind::kAttached:
      out += " attached";
      for (const v1::Claim& claim : response.attached().claims()) {
        out += fmt::format(" {}@{}{}", claim.name(), claim.token(), claim.granted() ? "+" : "");
      }
      return out;
    case ResponseKind::kKept:
      return out + fmt::format(" kept {} gone {} failed {}", response.kept().id(), response.kept().gone_size(),
                               response.kept().failed_size());
    case ResponseKind::kHeartbeat:
      return out + " heartbeat";
    case ResponseKind::kClosed:
      return out + " closed";
    case ResponseKind::kEnded:
      return out + " ended " + v1::SessionEnded::Reason_Name(response.ended().reason());
    case ResponseKind::kClaimed:
      out += " claimed";
      for (const v1::ClaimState& claim : response.claimed().claims()) {
        out += fmt::format(" {}@{}{}", claim.name(), claim.token(), claim.granted() ? "+" : "");
      }
      return out;
    case ResponseKind::kCancelled:
      return out + " cancelled";
    case ResponseKind::kReleased:
      return out + (response.released().held() ? " released" : " was lost");
    case ResponseKind::kGranted:
      return out + fmt::format(" granted {}@{}", response.granted().name(), response.granted().token());
    case ResponseKind::kLost:
      return out + fmt::format(" lost {}@{} {}{}", response.lost().name(), response.lost().token(),
                               v1::Lost::Reason_Name(response.lost().reason()),
                               response.lost().note().empty() ? "" : " " + response.lost().note());
    case ResponseKind::kReleaseRequested:
      return out + fmt::format(" asked for {}@{} {}", response.release_requested().name(),
                               response.release_requested().token(), response.release_requested().note());
    case ResponseKind::kProclaimed:
      return out + fmt::format(" proclaimed {}", response.proclaimed().revision());
    case ResponseKind::kLeadership:
      out += fmt::format(" leads {}@{} {}{}", response.leadership().name(), response.leadership().token(),
                         response.leadership().value(), response.leadership().skipped() ? " skipped" : "");
      if (!response.leadership().has_candidates()) return out;
      out += fmt::format(", {} wait:", response.leadership().candidates().waiting());
      for (const v1::Candidate& candidate : response.leadership().candidates().best()) {
        out += fmt::format(" {}({})", candidate.session(), candidate.priority());
      }
      return out;
    case ResponseKind::kJoined:
      return out + (response.joined().waits() ? " waits" : fmt::format(" joined {}", response.joined().revision()));
    case ResponseKind::kUpdated:
      return out + fmt::format(" updated {}", response.updated().revision());
    case ResponseKind::kLeft:
      return out + fmt::format(" left {}", response.left().revision());
    case ResponseKind::kReplaced:
      return out + fmt::format(" replaced in {}/{} by {}", response.replaced().group(), response.replaced().member(),
                               response.replaced().by());
    case ResponseKind::kItems: {
      const v1::Items& items = response.items();
      out += fmt::format(" items of {}{}{}", items.pool(), items.whole() ? " whole" : "", items.more() ? " more" : "");
      for (const v1::OwnedItem& item : items.yours()) {
        out += fmt::format(" +{}@{}={}", item.item(), item.token(), item.large() ? "(large)" : item.value());
        if (item.attempts() > 0) out += fmt::format(" after {}", item.attempts());
      }
      for (const v1::OwnedItem& item : items.changed()) out += fmt::format(" ~{}={}", item.item(), item.value());
      for (const v1::OwnedItem& item : items.wanted()) out += fmt::format(" ?{}@{}", item.item(), item.token());
      for (const v1::OwnedItem& item : items.lost()) out += fmt::format(" !{}@{}", item.item(), item.token());
      return out;
    }
    case ResponseKind::kGivenBack:
      return out + fmt::format(" given back {}", response.given_back().revision());
    case ResponseKind::kConsuming:
      return out + " consuming";
    case ResponseKind::kTaskEnded:
      out += response.task_ended().again() ? " ended, again" : " ended";
      for (const int result : response.task_ended().results()) out += " " + v1::DoneResult_Name(result);
      return out;
    case ResponseKind::kBusy:
      return out + " busy";
    case ResponseKind::kEnqueued:
      out += " enqueued";
      for (const int result : response.enqueued().results()) out += " " + v1::EnqueueResult_Name(result);
      return out;
    case ResponseKind::kTasksTaken:
      return out + fmt::format(" taken {}", response.tasks_taken().tasks_size());
    case ResponseKind::WHAT_NOT_SET:
      return out + " nothing";
  }
  return out;
}

// A client stream that a test controls.
class TestStream {
 public:
  explicit TestStream(FakeBackend& backend) : backend_(backend), id_(backend.open_stream()) {}

  void send_request(const v1::SessionRequest& request) { backend_.coordinator().request(backend_.now, id_, request); }
  void open(int64_t session) {
    v1::SessionRequest request;
    request.set_session(session);
    request.mutable_open()->set_secret("0123456789abcdef");
    request.mutable_open()->set_ttl_ms(10'000);
    send_request(request);
    (void)responses();
  }
  [[nodiscard]] static v1::SessionRequest attach_of(int64_t session, uint64_t incarnation) {
    v1::SessionRequest request;
    request.set_session(session);
    request.mutable_attach()->set_secret("0123456789abcdef");
    request.mutable_attach()->set_incarnation(incarnation);
    return request;
  }
  [[nodiscard]] static v1::SessionRequest operation_of(int64_t session, uint64_t sequence) {
    v1::SessionRequest request;
    request.set_session(session);
    request.set_sequence(sequence);
    return request;
  }
  // Runs the backend until it is idle, and returns the stream's responses since the last call.
  [[nodiscard]] std::string responses() {
    backend_.settle();
    std::string out;
    for (const v1::SessionResponse& response : std::exchange(backend_.sent[id_], {})) {
      if (!out.empty()) out += "; ";
      out += describe(response);
    }
    return out;
  }
  void close() { backend_.coordinator().close_stream(id_); }

 private:
  FakeBackend& backend_;
  const StreamId id_;
};

}  // namespace conclave::coordination
