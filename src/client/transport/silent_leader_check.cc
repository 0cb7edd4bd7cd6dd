#include "client/transport/silent_leader_check.h"

#include <algorithm>
#include <utility>

#include "client/core/limits.h"
#include "conclave/v1/endpoint.pb.h"
#include "conclave/v1/methods.h"

namespace conclave::client {
namespace {

constexpr Duration kAskTimeout = std::chrono::seconds(1);

}  // namespace

// The questions become rarer, so that they add little to a cluster that is merely overloaded.
Instant SilentLeaderCheck::next_check_at(size_t endpoint, Instant silent_since) const {
  // The survey has not seen the learned addresses, which follow the given ones.
  if (silent_since == kNever || endpoint >= endpoints_.size() || choice_.voter_id(endpoint).empty()) return kNever;
  return std::max(silent_since + limits::kSuspectAfter,
                  asked_at_ + std::max<Duration>(limits::kInquiryIntervalMin, (asked_at_ - silent_since) / 4));
}

bool SilentLeaderCheck::is_replaced(size_t endpoint, Instant silent_since) {
  const Instant check_at = next_check_at(endpoint, silent_since);
  if (check_at == kNever || loop_.now() < silent_since + limits::kSuspectAfter) return false;
  if (reported_at_ > silent_since && replaced_leader_id_ == choice_.voter_id(endpoint)) return true;
  if (loop_.now() >= check_at) ask_other_than(endpoint);
  return false;
}

void SilentLeaderCheck::ask_other_than(size_t endpoint) {
  asked_at_ = loop_.now();
  if (std::exchange(is_asking_, true)) return;
  asked_endpoint_ = (asked_endpoint_ + 1) % endpoints_.size();
  if (asked_endpoint_ == endpoint) asked_endpoint_ = (endpoint + 1) % endpoints_.size();
  channel_ = endpoints_[asked_endpoint_].make_channel(loop_);
  channel_->call(rpc::endpoint::kIdentify.path, {}, kAskTimeout,
                 [this](const net::GrpcStatus& status, ByteView message) {
                   is_asking_ = false;
                   v1::IdentifyResponse answer;
                   if (!status.ok() || !answer.ParseFromString(std::string(message)) || !choice_.is_chosen(answer))
                     return;
                   replaced_leader_id_ = answer.replaced_leader_id();
                   reported_at_ = loop_.now();
                 });
}

}  // namespace conclave::client
