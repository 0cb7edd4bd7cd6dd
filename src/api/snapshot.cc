#include "api/snapshot.h"

#include <optional>
#include <utility>

#include "api/snapshot_frame.h"
#include "api/stream_call.h"
#include "base/assert.h"
#include "base/mark.h"
#include "etcd/rpc.pb.h"
#include "keyspace/snapshot.h"

namespace conclave::api {
namespace {

using keyspace::ErrorId;
using keyspace::GrpcCode;

constexpr size_t kChunkBytes = size_t{32} << 10;

// Reads the state twice at the same log index: first to compute its size, then to send it. That pins old revisions in
// memory, so downloads are limited and a stalled client is disconnected.
class SnapshotCall final : public StreamCall, public Job, public StateUser {
 public:
  SnapshotCall(Context& context, net::ServerCall& wire)
      : StreamCall(context, wire, Method::kSnapshot), patience_(context, [this] { fail(ErrorId::kTimeout); }) {}

  void on_admitted(ByteView) override {
    if (!is_open() || std::exchange(asked_, true)) return;
    if (context().metrics().snapshots_open >= kSnapshotsMax) {
      REACHED(snapshot_streams_refused);
      fail(ErrorId::kTooManyRequests);
      return;
    }
    ++context().metrics().snapshots_open;
    counted_ = true;
    context().state_users().add(*this);
    context().jobs().start(*this);
    patience_.begin();
  }
  void on_requests_end() override {
    if (is_open() && !asked_) fail(GrpcCode::kUnimplemented, "the call ended without a request");
  }
  void on_refused(node::Ticket, ErrorId) override {}
  void on_drained() override {
    if (is_open()) context().jobs().start(*this);
  }
  void on_state_replaced() override { fail(ErrorId::kLeaderChanged); }

  bool run(uint32_t& units) override {
    if (!sending_ && !read_all_) {
      keyspace::Keyspace& keyspace = context().keyspace();
      if (keyspace.is_busy()) return false;
      counting_.emplace(keyspace);
      sending_.emplace(keyspace);
    }
    const uint32_t share = std::exchange(units, 0);
    if (counting_) {
      std::string content;
      const bool all = counting_->read(content, share);
      remaining_ += content.size();
      if (!all) return false;
      counting_.reset();
      remaining_ += padding(remaining_);
      return false;
    }
    if (wire().queued_bytes() >= kStreamBytesQueuedMax) return true;  // on_drained() resumes sending
    if (sending_->read(buffer_, share)) {
      read_all_ = true;
      sending_.reset();
      buffer_.append(padding(sent_ + buffer_.size()), '\0');
      ASSERT_CMP(buffer_.size(), ==, remaining_);
    }
    while (buffer_.size() >= kChunkBytes || (read_all_ && !buffer_.empty())) {
      const std::string chunk = buffer_.substr(0, kChunkBytes);
      buffer_.erase(0, chunk.size());
      sent_ += chunk.size();
      remaining_ -= chunk.size();
      hash_.add(chunk);
      send_blob(chunk);
    }
    if (!read_all_) return false;
    send_blob(hash_.finish());
    finish({});
    return true;
  }

 protected:
  void on_closed() override {
    context().jobs().stop(*this);
    patience_.stop();
    context().state_users().remove(*this);
    counting_.reset();
    sending_.reset();
    if (std::exchange(counted_, false)) --context().metrics().snapshots_open;
    StreamCall::on_closed();
  }

 private:
  static size_t padding(uint64_t bytes) {
    return (kSnapshotBlockBytes - bytes % kSnapshotBlockBytes) % kSnapshotBlockBytes;
  }

  void send_blob(const std::string& blob) {
    patience_.begin();
    etcdserverpb::SnapshotResponse response;
    response.set_remaining_bytes(remaining_);
    response.set_blob(blob);
    response.set_version(context().options().version);
    wire().send(context().response() + response.SerializeAsString());
  }

  std::optional<keyspace::SnapshotReader> counting_;
  std::optional<keyspace::SnapshotReader> sending_;
  ReaderPatience patience_;
  Sha256 hash_;
  std::string buffer_;
  uint64_t sent_ = 0;
  uint64_t remaining_ = 0;  // the bytes of content and padding still to send
  bool asked_ = false;
  bool counted_ = false;  // this call is included in Metrics::snapshots_open
  bool read_all_ = false;
};

}  // namespace

std::unique_ptr<net::CallHandler> make_snapshot_call(Context& context, net::ServerCall& wire) {
  return std::make_unique<SnapshotCall>(context, wire);
}

}  // namespace conclave::api
