#include "cli/restore/restore_calls.h"

#include <algorithm>
#include <chrono>
#include <numeric>
#include <thread>

#include "base/reasons.h"
#include "cli/calls/prefix.h"
#include "conclave/reasons.h"

namespace conclave::cli {
namespace {

// Once it writes, the command waits out an outage for this many times --timeout.
constexpr int kTimeoutsPerOutage = 6;
constexpr Duration kPauseDuringOutage = std::chrono::milliseconds(250);
constexpr Duration kRestoreProgressInterval = std::chrono::seconds(2);
// Pages start small, because their values may be large.
constexpr int64_t kFirstRestorePageKeys = 8;
constexpr int64_t kRestorePageKeysMax = 1024;
constexpr size_t kRestorePageBytes = size_t{2} << 20;

}  // namespace

bool is_passing_failure(const Answer& answer) {
  const net::GrpcStatus& status = answer.status;
  if (status.ok()) return false;
  return answer.may_have_applied || status.code == net::grpc_code::kUnavailable ||
         status.code == net::grpc_code::kDeadlineExceeded || status.code == net::grpc_code::kCancelled ||
         reason::reported_as(status.reason) == reason::kOverloaded;
}

Outcome<std::vector<Answer>> RestoreCalls::try_all(std::string_view path, const std::vector<std::string>& requests) {
  std::vector<Answer> answers(requests.size());
  std::vector<size_t> open(requests.size());
  std::iota(open.begin(), open.end(), 0);
  std::optional<Instant> failing_since;
  while (!open.empty()) {
    std::vector<std::string> attempt;
    attempt.reserve(open.size());
    for (const size_t i : open) attempt.push_back(requests[i]);
    std::vector<Answer> got = endpoints_.call_many(path, attempt, endpoints_.timeout());
    for (size_t i = 0; i < open.size(); ++i) answers[open[i]] = std::move(got[i]);
    if (std::erase_if(open, [&](size_t i) { return !is_passing_failure(answers[i]); }) > 0) failing_since.reset();
    if (open.empty()) break;
    const Answer& failure = answers[open.front()];
    const Instant now = endpoints_.clock().now();
    if (!failing_since) failing_since = now;
    if (!is_writing_ || now - *failing_since >= endpoints_.timeout() * kTimeoutsPerOutage)
      return std::unexpected(endpoints_.failure_of(failure));
    show_progress(failure.status.message + "; trying again");
    std::this_thread::sleep_for(kPauseDuringOutage);
  }
  return answers;
}

Outcome<Answer> RestoreCalls::try_get(const std::string& key, int64_t revision) {
  etcdserverpb::RangeRequest request;
  request.set_key(key);
  request.set_revision(revision);
  return try_call(rpc::etcd::kv::kRange, request);
}

Outcome<mvccpb::KeyValue> RestoreCalls::key_in(const Answer& answer) {
  ASSIGN_OR_RETURN(const auto found, parse<etcdserverpb::RangeResponse>(answer));
  return found.kvs().empty() ? mvccpb::KeyValue() : found.kvs(0);
}

Outcome<mvccpb::KeyValue> RestoreCalls::get(const std::string& key) {
  ASSIGN_OR_RETURN(const Answer answer, try_get(key));
  return key_in(answer);
}

Outcome<> RestoreCalls::for_each_key(const std::string& prefix,
                                     const std::function<void(const mvccpb::KeyValue&)>& visit) {
  etcdserverpb::RangeRequest request;
  request.set_key(prefix.empty() ? std::string(1, '\0') : prefix);
  request.set_range_end(end_of_prefix(prefix));
  request.set_limit(kFirstRestorePageKeys);
  const auto history = endpoints_.keep_to_one_history();
  while (true) {
    // A page of large values that follows small ones can exceed the size or the time of a call.
    Answer answer = endpoints_.call(rpc::etcd::kv::kRange.path, request.SerializeAsString(), RetryPolicy::kIdempotent,
                                    endpoints_.timeout());
    if (!answer.status.ok() && request.limit() > kFirstRestorePageKeys) {
      request.set_limit(kFirstRestorePageKeys);
      continue;
    }
    if (is_writing_ && is_passing_failure(answer)) {
      ASSIGN_OR_RETURN(answer, try_call(rpc::etcd::kv::kRange, request));
    }
    ASSIGN_OR_RETURN(const auto page, parse<etcdserverpb::RangeResponse>(answer));
    for (const mvccpb::KeyValue& kv : page.kvs()) visit(kv);
    if (!page.more() || page.kvs().empty()) return {};
    request.set_key(page.kvs(page.kvs_size() - 1).key() + '\0');
    const bool is_large = answer.message.size() > kRestorePageBytes;
    request.set_limit(
        std::clamp<int64_t>(is_large ? request.limit() / 2 : request.limit() * 2, 1, kRestorePageKeysMax));
  }
}

void RestoreCalls::show_progress(const std::string& text) {
  const Instant now = endpoints_.clock().now();
  if (now - progress_shown_at_ < kRestoreProgressInterval) return;
  print_progress(text);
  progress_shown_at_ = now;
}

void require_mod_revision(etcdserverpb::TxnRequest& txn, const std::string& key, int64_t mod_revision) {
  etcdserverpb::Compare& compare = *txn.add_compare();
  compare.set_key(key);
  compare.set_target(etcdserverpb::Compare::MOD);
  compare.set_mod_revision(mod_revision);
}

void require_value(etcdserverpb::TxnRequest& txn, const std::string& key, const std::string& value) {
  etcdserverpb::Compare& compare = *txn.add_compare();
  compare.set_key(key);
  compare.set_target(etcdserverpb::Compare::VALUE);
  compare.set_value(value);
}

void add_put_to(etcdserverpb::TxnRequest& txn, const std::string& key, const std::string& value) {
  etcdserverpb::PutRequest& put = *txn.add_success()->mutable_request_put();
  put.set_key(key);
  put.set_value(value);
}

}  // namespace conclave::cli
