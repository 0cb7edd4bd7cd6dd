#include "api/call/call_accounting.h"

#include <algorithm>
#include <utility>

#include "keyspace/commands/purpose.h"
#include "net/answer_budget.h"

namespace conclave::api {
namespace {

// A waiting read has its objects, its request, and that request's parsed form, which is larger if the keys are short.
constexpr size_t kWaitingReadBytes = size_t{3} << 10;
constexpr size_t kParsedRequestFactor = 16;
constexpr size_t kParsedRequestBytesMax = size_t{2} << 20;
// A read of keys with a smaller request is counted only once it waits for its rate or for room, which few do.
constexpr size_t kUncountedReadBytesMax = 256;

}  // namespace

bool CallAccounting::try_keep_request(size_t bytes) {
  const size_t uncounted = method_.has(kKeepsNoRequest) ? kUncountedReadBytesMax : keyspace::kCompletionRequestBytesMax;
  if (bytes <= uncounted || (!is_read_ && !payer_.is_set())) return true;
  if (payer_keeps_too_much()) return false;
  keep_request(bytes);
  if (is_read_) unpaid_bytes_ += static_cast<int64_t>(bytes);
  return true;
}

void CallAccounting::keep_request(size_t bytes) {
  if (is_read_) bytes += kWaitingReadBytes + std::min(kParsedRequestFactor * bytes, kParsedRequestBytesMax);
  if (!request_account_) request_account_ = context_.accounts().of(payer_);
  request_account_->kept_request_bytes += bytes - std::exchange(request_bytes_, bytes);
}

void CallAccounting::release_request() {
  if (request_account_) request_account_->kept_request_bytes -= std::exchange(request_bytes_, 0);
}

bool CallAccounting::payer_keeps_too_much() const {
  const size_t budget = std::min(context_.gate().response_room(), net::AnswerBudget::kBytesMax);
  return context_.accounts().of(payer_)->kept_request_bytes > budget / 4 + request_bytes_;
}

bool CallAccounting::is_over_read_rate() const {
  return context_.accounts().read_delayed_until(payer_).has_value();
}

// A lock's grant does not wait for the read rate, because a client that gave up meanwhile would keep the lock.
bool CallAccounting::must_pay_for_answer(size_t bytes) const {
  return !is_in_slice_ && (is_read_ || method_.has(kReturnsValues) || method_.quota_class == QuotaClass::kData) &&
         std::cmp_greater(unpaid_bytes_ + static_cast<int64_t>(bytes), net::kTinyAnswerBytesMax);
}

void CallAccounting::pay_for_output() {
  if (unpaid_bytes_ > 0)
    context_.accounts().charge_read_bytes(payer_, static_cast<uint64_t>(std::exchange(unpaid_bytes_, 0)));
}

void CallAccounting::end_slice(uint32_t units) {
  is_in_slice_ = false;
  unpaid_bytes_ -= static_cast<int64_t>(units * kBytesPerReadUnit);
  pay_for_output();
}

}  // namespace conclave::api
