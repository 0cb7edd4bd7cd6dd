// Holds the callback of each request to the replica until its result arrives.
#pragma once

#include <cstdint>
#include <functional>
#include <unordered_map>
#include <utility>

#include "base/time.h"
#include "keyspace/interface.h"
#include "layers/sessions_world.h"

namespace conclave::layers {

struct Answer {
  enum class What : uint8_t {
    kApplied,  // the write was applied, and the keyspace is in the state right after its entry
    kReady,    // the read may proceed
    kRefused,  // the request certainly had no effect
    kUnknown   // the write may or may not take effect
  } what = What::kUnknown;
  const keyspace::Reply* reply = nullptr;
  keyspace::ErrorId reason{};
};

class Asked {
 public:
  using Then = std::move_only_function<void(Instant now, Ticket ticket, const Answer& answer)>;

  [[nodiscard]] Ticket add(Then then) {
    then_.emplace(++last_, std::move(then));
    return last_;
  }
  void answer(Instant now, Ticket ticket, const Answer& answer) {
    auto found = then_.extract(ticket);
    if (!found.empty()) found.mapped()(now, ticket, answer);
  }

 private:
  std::unordered_map<Ticket, Then> then_;
  Ticket last_ = 0;
};

}  // namespace conclave::layers
