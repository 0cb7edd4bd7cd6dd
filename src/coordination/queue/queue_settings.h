// The settings of a queue (conclave/v1/queue.proto), which are the value of its declaration.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "conclave/v1/queue.pb.h"
#include "coordination/work/queue_records.h"

namespace conclave::coordination {

// Returns what is wrong with the settings, or an empty string.
[[nodiscard]] std::string_view validate_settings(const v1::QueueSettings& settings);
// Leaves out the limits that are zero, so that equal settings have equal text.
[[nodiscard]] std::string encode(v1::QueueSettings settings);
[[nodiscard]] v1::QueueSettings decode_queue_settings(ByteView text);

[[nodiscard]] uint32_t attempts_max_of(const v1::QueueSettings& settings);
// Returns the delay after the given failure, where the first is 1. `seed` chooses the jitter.
[[nodiscard]] uint64_t retry_delay_ms_of(const v1::QueueSettings& settings, uint32_t failure, uint64_t seed);

}  // namespace conclave::coordination
