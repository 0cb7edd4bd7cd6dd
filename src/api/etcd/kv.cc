#include "api/etcd/kv.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "api/call/stream_call.h"
#include "base/assert.h"
#include "base/mark.h"
#include "keyspace/txn_read.h"
#include "keyspace/validate.h"
#include "keyspace/wire.h"

namespace conclave::api {
namespace {

using keyspace::CommandKind;
using keyspace::ErrorId;
using keyspace::GrpcCode;

// The base of Put, DeleteRange and Txn.
class WriteCall : public UnaryCall {
 public:
  WriteCall(Context& context, net::ServerCall& wire, const Method& method, CommandKind kind)
      : UnaryCall(context, wire, method), kind_(kind) {}

 protected:
  void on_request(ByteView message) override {
    std::string storage;
    ByteView canonical;
    const ErrorId error = keyspace::normalise(kind_, message, storage, canonical);
    if (error != ErrorId::kNone) {
      fail(error);
    } else if (canonical.size() > kRequestBytesMax) {
      fail(ErrorId::kRequestTooLarge);
    } else if (try_serve_locally(canonical)) {
      return;
    } else {
      on_write_validated(canonical);
      write({.kind = kind_}, canonical);
    }
  }
  // Lets a subclass serve a read-only request without the log. Returns true if it has taken over the request.
  [[nodiscard]] virtual bool try_serve_locally(ByteView) { return false; }
  virtual void on_write_validated(ByteView) {}
  void applied(const keyspace::Reply& reply) override {
    if (reply.error != ErrorId::kNone) {
      fail(reply.error);
    } else {
      answer(context().response(reply.revision, reply.body));
    }
  }

 private:
  CommandKind kind_;
};

// A transaction with only serializable ranges is served from the local state and needs no leader.
class TxnCall final : public WriteCall, public Job, public KeyspaceListener {
 public:
  TxnCall(Context& context, net::ServerCall& wire, const Method& method)
      : WriteCall(context, wire, method, CommandKind::kTxn) {}

  bool run(uint32_t& units) override {
    const bool done = read_->step(units, body_);
    context().range_response_bytes() += body_.capacity() - accounted_bytes_;
    accounted_bytes_ = body_.capacity();
    if (done && read_->error() != ErrorId::kNone) {
      fail(read_->error());
    } else if (body_.size() > kRangeResponseBytesMax) {
      fail(ErrorId::kRequestTooLarge);
    } else if (done) {
      answer(context().response(Revision(read_->revision()), body_));
    } else if (context().range_response_bytes() > kTotalRangeResponseBytesMax) {
      fail(ErrorId::kTooManyRequests);
    }
    return !is_open();
  }
  // The transaction only reads, so the client can safely retry it.
  void before_state_replaced() override { fail(ErrorId::kLeaderChanged); }

 protected:
  bool try_serve_locally(ByteView canonical) override {
    if (!keyspace::TxnRead::has_only_ranges(canonical)) return false;
    if (keyspace::parse(save_request(canonical), program_) != ErrorId::kNone) return false;
    if (!std::ranges::all_of(program_.ranges, &keyspace::RangeRequest::serializable)) return false;
    REACHED(txn_answered_here);
    read_serializable();
    return true;
  }
  void on_state_readable() override {
    read_.emplace(context().keyspace().store(), program_);
    context().keyspace_listeners().add(*this);
    if (!run(context().jobs().read_units_left())) context().jobs().start(*this);
  }
  void on_closed() override {
    context().jobs().stop(*this);
    context().keyspace_listeners().remove(*this);
    context().range_response_bytes() -= std::exchange(accounted_bytes_, 0);
    read_.reset();
    WriteCall::on_closed();
  }

 private:
  keyspace::ParsedTxn program_;  // refers to the saved request
  std::optional<keyspace::TxnRead> read_;
  std::string body_;
  size_t accounted_bytes_ = 0;  // this call's share of Context::range_response_bytes()
};

// If `physical` is set, the call waits until this server has freed the compacted history.
class CompactCall final : public WriteCall, public Job {
 public:
  CompactCall(Context& context, net::ServerCall& wire, const Method& method)
      : WriteCall(context, wire, method, CommandKind::kCompact) {}
  bool run(uint32_t&) override {
    if (context().keyspace().store().has_garbage()) return false;
    answer(context().response());
    return true;
  }
  [[nodiscard]] bool allows_low_priority() const override { return false; }

 protected:
  void on_write_validated(ByteView canonical) override {
    keyspace::CompactionRequest request;
    waits_for_physical_compaction_ = keyspace::parse(canonical, request) == ErrorId::kNone && request.physical;
  }
  void applied(const keyspace::Reply& reply) override {
    if (reply.error == ErrorId::kNone && waits_for_physical_compaction_ && context().keyspace().store().has_garbage()) {
      REACHED(compaction_waited_for);
      context().jobs().start(*this);
    } else {
      WriteCall::applied(reply);
    }
  }
  void on_closed() override {
    context().jobs().stop(*this);
    WriteCall::on_closed();
  }

 private:
  bool waits_for_physical_compaction_ = false;
};

// The base of Range and RangeStream. It parses the request and waits until the state is recent enough.
class RangeRequestCall : public UnaryCall {
 public:
  using UnaryCall::UnaryCall;

 protected:
  // Starts reading the current state. The request's bytes stay valid as long as the call.
  virtual void begin(const keyspace::RangeRequest& request) = 0;
  // Lets a subclass adjust or reject a valid request. If it returns false, it must have ended the call.
  virtual bool prepare_request(keyspace::RangeRequest&) { return true; }

  void on_request(ByteView message) final {
    // The parsed request points into these bytes, so they are copied for the duration of the read.
    ErrorId error = keyspace::parse_and_validate(save_request(message), request_);
    if (error == ErrorId::kMalformed) {
      std::string storage;
      ByteView canonical;
      error = keyspace::normalise_range(message, storage, canonical);
      if (error == ErrorId::kNone) error = keyspace::parse_and_validate(save_request(canonical), request_);
    }
    if (error != ErrorId::kNone) {
      fail(error);
    } else if (!prepare_request(request_)) {
      return;
    } else if (request_.serializable) {
      read_serializable();
    } else if (context().is_learner()) {
      fail(ErrorId::kLearnerUnsupported);
    } else {
      read();
    }
  }
  void on_state_readable() final { begin(request_); }

 private:
  keyspace::RangeRequest request_;
};

class RangeCall final : public RangeRequestCall, public RangeReadJob::Owner {
 public:
  RangeCall(Context& context, net::ServerCall& wire, const Method& method)
      : RangeRequestCall(context, wire, method), range_job_(context, *this) {}
  void on_range(std::vector<std::string> pieces, Revision) override { answer(std::move(pieces)); }
  void on_range_refused(ErrorId error) override { fail(error); }

 protected:
  void begin(const keyspace::RangeRequest& request) override { range_job_.start(request); }
  void on_closed() override {
    range_job_.stop();
    RangeRequestCall::on_closed();
  }

 private:
  RangeReadJob range_job_;
};

// Streams a range of any size in key order. The header, `more` and `count` are in the last message. The read pins its
// revision, so a client that stops reading is disconnected.
class RangeStreamCall final : public RangeRequestCall, public Job, public KeyspaceListener {
 public:
  RangeStreamCall(Context& context, net::ServerCall& wire, const Method& method)
      : RangeRequestCall(context, wire, method), slow_reader_timeout_(context, [this] { fail(ErrorId::kTimeout); }) {}

  void on_drained() override {
    if (is_open() && read_) context().jobs().start(*this);
  }
  void before_state_replaced() override { fail(ErrorId::kLeaderChanged); }
  bool run(uint32_t& units) override {
    while (units > 0) {
      if (wire().queued_bytes() >= kStreamBytesQueuedMax) return true;  // on_drained() resumes sending
      const uint32_t share = std::min(units, kRangePartUnits);
      uint32_t left = share;
      const bool done = read_->step(left, part_);
      units -= share - left;
      if (done) {
        send_part(context().response(revision_, part_));
        finish({});
        return true;
      }
      if (part_.size() >= kRangePartBytes) send_part(part_);
    }
    return false;
  }

 protected:
  bool prepare_request(keyspace::RangeRequest& request) override {
    // Like etcd, ignore the sort target if no sort order is given.
    if (request.sort_order == keyspace::SortOrder::kNone) request.sort_target = keyspace::SortTarget::kKey;
    const bool filters = request.min_mod_revision != 0 || request.max_mod_revision != 0 ||
                         request.min_create_revision != 0 || request.max_create_revision != 0;
    const bool in_order =
        request.sort_target == keyspace::SortTarget::kKey && request.sort_order != keyspace::SortOrder::kDescend;
    if (in_order && !filters) return true;
    fail(GrpcCode::kUnimplemented, in_order ? "RangeStream does not support revision filters"
                                            : "RangeStream does not support custom sort orders");
    return false;
  }
  void begin(const keyspace::RangeRequest& request) override {
    keyspace::Keyspace& keyspace = context().keyspace();
    read_.emplace();
    const ErrorId error = read_->begin(keyspace.store(), request);
    if (error != ErrorId::kNone) {
      fail(error);
      return;
    }
    revision_ = keyspace.revision();
    context().keyspace_listeners().add(*this);
    context().jobs().start(*this);
    slow_reader_timeout_.begin();
  }
  void on_closed() override {
    context().jobs().stop(*this);
    slow_reader_timeout_.stop();
    context().keyspace_listeners().remove(*this);
    read_.reset();
    RangeRequestCall::on_closed();
  }

 private:
  void send_part(ByteView range_response) {
    std::string message;
    keyspace::append_message_field(message, 1, range_response);
    part_.clear();
    wire().send(std::move(message));
    slow_reader_timeout_.begin();
  }

  SlowReaderTimeout slow_reader_timeout_;
  std::optional<keyspace::RangeRead> read_;
  std::string part_;  // the encoded keys that have not been sent yet
  Revision revision_;
};

}  // namespace

void RangeReadJob::start(const keyspace::RangeRequest& request) {
  keyspace::Keyspace& keyspace = context_.keyspace();
  read_.emplace();
  const ErrorId error = read_->begin(keyspace.store(), request);
  if (error != ErrorId::kNone) {
    owner_.on_range_refused(error);
    return;
  }
  // As in etcd, the header has the current revision even for a historical read. It is captured at the start, because
  // clients begin their watch at the next revision.
  revision_ = keyspace.revision();
  term_ = context_.role().status().term;
  pieces_.clear();
  piece_ = context_.response(revision_);
  header_bytes_ = piece_.size();
  bytes_ = 0;
  uint32_t& left = context_.jobs().read_units_left();
  const uint32_t share = std::min(left, kFairShareUnits);
  uint32_t units = share;
  const bool done = run(units);
  left -= share - units;
  if (done) return;
  REACHED(range_in_slices);
  context_.jobs().start(*this);
  context_.keyspace_listeners().add(*this);
}

void RangeReadJob::stop() {
  context_.jobs().stop(*this);
  context_.keyspace_listeners().remove(*this);
  context_.range_response_bytes() -= std::exchange(accounted_bytes_, 0);
  read_.reset();
}

bool RangeReadJob::run(uint32_t& units) {
  // The response is built in pieces, which avoids copying it and allocating one huge buffer.
  while (units > 0) {
    const uint32_t share = std::min(units, kRangePartUnits);
    uint32_t left = share;
    const bool done = read_->step(left, piece_);
    units -= share - left;
    if (done) {
      stop();
      flush_piece();
      if (term_ != context_.role().status().term)
        pieces_.front().replace(0, header_bytes_, context_.response(revision_));
      owner_.on_range(std::exchange(pieces_, {}), revision_);
      return true;
    }
    if (piece_.size() >= kRangePartBytes) flush_piece();
  }
  context_.range_response_bytes() += bytes_ + piece_.capacity() - accounted_bytes_;
  accounted_bytes_ = bytes_ + piece_.capacity();
  const bool too_large = bytes_ > kRangeResponseBytesMax;
  if (!too_large && context_.range_response_bytes() <= kTotalRangeResponseBytesMax) return false;
  stop();
  pieces_ = {};
  piece_ = {};
  owner_.on_range_refused(too_large ? ErrorId::kRequestTooLarge : ErrorId::kTooManyRequests);
  return true;
}

void RangeReadJob::flush_piece() {
  bytes_ += piece_.capacity();
  pieces_.push_back(std::exchange(piece_, {}));
}

void RangeReadJob::before_state_replaced() {
  stop();
  // A read has no effect, so the client can safely retry it.
  owner_.on_range_refused(ErrorId::kLeaderChanged);
}

constinit const Handler kRangeHandler = make_call<RangeCall>;
constinit const Handler kRangeStreamHandler = make_call<RangeStreamCall>;
constinit const Handler kPutHandler = make_call<WriteCall, CommandKind::kPut>;
constinit const Handler kDeleteRangeHandler = make_call<WriteCall, CommandKind::kDeleteRange>;
constinit const Handler kTxnHandler = make_call<TxnCall>;
constinit const Handler kCompactHandler = make_call<CompactCall>;

}  // namespace conclave::api
