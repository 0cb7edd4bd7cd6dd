#include "api/etcd/kv.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "api/etcd/measured_read.h"
#include "base/mark.h"
#include "conclave/v1/session.pb.h"
#include "coordination/common/refusal.h"
#include "keyspace/commands/validate.h"
#include "keyspace/store/txn_read.h"

namespace conclave::api {
namespace {

using keyspace::CommandKind;
using keyspace::ErrorId;

// The base of Put, DeleteRange and Txn.
template <class Base = UnaryCall>
class WriteCall : public Base {
 public:
  WriteCall(Context& context, net::ServerCall& wire, const Method& method, CommandKind kind)
      : Base(context, wire, method), kind_(kind) {}

 protected:
  using Base::answer, Base::fail, Base::write;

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
    if (reply.error == ErrorId::kNone) return answer(this->context().response(reply.revision, reply.body));
    const std::optional<coordination::DetailedRefusal> conflict = coordination::name_conflict_of(reply);
    if (!conflict) return fail(reply.error);
    // The libraries know etcd's errors by their texts. This text names a key, so they need its reason.
    this->finish(status_of(coordination::native_error(*conflict)));
  }

 private:
  CommandKind kind_;
};

// A transaction that writes in no branch is a read, and stays out of the log.
class TxnCall final : public WriteCall<MeasuredRead> {
 public:
  TxnCall(Context& context, net::ServerCall& wire, const Method& method)
      : WriteCall(context, wire, method, CommandKind::kTxn) {}

 protected:
  bool try_serve_locally(ByteView canonical) override {
    if (!keyspace::TxnRead::only_reads(canonical)) return false;
    if (keyspace::parse(save_request(canonical), program_) != ErrorId::kNone) return false;
    if (!program_.puts.empty() || !program_.deletes.empty()) return false;
    if (!continue_as_read()) return true;
    REACHED(txn_answered_here);
    is_serializable() ? read_serializable() : read();
    return true;
  }
  void on_state_readable() override {
    if (const keyspace::Namespace* const closed = closed_namespace())
      return fail(context().accounts().of(closed->id)->refuse(context().now(), ErrorId::kNamespaceClosed));
    read_ = std::make_unique<keyspace::TxnRead>(context().keyspace().store(), program_);
    start_reading();
  }
  bool measure(uint32_t& units, std::string& out) override {
    const bool done = read_->measure(units, out);
    if (read_->error() != ErrorId::kNone) fail(read_->error());
    return done;
  }
  bool read_again(uint32_t& units, std::string& out) override { return read_->read_again(units, out); }
  [[nodiscard]] size_t body_bytes(size_t /*measured_bytes*/) const override { return read_->response_bytes(); }
  void frame(std::string& response, size_t header_bytes) const override {
    const std::string measured = std::exchange(response, {});
    response.reserve(header_bytes + read_->response_bytes());
    response.append(measured, 0, header_bytes);
    read_->frame(ByteView(measured).substr(header_bytes), response);
  }
  void on_closed() override {
    read_.reset();
    WriteCall::on_closed();
  }

 private:
  // Compares without a range typically check a lock. As in etcd, a nested transaction is never serializable.
  [[nodiscard]] bool is_serializable() const {
    return program_.txns.size() == 1 && !program_.ranges.empty() &&
           std::ranges::all_of(program_.ranges, &keyspace::RangeRequest::serializable);
  }
  [[nodiscard]] const keyspace::Namespace* closed_namespace() {
    const keyspace::Namespaces& namespaces = context().keyspace().namespaces();
    if (!namespaces.has_closed() || check_caller().is_root()) return nullptr;
    for (const keyspace::RangeRequest& range : program_.ranges) {
      if (const keyspace::Namespace* const space = namespaces.of_key(range.key); space != nullptr && space->is_closed)
        return space;
    }
    return nullptr;
  }

  keyspace::ParsedTxn program_;  // refers to the saved request
  std::unique_ptr<keyspace::TxnRead> read_;
};

// If `physical` is set, the call waits until this server has freed the compacted history.
class CompactCall final : public WriteCall<>, public Job {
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

}  // namespace

constinit const Handler kPutHandler = make_call<WriteCall<>, CommandKind::kPut>;
constinit const Handler kDeleteRangeHandler = make_call<WriteCall<>, CommandKind::kDeleteRange>;
constinit const Handler kTxnHandler = make_call<TxnCall>;
constinit const Handler kCompactHandler = make_call<CompactCall>;

}  // namespace conclave::api
