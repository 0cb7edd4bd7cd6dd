#include "api/call/sliced_call.h"

#include <algorithm>
#include <utility>

namespace conclave::api {

void SlicedCall::start_slices(uint32_t units_max) {
  Jobs& jobs = context().jobs();
  const uint32_t share = std::min(jobs.units_left_for(payer()), units_max);
  uint32_t units = share;
  const bool done = (share > 0 || !accounting_.is_read()) && run(units);
  jobs.spend(payer(), share - units);
  if (!is_open()) return;
  if (accounting_.is_read()) {
    accounting_.keep_request(saved_request().size());
    if (accounting_.payer_keeps_too_much() && accounting_.is_over_read_rate())
      return fail_before_handling(keyspace::ErrorId::kTooManyRequests);
  }
  if (!done) jobs.start(*this, payer());
}

bool SlicedCall::run(uint32_t& units) {
  // A call that changes something has a small answer, and may be giving something back.
  if (!accounting_.is_read()) return build(units);
  if (!has_room(need())) {
    // A large answer may have begun, and the connections that hold up many of those are closed.
    if (!need().is_large && accounting_.payer_keeps_too_much()) {
      fail_before_handling(keyspace::ErrorId::kTooManyRequests);
      return true;
    }
    waits_for_room_ = true;
    on_waiting(true);
    return true;
  }
  const uint32_t before = units;
  accounting_.begin_slice();
  const bool done = build(units);
  accounting_.end_slice(before - units);
  return done;
}

void SlicedCall::on_drained() {
  if (!is_open() || !std::exchange(waits_for_room_, false)) return;
  on_waiting(false);
  context().jobs().start(*this, payer());
}

void SlicedCall::send_part(std::string part) {
  net::ServerCall& wire = output(part.size());
  wire.send_part(std::move(part));
}

void SlicedCall::on_closed() {
  context().jobs().stop(*this);
  UnaryCall::on_closed();
}

}  // namespace conclave::api
