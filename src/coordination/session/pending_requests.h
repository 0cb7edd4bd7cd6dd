// Holds the callback of each request to the replica until its result arrives.
#pragma once

#include <cstdint>
#include <functional>
#include <unordered_map>
#include <utility>

#include "base/time.h"
#include "coordination/common/sessions_backend.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

struct RequestResult {
  enum class Kind : uint8_t {
    kApplied,  // the write was applied, and the keyspace is in the state right after its entry
    kReady,    // the read may proceed
    kRefused,  // the request certainly had no effect
    kUnknown   // the write may or may not take effect
  } kind = Kind::kUnknown;
  const keyspace::Reply* reply = nullptr;
  keyspace::ErrorId reason{};
};

class PendingRequests {
 public:
  using Callback = std::move_only_function<void(Instant now, BackendRequestId request_id, const RequestResult& answer)>;

  [[nodiscard]] BackendRequestId add(Callback callback) {
    callbacks_.emplace(++last_id_, std::move(callback));
    return last_id_;
  }
  void answer(Instant now, BackendRequestId request_id, const RequestResult& answer) {
    auto found = callbacks_.extract(request_id);
    if (!found.empty()) found.mapped()(now, request_id, answer);
  }

 private:
  std::unordered_map<BackendRequestId, Callback> callbacks_;
  BackendRequestId last_id_ = 0;
};

}  // namespace conclave::coordination
