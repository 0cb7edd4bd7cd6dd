// Implements Kv, except for what is in keys/.
#include "conclave/kv.h"

#include <utility>

#include "client/keys/etcd_methods.h"
#include "client/keys/prefixes.h"
#include "client/session/held_state.h"
#include "client/session/unary.h"
#include "conclave/client/etcd_ranges.pb.h"
#include "conclave/client/etcd_subset.pb.h"
#include "conclave/reasons.h"

namespace conclave::client {
namespace {

std::optional<KeyValue> first_of(const etcd::RangeResponse& range) {
  if (range.kvs_size() == 0) return std::nullopt;
  const auto& kv = range.kvs(0);
  return KeyValue{
      .key = kv.key(), .value = kv.value(), .create_revision = kv.create_revision(), .mod_revision = kv.mod_revision()};
}

etcd::TxnRequest request_of(const Transaction& transaction) {
  etcd::TxnRequest request;
  for (const Guard& guard : transaction.when) {
    etcd::Compare& compare = *request.add_compare();
    compare.set_target(etcd::Compare::CREATE);
    compare.set_result(etcd::Compare::EQUAL);
    compare.set_key(guard.key);
    compare.set_create_revision(guard.create_revision);
    // On failure, read each guard's key to find out which guard failed.
    request.add_failure()->mutable_request_range()->set_key(guard.key);
  }
  for (const Transaction::Put& put : transaction.puts) {
    etcd::PutRequest& made = *request.add_success()->mutable_request_put();
    made.set_key(put.key);
    made.set_value(put.value);
    made.set_lease(put.lease);
  }
  for (const std::string& key : transaction.erasures) {
    request.add_success()->mutable_request_delete_range()->set_key(key);
  }
  for (const std::string& key : transaction.reads) {
    etcd::RangeRequest& range = *request.add_success()->mutable_request_range();
    range.set_key(key);
    range.set_keys_only(transaction.omits_values);
  }
  return request;
}

// The result of a transaction, and which of its guards held.
struct TransactionResult {
  Committed committed;
  std::vector<bool> guard_results;
};

std::expected<TransactionResult, Error> parse_result(Io& io, const Transaction& transaction) {
  const bool changes = !transaction.puts.empty() || !transaction.erasures.empty();
  const auto response =
      call_unary(io, kTxnOnKeys, request_of(transaction),
                 changes ? UnaryCaller::RetryPolicy::kNonIdempotent : UnaryCaller::RetryPolicy::kIdempotent);
  if (!response) return std::unexpected(response.error());
  TransactionResult answered{
      .committed = {.succeeded = response->succeeded(), .revision = response->header().revision()}};
  if (!response->succeeded()) {
    for (size_t i = 0; i < transaction.when.size(); ++i) {
      const auto at = static_cast<int>(i);
      const auto found =
          at < response->responses_size() ? first_of(response->responses(at).response_range()) : std::nullopt;
      answered.guard_results.push_back((found ? found->create_revision : 0) == transaction.when[i].create_revision);
    }
    return answered;
  }
  for (const auto& each : response->responses()) {
    if (each.has_response_range()) answered.committed.read.push_back(first_of(each.response_range()));
  }
  return answered;
}

Error claim_gone_error() {
  return {ErrorKind::kLost, reason::kDeleted, "the claim is no longer held; nothing was changed"};
}

// Checks a claim again after a guarded write, because the process may have been paused past its deadline during the
// call.
std::expected<void, Error> check_after_write(const Held& held, std::chrono::milliseconds timeout_ms, bool was_applied) {
  if (const auto after = held.wait_held(timeout_ms); !after) {
    if (!was_applied) return std::unexpected(after.error());
    const bool lost = after.error().kind == ErrorKind::kLost;
    return std::unexpected(
        Error{lost ? ErrorKind::kLost : ErrorKind::kOutcomeUnknown,
              lost ? reason::kAppliedThenLost : reason::kAppliedInJeopardy,
              "the transaction was applied while the claim was held; since then: " + after.error().message});
  }
  return {};
}

std::expected<void, Error> check_spares_claims(const Held& held, const std::string& prefix) {
  if (prefix.empty()) return {};  // That has an error of its own.
  for (const Guard& guard : held.guards()) {
    if (!guard.key.starts_with(prefix)) continue;
    const std::string name = guard.key.substr(0, guard.key.rfind('/'));
    return std::unexpected(Error{ErrorKind::kRejected, reason::kInvalidRequest,
                                 "the prefix contains the key of its own guard, the lock or election \"" + name +
                                     "\", which would be deleted too; give that a name outside the prefix"});
  }
  return {};
}

std::expected<int64_t, Error> erase_prefix_if(Io& io, const std::vector<Guard>& guards, const std::string& prefix) {
  if (prefix.empty()) {
    return std::unexpected(
        Error{ErrorKind::kRejected, reason::kInvalidRequest, "the prefix is empty, which would delete every key"});
  }
  ranges::TxnRequest request;
  for (const Guard& guard : guards) request.add_compare(guard.compare());
  ranges::DeleteRangeRequest& range = *request.add_success()->mutable_request_delete_range();
  range.set_key(prefix);
  range.set_range_end(end_of_prefix(prefix));
  const auto response = call_unary(io, kTxnOnRanges, request, UnaryCaller::RetryPolicy::kNonIdempotent);
  if (!response) return std::unexpected(response.error());
  if (!response->succeeded()) return std::unexpected(claim_gone_error());
  return response->responses().empty() ? 0 : response->responses(0).response_delete_range().deleted();
}

}  // namespace

Kv::Kv(std::shared_ptr<Io> io) : io_(std::move(io)) {}

std::expected<int64_t, Error> Kv::put(std::string key, std::string value) {
  etcd::PutRequest request;
  request.set_key(std::move(key));
  request.set_value(std::move(value));
  const auto response = call_unary(*io_, kPutKey, request, UnaryCaller::RetryPolicy::kNonIdempotent);
  if (!response) return std::unexpected(response.error());
  return response->header().revision();
}

std::expected<std::optional<KeyValue>, Error> Kv::get(std::string key) {
  etcd::RangeRequest request;
  request.set_key(std::move(key));
  const auto response = call_unary(*io_, kGetKey, request, UnaryCaller::RetryPolicy::kIdempotent);
  if (!response) return std::unexpected(response.error());
  return first_of(*response);
}

std::expected<bool, Error> Kv::erase(std::string key) {
  etcd::DeleteRangeRequest request;
  request.set_key(std::move(key));
  const auto response = call_unary(*io_, kDeleteKey, request, UnaryCaller::RetryPolicy::kNonIdempotent);
  if (!response) return std::unexpected(response.error());
  return response->deleted() > 0;
}

std::expected<Committed, Error> Kv::commit(const Transaction& transaction) {
  auto answered = parse_result(*io_, transaction);
  if (!answered) return std::unexpected(std::move(answered).error());
  return std::move(answered->committed);
}

std::expected<Committed, Error> Kv::commit(const Held& held, Transaction transaction) {
  const auto timeout_ms = std::chrono::duration_cast<std::chrono::milliseconds>(io_->request_timeout());
  if (auto before = held.wait_held(timeout_ms); !before) return std::unexpected(std::move(before).error());
  const std::vector<Guard> guards = held.guards();
  transaction.when.insert(transaction.when.begin(), guards.begin(), guards.end());
  auto answered = parse_result(*io_, transaction);
  if (!answered) return std::unexpected(std::move(answered).error());
  for (size_t i = 0; i < guards.size() && !answered->committed.succeeded; ++i) {
    if (!answered->guard_results[i]) return std::unexpected(claim_gone_error());
  }
  if (auto after = check_after_write(held, timeout_ms, answered->committed.succeeded); !after)
    return std::unexpected(std::move(after).error());
  return std::move(answered->committed);
}

std::expected<int64_t, Error> Kv::erase_prefix(const std::string& prefix) {
  return erase_prefix_if(*io_, {}, prefix);
}

std::expected<int64_t, Error> Kv::erase_prefix(const Held& held, const std::string& prefix) {
  if (auto spared = check_spares_claims(held, prefix); !spared) return std::unexpected(std::move(spared).error());
  const auto timeout_ms = std::chrono::duration_cast<std::chrono::milliseconds>(io_->request_timeout());
  if (auto before = held.wait_held(timeout_ms); !before) return std::unexpected(std::move(before).error());
  auto count = erase_prefix_if(*io_, held.guards(), prefix);
  if (!count) return count;
  if (auto after = check_after_write(held, timeout_ms, true); !after) return std::unexpected(std::move(after).error());
  return count;
}

}  // namespace conclave::client
