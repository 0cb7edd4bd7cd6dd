// What one call costs the namespace that pays for it: its request takes memory while the call waits, and its answers
// use up the read rate.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>

#include "api/admission/accounts.h"
#include "api/call/context.h"
#include "api/common/methods.h"

namespace conclave::api {

class CallAccounting {
 public:
  CallAccounting(Context& context, const Method& method)
      : context_(context), method_(method), is_read_(method.has(kReadOnly)) {}

  [[nodiscard]] keyspace::NamespaceId payer() const { return payer_; }
  void set_payer(keyspace::NamespaceId payer) { payer_ = payer; }
  [[nodiscard]] bool is_read() const { return is_read_; }
  void treat_as_read() { is_read_ = true; }

  // ---- The request, which a call keeps while it waits for the read rate, for room or for a lock ----
  // Counts a new request unless it is small. Returns false if the payer keeps too much already.
  [[nodiscard]] bool try_keep_request(size_t bytes);
  // Counts a request of any size, in place of what the call has counted before.
  void keep_request(size_t bytes);
  void release_request();
  // Leaves out this call, so that no request is too large by itself.
  [[nodiscard]] bool payer_keeps_too_much() const;

  // ---- The read rate ----
  [[nodiscard]] bool is_over_read_rate() const;
  [[nodiscard]] bool must_pay_for_answer(size_t bytes) const;
  void count_output(size_t bytes) { unpaid_bytes_ += static_cast<int64_t>(bytes); }
  void pay_for_output();
  // A slice has had its turn at the read rate, and has paid for its work. Its output costs only what exceeds that.
  void begin_slice() { is_in_slice_ = true; }
  void end_slice(uint32_t units);

 private:
  Context& context_;
  const Method& method_;
  keyspace::NamespaceId payer_;
  bool is_read_;
  bool is_in_slice_ = false;
  int64_t unpaid_bytes_ = 0;                  // what the call has sent, less what its work has cost
  std::shared_ptr<Account> request_account_;  // null unless the request is large, or is a read that waits
  size_t request_bytes_ = 0;
};

}  // namespace conclave::api
