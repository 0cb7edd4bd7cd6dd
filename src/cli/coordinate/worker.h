// What `conclave pool serve` and `conclave queue work` share: their flags and their start.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <future>
#include <string>
#include <utility>
#include <vector>

#include "cli/coordinate/value_passing.h"
#include "cli/framework/common.h"
#include "cli/framework/event_waiter.h"
#include "cli/framework/mailbox.h"
#include "cli/process/guardian.h"
#include "cli/process/supervisor.h"
#include "conclave/client.h"

namespace conclave::cli {

// No event announces that the session was renewed, or that the cluster has confirmed a return. A worker that waits for
// one of those looks again after this time.
inline constexpr Duration kWorkerPollInterval = std::chrono::milliseconds(50);

struct WorkerFlags {
  ConnectionFlags common{};
  std::string name{};
  uint32_t capacity = 0;
  Duration ttl = std::chrono::seconds(10);
  ValueChannel value = ValueChannel::kEnvironment;
  std::vector<std::string> command{};
  bool leaves_only_helpers = false;
};

struct WorkerContext {
  client::Client& client;
  const Guardian& guardian;
  const EventWaiter& waiter;
  Mailbox& mailbox;  // It outlives the client, so the client's callbacks may always post to it.
};

// Starts the guardian and the client, and calls `work`. Call it before starting any thread.
[[nodiscard]] Outcome<> run_worker(const WorkerFlags& flags,
                                   const std::function<Outcome<>(const WorkerContext&)>& work);

// Ends the process if it was told to stop, and says once that the cluster keeps it waiting.
void on_slow_registration(const WorkerContext& context, int seconds);

// Returns the result of `registration`, which blocks for as long as the cluster asks the worker to try again later.
template <class Registration>
[[nodiscard]] auto register_worker(const WorkerContext& context, Registration registration) {
  auto result = std::async(std::launch::async, std::move(registration));
  for (int seconds = 1; result.wait_for(std::chrono::seconds(1)) != std::future_status::ready; ++seconds)
    on_slow_registration(context, seconds);
  return result.get();
}

}  // namespace conclave::cli
