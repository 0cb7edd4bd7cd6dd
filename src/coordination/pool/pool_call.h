// The base of the operators' calls about one pool.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include <fmt/format.h>

#include "coordination/inspection/inspection_call.h"
#include "coordination/pool/pool_commands.h"
#include "coordination/pool/pools.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {

template <class Request>
class PoolCall : public ReadModifyWriteCall {
 public:
  using ReadModifyWriteCall::ReadModifyWriteCall;

 protected:
  void on_request(ByteView message) final {
    if (!parse_request(message, request_)) return;
    const std::optional<std::string_view> why = validate_pool_name(pool());
    if (why) return fail(native_error(keyspace::GrpcCode::kInvalidArgument, reason::kInvalidName, *why));
    if (validate_request()) read();
  }
  // Validates the rest of the request. If it returns false, it must have ended the call.
  [[nodiscard]] virtual bool validate_request() { return true; }
  bool run_step(uint32_t& units) final {
    const std::optional<v1::PoolSettings> settings = pool_settings(view(), pool());
    if (!settings && needs_pool()) {
      fail(native_error(keyspace::GrpcCode::kNotFound, reason::kNoPool, fmt::format("there is no pool {}", pool())));
      return true;
    }
    return run_pool_step(units, settings.value_or(v1::PoolSettings()));
  }
  [[nodiscard]] virtual bool run_pool_step(uint32_t& units, const v1::PoolSettings& settings) = 0;
  [[nodiscard]] virtual bool needs_pool() const { return true; }

  [[nodiscard]] const Request& request() const { return request_; }
  [[nodiscard]] const std::string& pool() const {
    if constexpr (requires { request_.pool(); }) {
      return request_.pool();
    } else {
      return request_.name();
    }
  }
  // Returns null while this server is still loading the pool.
  [[nodiscard]] const Planner* planner() const { return host().pools().find(pool()); }
  [[nodiscard]] const Pools& pools() const { return host().pools(); }
  void fail_as_deleted() {
    fail(native_error(keyspace::GrpcCode::kNotFound, reason::kNoPool,
                      fmt::format("the pool {} is being deleted", pool())));
  }
  [[nodiscard]] bool check_waits(const auto& settings) {
    return check(settings.delay_ms() <= kPoolDelayMsMax, "a delay is at most a minute") &&
           check(settings.rejoin_ms() <= kPoolRejoinMsMax, "rejoin is at most ten minutes") &&
           check(settings.prepare_ms() <= kPoolPrepareMsMax, "the time to prepare is at most ten minutes") &&
           check(settings.start_wait_ms() <= kPoolStartWaitMsMax, "the wait at a start is at most a minute");
  }
  // Only the leader knows for sure. Another server may have started after the losses, and then expects a grant.
  [[nodiscard]] bool may_be_held_back(const std::string& item) {
    const std::optional<Planner::Summary> summary = planner() == nullptr ? std::nullopt : planner()->summary(item);
    if (!summary || owner_of_item(view(), pool(), item)) return false;
    return summary->why == v1::HELD_BACK || summary->why == v1::BEING_PLACED || summary->until <= host().now();
  }

 private:
  Request request_;
};

}  // namespace conclave::coordination
