// Runs one of the operators' calls on a FakeBackend, without access control or limits of namespaces.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "coordination/inspection/inspection_call.h"
#include "coordination/testing/fake_backend.h"

namespace conclave::coordination {

class OperatorCall final : public InspectionHost {
 public:
  using OnAnswer = std::function<void(const std::string& message)>;
  using OnError = std::function<void(const v1::Error& error)>;

  OperatorCall(FakeBackend& backend, InspectionFactory factory, std::string request, OnAnswer on_answer,
               OnError on_error)
      : backend_(backend),
        on_answer_(std::move(on_answer)),
        on_error_(std::move(on_error)),
        call_(factory(*this)),
        next_([this, request = std::move(request)] { call_->on_request(request); }) {}

  // Does one thing that is pending. Returns false if nothing was.
  bool step() {
    if (next_) {
      std::exchange(next_, nullptr)();
      return true;
    }
    if (deadline_ > now() && (!awaited_key_ || backend_.view().get(*awaited_key_))) return false;
    deadline_ = kNever;
    awaited_key_.reset();
    call_->on_timer(now());
    return true;
  }
  [[nodiscard]] Instant deadline() const { return deadline_; }

  // ---- InspectionHost ----
  Instant now() override { return backend_.now; }
  const keyspace::Keyspace& keyspace() override { return backend_.keyspace(); }
  keyspace::ClusterHistory cluster() override { return {.id = 1}; }
  const Pools& pools() override { return backend_.coordinator().pools(); }
  const Queues& queues() override { return backend_.coordinator().queues(); }
  const Timers& timers() override { return backend_.coordinator().timers(); }
  const Ages& ages() override { return ages_; }
  const SessionsBackend& backend() override { return backend_; }
  std::string address_of(int64_t /*session*/) override { return {}; }
  access::Check check_caller() override { return {}; }
  const access::Rules& access_rules() override { return rules_; }
  bool reserve_queue(const std::string& /*name*/) override { return true; }
  RateLimit write_rate_of(ByteView /*name*/) override { return {}; }
  void read() override { begin(); }
  void begin() override {
    next_ = [this] {
      uint32_t units = kUnitsPerStep;
      if (!call_->run_step(units)) begin();
    };
  }
  void write(const keyspace::CommandHeader& header, ByteView body) override {
    next_ = [this, header, body = std::string(body)] {
      backend_.apply(header, body);
      call_->applied(keyspace::last_applied_changes(backend_.keyspace()).reply);
    };
  }
  void request_lease_ttl(LeaseId lease) override {
    next_ = [this, lease] {
      const std::optional<keyspace::LeaseInfo> found = backend_.view().lease(lease);
      call_->on_lease_ttl(found ? found->ttl_ms : 0);
    };
  }
  void set_timer(Instant at) override { deadline_ = at; }
  void wait_for_deletion(const std::string& key, Instant deadline) override {
    if (backend_.view().get(key)) awaited_key_ = key;
    deadline_ = deadline;
  }
  void log_forced_action(ForcedAction /*action*/) override {}
  void answer(std::string message) override { on_answer_(message); }
  void fail(const v1::Error& error) override { on_error_(error); }

 private:
  static constexpr uint32_t kUnitsPerStep = 1000;

  FakeBackend& backend_;
  const OnAnswer on_answer_;
  const OnError on_error_;
  const Ages ages_{};  // it has seen nothing, so every age is "at least zero"
  const access::Rules rules_{};
  const std::unique_ptr<InspectionCall> call_;
  std::function<void()> next_;
  Instant deadline_ = kNever;
  std::optional<std::string> awaited_key_;
};

}  // namespace conclave::coordination
