#include "api/call/sliced_call.h"

#include <algorithm>
#include <utility>

namespace conclave::api {

void SlicedCall::start_slices(uint32_t units_max) {
  Jobs& jobs = context().jobs();
  const uint32_t share = std::min(jobs.units_left_for(payer()), units_max);
  uint32_t units = share;
  const bool done = (share > 0 || !is_read_) && run(units);
  jobs.spend(payer(), share - units);
  if (!is_open()) return;
  if (is_read_) {
    set_kept_bytes(saved_request().size());
    if (keeps_too_much() && context().accounts().read_delayed_until(payer()))
      return fail_before_handling(keyspace::ErrorId::kTooManyRequests);
  }
  if (!done) jobs.start(*this, payer());
}

bool SlicedCall::run(uint32_t& units) {
  // A call that changes something has a small answer, and may be giving something back.
  if (!is_read_) return build(units);
  if (!has_room(need())) {
    // A large answer may have begun, and the connections that hold up many of those are closed.
    if (!need().is_large && keeps_too_much()) {
      fail_before_handling(keyspace::ErrorId::kTooManyRequests);
      return true;
    }
    waits_for_room_ = true;
    on_waiting(true);
    return true;
  }
  const uint32_t before = units;
  is_in_slice_ = true;
  const bool done = build(units);
  is_in_slice_ = false;
  unpaid_bytes_ -= static_cast<int64_t>((before - units) * kBytesPerReadUnit);
  pay_for_output();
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
