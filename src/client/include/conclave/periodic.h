// The types for work that many processes attempt, and that is done once in each period. See Client::once_per() and
// Client::every().
//
// Periods are counted from 1970-01-01 00:00 UTC on the caller's clock, so a day begins at midnight UTC. A period has
// from 100 ms to 366 days.
#pragma once

#include <cstdint>
#include <functional>
#include <stop_token>
#include <string>

#include "conclave/error.h"
#include "conclave/session.h"

namespace conclave::client {

struct OncePerOptions {
  SessionOptions session{};
  LockOptions lock{};  // `at_once` must stay 1
};

enum class OncePerResult : uint8_t {
  kSucceeded,    // The body has succeeded, and that is recorded.
  kFailed,       // The body has failed, so another caller may try.
  kAlreadyDone,  // The body has not run.
};

struct EveryOptions {
  // Identifies the schedule among those of its queue, and begins the names of its tasks. By default it is derived from
  // the period and the value, so give one if those change or differ between the processes.
  std::string name{};
  std::stop_token stop{};
  // Called for each failure after which the loop will retry.
  std::function<void(const Error& error)> on_error{};
};

}  // namespace conclave::client
