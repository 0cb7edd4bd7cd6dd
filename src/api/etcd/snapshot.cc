#include "api/etcd/snapshot.h"

#include <optional>
#include <utility>

#include "api/call/call.h"
#include "api/call/stream_call.h"
#include "api/etcd/snapshot_frame.h"
#include "base/assert.h"
#include "base/mark.h"
#include "etcd/rpc.pb.h"
#include "keyspace/snapshot.h"
#include "node/replica.h"

namespace conclave::api {
namespace {

using keyspace::ErrorId;
using keyspace::GrpcCode;

constexpr size_t kChunkBytes = size_t{32} << 10;
constexpr std::string_view kNeverCaughtUpMessage =
    "this server has never caught up with its cluster, so its snapshot would lack data: ask another server, or wait";

// Reads the state twice at the same log index: first to compute its size, then to send it. That pins old revisions in
// memory, so downloads are limited and a stalled client is disconnected.
class SnapshotCall final : public StreamCall, public Job, public KeyspaceListener {
 public:
  SnapshotCall(Context& context, net::ServerCall& wire, const Method& method)
      : StreamCall(context, wire, method), slow_reader_timeout_(context, [this] { fail(ErrorId::kTimeout); }) {}

  void on_admitted(ByteView) override {
    if (!is_open() || std::exchange(has_request_, true)) return;
    if (context().metrics().snapshots_open >= kSnapshotDownloadsMax) {
      REACHED(snapshot_streams_refused);
      fail(ErrorId::kTooManyRequests);
      return;
    }
    ++context().metrics().snapshots_open;
    counted_as_open_ = true;
    wait_for_state();
  }
  void on_ready(node::RequestId) override {
    read_request_id_ = 0;
    // The permission may have been revoked in the state that has arrived meanwhile.
    if (const access::Check check = recheck_access(); !check.allows()) return deny(check);
    start_sending();
  }
  void on_client_half_closed() override {
    if (is_open() && !has_request_) fail(GrpcCode::kUnimplemented, "the call ended without a request");
  }
  void on_refused(node::RequestId, ErrorId error) override {
    read_request_id_ = 0;
    has_ever_caught_up() ? fail(error) : refuse_as_incomplete();
  }
  void on_drained() override {
    if (is_open() && is_sending_) context().jobs().start(*this);
  }
  void before_state_replaced() override { fail(ErrorId::kLeaderChanged); }

  bool run(uint32_t& units) override {
    if (!content_reader_ && !has_read_all_content_) {
      keyspace::Keyspace& keyspace = context().keyspace();
      if (keyspace.is_busy()) return false;
      size_reader_.emplace(keyspace);
      content_reader_.emplace(keyspace);
    }
    const uint32_t share = std::exchange(units, 0);
    if (size_reader_) {
      std::string content;
      const bool all = size_reader_->read(content, share);
      remaining_bytes_ += content.size();
      if (!all) return false;
      size_reader_.reset();
      remaining_bytes_ += snapshot_padding_bytes(remaining_bytes_);
      return false;
    }
    if (!has_room()) return true;  // on_drained() resumes sending
    if (content_reader_->read(buffer_, share)) {
      has_read_all_content_ = true;
      content_reader_.reset();
      buffer_.append(snapshot_padding_bytes(sent_bytes_ + buffer_.size()), '\0');
      ASSERT_CMP(buffer_.size(), ==, remaining_bytes_);
    }
    while (buffer_.size() >= kChunkBytes || (has_read_all_content_ && !buffer_.empty())) {
      const std::string chunk = buffer_.substr(0, kChunkBytes);
      buffer_.erase(0, chunk.size());
      sent_bytes_ += chunk.size();
      remaining_bytes_ -= chunk.size();
      hash_.add(chunk);
      send_blob(chunk);
    }
    if (!has_read_all_content_) return false;
    send_blob(hash_.finish());
    finish({});
    return true;
  }

 protected:
  void on_closed() override {
    context().requests().forget(std::exchange(read_request_id_, 0));
    context().jobs().stop(*this);
    slow_reader_timeout_.stop();
    context().keyspace_listeners().remove(*this);
    size_reader_.reset();
    content_reader_.reset();
    if (std::exchange(counted_as_open_, false)) --context().metrics().snapshots_open;
    StreamCall::on_closed();
  }

 private:
  [[nodiscard]] bool has_ever_caught_up() {
    return context().options().had_caught_up || context().replica().lag(context().now()) != Duration::max();
  }

  // The code is not UNAVAILABLE, which etcd's clients would retry on the same server for minutes.
  void refuse_as_incomplete() { fail(GrpcCode::kFailedPrecondition, kNeverCaughtUpMessage); }

  // A server that has just restarted must first apply its log again. One that has never caught up may hold any part of
  // the data, so it sends nothing unless a quorum confirms its state.
  void wait_for_state() {
    const bool is_whole = has_ever_caught_up();
    if (is_whole && context().replica().has_caught_up()) return start_sending();
    if (!is_whole && context().is_cut_off()) return refuse_as_incomplete();
    read_request_id_ = context().requests().register_waiter(*this);
    is_whole ? context().requests().read_local(read_request_id_) : context().requests().read(read_request_id_);
  }

  void start_sending() {
    is_sending_ = true;
    context().keyspace_listeners().add(*this);
    context().jobs().start(*this);
    slow_reader_timeout_.begin();
  }

  void send_blob(const std::string& blob) {
    slow_reader_timeout_.begin();
    etcdserverpb::SnapshotResponse response;
    response.set_remaining_bytes(remaining_bytes_);
    response.set_blob(blob);
    response.set_version(context().options().version);
    send_message(context().response() + response.SerializeAsString());
  }

  std::optional<keyspace::SnapshotReader> size_reader_;
  std::optional<keyspace::SnapshotReader> content_reader_;
  SlowReaderTimeout slow_reader_timeout_;
  Sha256 hash_;
  std::string buffer_;
  uint64_t sent_bytes_ = 0;
  uint64_t remaining_bytes_ = 0;  // the bytes of content and padding still to send
  node::RequestId read_request_id_ = 0;
  bool has_request_ = false;
  bool is_sending_ = false;
  bool counted_as_open_ = false;  // this call is included in Metrics::snapshots_open
  bool has_read_all_content_ = false;
};

}  // namespace

constinit const Handler kSnapshotHandler = make_call<SnapshotCall>;

}  // namespace conclave::api
