// The outcome of a command that the leader proposed for a pool or a queue.
#pragma once

#include <cstdint>

namespace conclave::layers {

enum class Decided : uint8_t {
  kDone,
  kNotSo,   // the state changed after the command was planned
  kPutOff,  // the proposal failed or timed out
};

}  // namespace conclave::layers
