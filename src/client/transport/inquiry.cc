#include "client/transport/inquiry.h"

#include <algorithm>
#include <functional>
#include <random>
#include <utility>

#include "client/core/limits.h"
#include "client/core/refusals.h"
#include "conclave/reasons.h"
#include "conclave/v1/endpoint.pb.h"
#include "conclave/v1/methods.h"

namespace conclave::client {

Inquiry::~Inquiry() {
  loop_.cancel(closing_timer_);
}

void Inquiry::shut_down() {
  is_shut_down_ = true;
  loop_.cancel(closing_timer_);
  reports_.clear();
}

// An answer that is as slow as the last one is no reason to ask anybody.
void Inquiry::on_round_trip(Duration round_trip) {
  patience_ = std::clamp<Duration>(2 * round_trip, limits::kSuspectAfter, limits::kSuspectAfterMax);
}

bool Inquiry::is_replaced_leader(size_t endpoint, Instant since) {
  if (is_shut_down_ || servers_.given().size() == 1 || loop_.now() < since + patience_) return false;
  ask_another(endpoint, since);
  // The discovery has not seen the learned addresses, which follow the given ones.
  if (endpoint >= servers_.given().size() || choice_.voter_id(endpoint).empty()) return false;
  return std::ranges::any_of(reports_, [&](const auto& entry) {
    return entry.second.had_leader_at > since && entry.second.replaced_leader_id == choice_.voter_id(endpoint);
  });
}

std::optional<size_t> Inquiry::successor_of(size_t failed) {
  forget_old_reports();
  if (const auto found = reports_.find(failed); found != reports_.end()) found->second.had_leader_at.reset();
  return best_other_than(failed);
}

std::optional<size_t> Inquiry::best_other_than(size_t endpoint) const {
  const std::vector<size_t> learned = servers_.learned();
  const Instant silent_since = other_given_silent_since(endpoint);
  const Instant learned_count_from = silent_since == kNever ? kNever : silent_since + limits::kGivenHeadStart;
  std::optional<size_t> best;
  std::optional<Instant> latest;
  if (const auto worked = worked_at_.find(endpoint); worked != worked_at_.end()) latest = worked->second;
  for (const auto& [other, report] : reports_) {
    const bool counts = other < servers_.given().size() ||
                        (report.had_leader_at >= learned_count_from && std::ranges::count(learned, other) != 0);
    if (!counts || other == endpoint || report.had_leader_at <= latest) continue;
    best = other;
    latest = report.had_leader_at;
  }
  return best;
}

// Learned addresses are a last resort. A given endpoint that only lacks a leader may be a load balancer during an
// election.
Instant Inquiry::other_given_silent_since(size_t suspect) const {
  Instant latest{};
  for (size_t given = 0; given < servers_.given().size(); ++given) {
    if (given == suspect) continue;
    const auto found = reports_.find(given);
    latest = std::max(latest, found == reports_.end() ? kNever : found->second.silent_since);
  }
  return latest;
}

void Inquiry::forget_old_reports() {
  std::erase_if(reports_, [this](const auto& entry) {
    return !entry.second.channel && entry.second.asked_at + limits::kInquiryMemory < loop_.now();
  });
}

void Inquiry::ask_another(size_t suspect, Instant since) {
  // The questions become rarer, so that they add little to a cluster that is merely overloaded.
  if (loop_.now() < asked_at_ + std::max<Duration>(limits::kInquiryIntervalMin, (asked_at_ - since) / 4)) return;
  asked_at_ = loop_.now();
  forget_old_reports();
  std::vector<size_t> free = other_given_silent_since(suspect) == kNever ? std::vector<size_t>() : servers_.learned();
  for (size_t given = 0; given < servers_.given().size(); ++given) free.push_back(given);
  std::erase_if(free, [&](size_t each) {
    const auto found = reports_.find(each);
    return each == suspect || (found != reports_.end() && found->second.is_being_asked);
  });
  std::erase_if(unasked_, [&](size_t each) { return std::ranges::count(free, each) == 0; });
  if (unasked_.empty()) {
    std::ranges::shuffle(free, std::minstd_rand(std::random_device()()));
    unasked_ = std::move(free);
  }
  if (unasked_.empty()) return;
  ask(unasked_.back());
  unasked_.pop_back();
}

void Inquiry::ask(size_t endpoint) {
  Report& report = reports_[endpoint];
  report.is_being_asked = true;
  report.asked_at = loop_.now();
  report.silent_since = std::min(report.silent_since, report.asked_at);
  report.channel = servers_.at(endpoint).make_channel(loop_);
  report.channel->call(rpc::endpoint::kIdentify.path, {}, limits::kAttemptTimeoutMax,
                       std::bind_front(&Inquiry::on_answer, this, endpoint));
}

void Inquiry::on_answer(size_t endpoint, const net::GrpcStatus& status, ByteView message) {
  // A channel must outlive its callback, and a client should not keep a connection to every server.
  loop_.cancel(closing_timer_);
  closing_timer_ = loop_.call_at(loop_.now(), [this] {
    for (auto& [index, each] : reports_) {
      if (!each.is_being_asked) each.channel.reset();
    }
  });
  Report& report = reports_[endpoint];
  report.is_being_asked = false;
  report.had_leader_at.reset();
  if (status.code == net::grpc_code::kDeadlineExceeded || status.reason == reason::kNoServer ||
      status.reason == reason::kConnectionRefused)
    return;
  report.silent_since = kNever;
  v1::IdentifyResponse answer;
  if (!status.ok() || !answer.ParseFromString(std::string(message)) || !answer.has_leader() || !choice_.allows(answer))
    return;
  report.had_leader_at = report.asked_at;
  report.replaced_leader_id = answer.replaced_leader_id();
  if (endpoint < servers_.given().size()) choice_.set_voter_id(endpoint, answer.voter_id());
}

}  // namespace conclave::client
