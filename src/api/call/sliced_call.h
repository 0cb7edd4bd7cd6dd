// The base of unary calls that build their answer in slices. A read gets a slice only when its namespace's read rate
// allows one and its answer has room, and it pays for its work or for its bytes, whichever is more.
#pragma once

#include <cstdint>
#include <string>

#include "api/call/call.h"

namespace conclave::api {

class SlicedCall : public UnaryCall, private Job {
 public:
  using UnaryCall::UnaryCall;
  void on_drained() final;

 protected:
  // Runs one slice and subtracts its cost from `units`. Returns false if it wants another.
  virtual bool build(uint32_t& units) = 0;
  // Returns the room that the next slice needs. A call that asks for more than it has must not keep what it has built.
  [[nodiscard]] virtual net::AnswerHold::Need need() const { return {.bytes = kPageReservationBytes}; }
  // Called when the call begins to wait for room, and when it may have some.
  virtual void on_waiting(bool /*waits*/) {}
  void on_closed() override;

  // Runs a slice of up to `units_max` at once, if this turn has time for it, and the others later.
  void start_slices(uint32_t units_max = kReadUnitsPerTurn);
  [[nodiscard]] bool try_reserve(net::AnswerHold::Need need) { return hold_.try_take(need); }
  void begin_message(size_t bytes) { output(0).begin_message(bytes); }
  void send_part(std::string part);

 private:
  bool run(uint32_t& units) final;

  bool waits_for_room_ = false;
};

}  // namespace conclave::api
