// The base of the calls that act on a move only while it is as their request expects.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "coordination/common/command_builder.h"
#include "coordination/move/move_calls.h"
#include "coordination/move/transitions.h"
#include "keyspace/tables/clearance.h"

namespace conclave::coordination {

[[nodiscard]] inline MoveSite site_of(InspectionHost& host) {
  return {
      .cluster = host.cluster(), .as_of = host.access_rules().state().revision, .revision = host.keyspace().revision()};
}

// The record that counts the pages of a copy, while the namespace is ARRIVING.
[[nodiscard]] inline std::string pages_record_key(std::string_view name) {
  return std::string("copied/").append(name);
}
[[nodiscard]] inline uint64_t pages_written(const keyspace::View& view, std::string_view name) {
  const keyspace::Record* const record = view.system_record(pages_record_key(name));
  return record == nullptr ? 0 : keyspace::decode_number_record(record->value);
}

template <class Request>
class MoveCall : public InspectionCall {
 public:
  using InspectionCall::InspectionCall;

 protected:
  // Like run_step(). The move is as expected.
  [[nodiscard]] virtual bool run_move_step(const keyspace::Namespace& space, uint32_t& units) = 0;
  // `was_applied` is false if a guard failed, so that the command has to be planned again.
  virtual void on_written(bool /*was_applied*/) { begin(); }

  [[nodiscard]] const Request& request() const { return request_; }
  // Returns a command that takes effect only until the next step. The gate knows a move's own writes by that guard.
  [[nodiscard]] CommandBuilder command_of_move() {
    const std::string key = keyspace::namespace_record_key(request_.expected().name());
    return CommandBuilder().if_record_written_at(key, view().system_record(key)->last_write_index);
  }
  // These end the call, and return true for the sake of run_step().
  bool end_with(const google::protobuf::MessageLite& response) {
    answer(response.SerializeAsString());
    return true;
  }
  bool refuse(const Refusal& refusal) {
    fail(native_error(refusal));
    return true;
  }
  bool refuse_as_conflict(std::string_view why) {
    return refuse({keyspace::GrpcCode::kFailedPrecondition, reason::kMoveConflict, why});
  }

 private:
  void on_request(ByteView message) final {
    if (parse_request(message, request_)) read();
  }
  // Entries are applied between the slices, so each one checks again.
  bool run_step(uint32_t& units) final {
    const keyspace::Namespace* const space = host().keyspace().namespaces().named(request_.expected().name());
    if (space != nullptr && is_as_expected(site_of(host()), *space, request_.expected()))
      return run_move_step(*space, units);
    return refuse(
        {keyspace::GrpcCode::kFailedPrecondition, reason::kGuardFailed, "the move has gone on in the meantime"});
  }
  void applied(const keyspace::Reply& reply) final {
    using enum keyspace::ErrorId;
    if (reply.error != kNone && reply.error != kGuardFailed && reply.error != kLeaseNotFound)
      return fail(native_error(reply.error));
    on_written(reply.error == kNone);
  }

  Request request_;
};

}  // namespace conclave::coordination
