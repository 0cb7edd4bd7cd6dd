// Base classes for operators' calls, which read the state in slices and may then propose a command.
#pragma once

#include <algorithm>
#include <string>

#include "api/call/call.h"
#include "coordination/lock/claim_record.h"
#include "coordination/lock/listing.h"
#include "keyspace/interface.h"

namespace conclave::api {

// A call that reads the state after a linearizable read round.
class InspectionCall : public UnaryCall, public Job {
 public:
  using UnaryCall::UnaryCall;

  // Keys must not be read while a large entry is only partly applied.
  bool run(uint32_t& units) final { return !context().keyspace().is_busy() && run_step(units); }

 protected:
  // Does one slice of work. Returns true once the call has responded or started its next asynchronous step.
  [[nodiscard]] virtual bool run_step(uint32_t& units) = 0;
  void on_state_readable() final { begin(); }
  void begin() {
    if (!run(context().jobs().read_units_left())) context().jobs().start(*this);
  }
  [[nodiscard]] keyspace::KeyspaceView view() { return keyspace::KeyspaceView(context().keyspace()); }
  static void spend_budget(uint32_t& units, uint32_t used) { units -= std::min(units, used); }

  using UnaryCall::fail;
  void fail(const v1::Error& error) {
    net::GrpcStatus status = status_of(error);
    if (error.reason() == kOverloadedReason) status.retry_after = context().retry_after();
    finish(status);
  }
  void refused(keyspace::ErrorId error) override {
    fail(has_proposed_write_ && error == keyspace::ErrorId::kTimeout ? native_error(coordination::kUnknownOutcome)
                                                                     : native_error(error));
  }
  void write_command(const keyspace::CommandHeader& header, ByteView body) {
    has_proposed_write_ = true;
    write(header, body);
  }
  // Logs that an operator ended a session or lock by force.
  void log_forced_action(ForcedAction decision) {
    decision.caller = wire().client();
    if (context().options().on_forced_action) context().options().on_forced_action(decision);
  }
  void write_command(const std::string& internal) {
    write_command({.kind = keyspace::CommandKind::kInternal}, internal);
  }

  // Ends the call with an error and returns false if the request cannot be parsed.
  template <class Message>
  [[nodiscard]] bool parse_request(ByteView bytes, Message& message) {
    if (message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) return true;
    fail(native_error(keyspace::ErrorId::kMalformed));
    return false;
  }
  [[nodiscard]] bool check_name(const std::string& name) {
    const std::optional<std::string_view> name_error = coordination::validate_name(name);
    if (name_error) fail(native_error(keyspace::GrpcCode::kInvalidArgument, kInvalidNameReason, *name_error));
    return !name_error;
  }
  [[nodiscard]] bool check(bool holds, std::string_view error_message) {
    if (!holds) fail(native_error(keyspace::GrpcCode::kInvalidArgument, kInvalidRequestReason, error_message));
    return holds;
  }
  // Checks the fields that the requests for lists of names have in common.
  template <class Request>
  [[nodiscard]] bool check_page(const Request& request) {
    const bool is_short = std::max(request.prefix().size(), request.after().size()) <= coordination::kNameBytesMax;
    return check(is_short, "a name has at most 512 bytes") &&
           check(request.count() <= coordination::kListedNamesMax, "at most 1,000 names fit into one page");
  }
  template <class Request>
  [[nodiscard]] static size_t page_size_of(const Request& request) {
    return request.count() == 0 ? coordination::kDefaultPageSize : request.count();
  }
  void on_closed() override {
    context().jobs().stop(*this);
    UnaryCall::on_closed();
  }

 private:
  bool has_proposed_write_ = false;
};

// A call that reads the state, proposes a guarded command, and starts over if a guard fails.
class ReadModifyWriteCall : public InspectionCall {
 public:
  using InspectionCall::InspectionCall;

 protected:
  virtual void done() {}
  void applied(const keyspace::Reply& reply) final {
    if (reply.error == keyspace::ErrorId::kGuardFailed || reply.error == keyspace::ErrorId::kLeaseNotFound) {
      begin();
    } else if (reply.error != keyspace::ErrorId::kNone) {
      fail(native_error(reply.error));
    } else {
      done();
    }
  }
};

}  // namespace conclave::api
