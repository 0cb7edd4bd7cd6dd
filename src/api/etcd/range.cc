// Range and RangeStream, which kv.h declares with the rest of their service.
#include <algorithm>
#include <optional>
#include <utility>

#include "api/call/stream_call.h"
#include "api/etcd/kv.h"
#include "api/etcd/measured_read.h"
#include "keyspace/commands/validate.h"
#include "keyspace/common/wire.h"
#include "keyspace/store/txn_read.h"

namespace conclave::api {
namespace {

using keyspace::ErrorId;
using keyspace::GrpcCode;

// The base of Range and RangeStream. It parses the request and waits until the state is recent enough.
template <class Base>
class RangeRequestCall : public Base {
 public:
  using Base::Base;

 protected:
  using Base::context, Base::fail, Base::read, Base::read_serializable, Base::save_request;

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

class RangeCall final : public RangeRequestCall<MeasuredRead> {
 public:
  using RangeRequestCall::RangeRequestCall;

 protected:
  void begin(const keyspace::RangeRequest& request) override {
    keyspace::Store& store = context().keyspace().store();
    if (const ErrorId error = read_.emplace().begin(store, request); error != ErrorId::kNone) return fail(error);
    start_reading();
    if (!is_open()) return;
    pinned_request_ = std::make_unique<keyspace::RangeRequest>(request);
    if (request.revision <= 0) pinned_request_->revision = store.visible_revision();
    store.pin(pinned_request_->revision);
  }
  bool measure(uint32_t& units, std::string& out) override {
    if (!read_->step(units, out)) return false;
    read_.reset();
    return true;
  }
  bool read_again(uint32_t& units, std::string& out) override {
    if (!read_) keyspace::begin_pinned_read(read_.emplace(), context().keyspace().store(), *pinned_request_);
    return read_->step(units, out);
  }
  void on_closed() override {
    if (pinned_request_) context().keyspace().store().unpin(pinned_request_->revision);
    read_.reset();
    RangeRequestCall::on_closed();
  }

 private:
  std::optional<keyspace::RangeRead> read_;
  std::unique_ptr<keyspace::RangeRequest> pinned_request_;  // set if the read takes more than one slice
};

// Streams a range of any size in key order. The header, `more` and `count` are in the last message. The read pins its
// revision, so a client that stops reading is disconnected.
class RangeStreamCall final : public RangeRequestCall<SlicedCall>, public KeyspaceListener {
 public:
  RangeStreamCall(Context& context, net::ServerCall& wire, const Method& method)
      : RangeRequestCall(context, wire, method), slow_reader_timeout_(context, [this] { fail(ErrorId::kTimeout); }) {}

  void before_state_replaced() override { fail(ErrorId::kLeaderChanged); }

 protected:
  [[nodiscard]] net::AnswerHold::Need need() const override { return {.is_large = true}; }
  bool build(uint32_t& units) override {
    const uint32_t share = std::min(units, kRangePartUnits);
    uint32_t left = share;
    const bool done = read_->step(left, part_);
    units -= share - left;
    if (done) {
      send_keys(context().response(revision_, part_));
      finish({});
    } else if (part_.size() >= kRangePartBytes || (!part_.empty() && !try_reserve({.bytes = kRangePartBytes}))) {
      send_keys(part_);
    }
    return done;
  }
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
    slow_reader_timeout_.begin();
    start_slices(0);
  }
  void on_closed() override {
    slow_reader_timeout_.stop();
    context().keyspace_listeners().remove(*this);
    read_.reset();
    RangeRequestCall::on_closed();
  }

 private:
  void send_keys(ByteView range_response) {
    std::string message;
    keyspace::append_message_field(message, 1, range_response);
    std::string().swap(part_);
    release_room();
    send_message(std::move(message));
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
  revision_ = keyspace.revision();
  response_.clear();
  const keyspace::NamespaceId payer = id_of(keyspace.namespaces().of_key(request.key));
  const uint32_t share = std::min(context_.jobs().units_left_for(payer), kFairShareUnits);
  uint32_t units = share;
  const bool done = run(units);
  context_.jobs().spend(payer, share - units);
  if (done) return;
  context_.jobs().start(*this, payer);
  context_.keyspace_listeners().add(*this);
}

void RangeReadJob::stop() {
  context_.jobs().stop(*this);
  context_.keyspace_listeners().remove(*this);
  read_.reset();
}

bool RangeReadJob::run(uint32_t& units) {
  if (!read_->step(units, response_)) return false;
  stop();
  owner_.on_range(std::exchange(response_, {}), revision_);
  return true;
}

void RangeReadJob::before_state_replaced() {
  stop();
  // A read has no effect, so the client can safely retry it.
  owner_.on_range_refused(ErrorId::kLeaderChanged);
}

constinit const Handler kRangeHandler = make_call<RangeCall>;
constinit const Handler kRangeStreamHandler = make_call<RangeStreamCall>;

}  // namespace conclave::api
