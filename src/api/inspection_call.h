// What people ask of the state (inspection.h, pools.h, queues.h): one question, looked into in slices, and perhaps a
// command that follows from the look.
#pragma once

#include <algorithm>
#include <string>

#include "api/call.h"
#include "keyspace/interface.h"
#include "layers/claim_record.h"

namespace conclave::api {

// Looks once a round has proven that the state here is of now or later.
class InspectionCall : public UnaryCall, public Job {
 public:
  using UnaryCall::UnaryCall;

  // Keys are not looked at in the middle of a large entry.
  bool run(uint32_t& units) final { return !context().keyspace().is_busy() && look(units); }

 protected:
  // Goes on looking. True: it is done with that, and answered or asked for something else.
  [[nodiscard]] virtual bool look(uint32_t& units) = 0;
  void ready() final { begin(); }
  void begin() {
    if (!run(context().jobs().read_units())) context().jobs().start(*this);
  }
  [[nodiscard]] keyspace::KeyspaceView view() { return keyspace::KeyspaceView(context().keyspace()); }
  static void spend(uint32_t& units, uint32_t used) { units -= std::min(units, used); }

  using UnaryCall::fail;
  void fail(const v1::Error& error) {
    net::GrpcStatus status = status_of(error);
    if (error.reason() == kOverloadedReason) status.retry_after = context().retry_after();
    finish(status);
  }
  void refused(keyspace::ErrorId error) override {
    fail(is_writing_ && error == keyspace::ErrorId::kTimeout ? unknown_outcome() : session_error(error));
  }
  void write_command(const keyspace::CommandHeader& header, ByteView body) {
    is_writing_ = true;
    write(header, body);
  }
  // Has the server's log tell that somebody's claim was ended by decision.
  void tell(Decision decision) {
    decision.caller = wire().client();
    if (context().options().decided) context().options().decided(decision);
  }
  void write_command(const std::string& internal) {
    write_command({.kind = keyspace::CommandKind::kInternal}, internal);
  }

  // False: the call was ended.
  template <class Message>
  [[nodiscard]] bool parse_request(ByteView bytes, Message& message) {
    if (message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) return true;
    fail(session_error(keyspace::ErrorId::kMalformed));
    return false;
  }
  [[nodiscard]] bool check_name(const std::string& name) {
    const std::optional<std::string_view> why = layers::why_no_name(name);
    if (why) fail(session_error(keyspace::GrpcCode::kInvalidArgument, kInvalidNameReason, *why));
    return !why;
  }
  [[nodiscard]] bool check(bool holds, std::string_view otherwise) {
    if (!holds) fail(session_error(keyspace::GrpcCode::kInvalidArgument, kInvalidRequestReason, otherwise));
    return holds;
  }
  void on_closed() override {
    context().jobs().stop(*this);
    UnaryCall::on_closed();
  }

 private:
  bool is_writing_ = false;
};

// One whose command follows from a look, and that looks again where something came between.
class DecidedCall : public InspectionCall {
 public:
  using InspectionCall::InspectionCall;

 protected:
  virtual void done() {}
  void applied(const keyspace::Reply& reply) final {
    if (reply.error == keyspace::ErrorId::kGuardFailed || reply.error == keyspace::ErrorId::kLeaseNotFound) {
      begin();
    } else if (reply.error != keyspace::ErrorId::kNone) {
      fail(session_error(reply.error));
    } else {
      done();
    }
  }
};

}  // namespace conclave::api
