#include "cli/import/import_writer.h"

#include <algorithm>
#include <charconv>
#include <random>
#include <utility>

#include <fmt/format.h>

#include "base/key_layout.h"
#include "base/reasons.h"

namespace conclave::cli {
namespace {

using etcdserverpb::Compare;
using etcdserverpb::TxnRequest;
using etcdserverpb::TxnResponse;

// A server accepts 128 operations and 1.5 MiB in a request. These limits leave room for updating the marker.
constexpr int kTxnOperationsMax = 120;
constexpr size_t kTxnBytesMax = (size_t{3} << 19) - 4096;
constexpr size_t kPendingTxnsMax = 256;
constexpr size_t kPendingBytesMax = size_t{4} << 20;

Compare& compare_marker(TxnRequest& txn, const std::string& key, Compare::CompareTarget target) {
  Compare& compare = *txn.add_compare();
  compare.set_key(key);
  compare.set_target(target);
  return compare;
}

void put_marker(TxnRequest& txn, const std::string& key, const std::string& value) {
  etcdserverpb::PutRequest& put = *txn.add_success()->mutable_request_put();
  put.set_key(key);
  put.set_value(value);
}

etcdserverpb::RequestOp delete_operation(std::string_view key, std::string_view range_end = {}) {
  etcdserverpb::RequestOp operation;
  operation.mutable_request_delete_range()->set_key(std::string(key));
  operation.mutable_request_delete_range()->set_range_end(std::string(range_end));
  return operation;
}

bool has_succeeded(const Answer& answer) {
  TxnResponse response;
  return answer.status.ok() && response.ParseFromString(answer.message) && response.succeeded();
}

}  // namespace

std::string ImportWriter::marker_value(uint64_t position) const {
  return attempt_id_ + std::to_string(position);
}

Outcome<uint64_t> ImportWriter::parse_marker_position(const std::optional<mvccpb::KeyValue>& marker) const {
  uint64_t position = 0;
  if (marker && marker->value().starts_with(attempt_id_)) {
    const std::string& value = marker->value();
    std::from_chars(value.data() + attempt_id_.size(), value.data() + value.size(), position);
    if (position >= position_ && position <= position_ + pending_.size()) return position;
  }
  return failed(kNegativeResult,
                fmt::format("another import has taken over the destination, or somebody changed {}", marker_key_));
}

Outcome<std::optional<mvccpb::KeyValue>> ImportWriter::read_marker() {
  etcdserverpb::RangeRequest request;
  request.set_key(marker_key_);
  ASSIGN_OR_RETURN(const auto found, destination_.call(rpc::etcd::kv::kRange, request));
  if (found.kvs().empty()) return std::nullopt;
  return found.kvs(0);
}

Outcome<> ImportWriter::begin(const std::optional<mvccpb::KeyValue>& marker) {
  std::random_device random;
  attempt_id_ = fmt::format("{:08x}{:08x} ", random(), random());
  position_ = 0;
  pending_.clear();
  pending_bytes_ = 0;
  TxnRequest txn;
  compare_marker(txn, marker_key_, Compare::MOD).set_mod_revision(marker ? marker->mod_revision() : 0);
  put_marker(txn, marker_key_, marker_value(0));
  // Ignore `succeeded`, because a retry of an applied transaction fails its comparison. The flush() below detects
  // whether this import owns the marker key.
  RETURN_IF_ERROR(destination_.call(rpc::etcd::kv::kTxn, txn));
  pending_.emplace_back();
  RETURN_IF_ERROR(flush());
  if (marker) {
    TxnRequest& clearing = pending_.emplace_back();
    *clearing.add_success() = delete_operation(kZeroByte, marker_key_);
    *clearing.add_success() = delete_operation(marker_key_ + '\0', kZeroByte);
  }
  return flush();
}

Outcome<> ImportWriter::restart() {
  ASSIGN_OR_RETURN(const auto marker, read_marker());
  RETURN_IF_ERROR(parse_marker_position(marker));
  return begin(marker);
}

Outcome<> ImportWriter::put(mvccpb::KeyValue kv, int64_t source_revision) {
  if (kv.key().starts_with(kReservedKeyPrefix) || kv.key() == marker_key_) {
    return failed(kNegativeResult, fmt::format("the source has the key '{}', which Conclave reserves", kv.key()),
                  "Delete it there. To copy a Conclave cluster, use `conclave snapshot`.");
  }
  etcdserverpb::RequestOp operation;
  etcdserverpb::PutRequest& put = *operation.mutable_request_put();
  put.set_key(kv.key());
  put.set_value(std::move(*kv.mutable_value()));
  put.set_lease(kv.lease());
  if (operation.ByteSizeLong() <= kTxnBytesMax) return add(std::move(operation), source_revision);
  // This value is too large to share a transaction with the marker key's update, so write it with a plain Put.
  RETURN_IF_ERROR(flush());
  auto written = destination_.call(rpc::etcd::kv::kPut, put);
  if (written) return {};
  const std::string& reason = written.error().reason;
  if (reason != reason::kRequestTooLarge && reason != reason::kMessageTooLarge) return std::unexpected(written.error());
  return failed(kNegativeResult,
                fmt::format("the key '{}' has a value of {} bytes, and Conclave limits a request to 1.5 MiB", put.key(),
                            put.value().size()),
                "Shorten or delete it at the source.");
}

Outcome<> ImportWriter::remove(const std::string& key, int64_t source_revision) {
  return add(delete_operation(key), source_revision);
}

Outcome<> ImportWriter::add(etcdserverpb::RequestOp operation, int64_t source_revision) {
  const size_t bytes = operation.ByteSizeLong();
  const bool fits_in_last = !pending_.empty() && source_revision == last_source_revision_ &&
                            pending_.back().success_size() < kTxnOperationsMax &&
                            pending_.back().ByteSizeLong() + bytes <= kTxnBytesMax;
  if (!fits_in_last) {
    if (pending_.size() >= kPendingTxnsMax || pending_bytes_ >= kPendingBytesMax) RETURN_IF_ERROR(flush());
    pending_.emplace_back();
  }
  *pending_.back().add_success() = std::move(operation);
  pending_bytes_ += bytes;
  last_source_revision_ = source_revision;
  return {};
}

std::string ImportWriter::serialize_with_marker_check(TxnRequest changes, uint64_t position) const {
  compare_marker(changes, marker_key_, Compare::VALUE).set_value(marker_value(position));
  put_marker(changes, marker_key_, marker_value(position + 1));
  return changes.SerializeAsString();
}

Outcome<> ImportWriter::flush() {
  while (!pending_.empty()) {
    RETURN_IF_ERROR(destination_.console().pause({}));
    std::vector<std::string> requests;
    requests.reserve(pending_.size());
    for (const TxnRequest& changes : pending_)
      requests.push_back(serialize_with_marker_check(changes, position_ + requests.size()));
    const std::vector<Answer> answers =
        destination_.endpoints().call_many(rpc::etcd::kv::kTxn.path, requests, destination_.timeout());
    size_t applied = answers.size();
    if (!std::ranges::all_of(answers, has_succeeded)) {
      ASSIGN_OR_RETURN(const auto marker, read_marker());
      ASSIGN_OR_RETURN(const uint64_t position, parse_marker_position(marker));
      applied = position - position_;
    }
    if (applied > 0) destination_.record_success();
    position_ += applied;
    pending_.erase(pending_.begin(), pending_.begin() + static_cast<ptrdiff_t>(applied));
    if (applied < answers.size() && !answers[applied].status.ok()) {
      RETURN_IF_ERROR(destination_.recover_from(answers[applied]));
    }
  }
  pending_bytes_ = 0;
  return {};
}

Outcome<> ImportWriter::finish() {
  RETURN_IF_ERROR(flush());
  TxnRequest txn;
  compare_marker(txn, marker_key_, Compare::VALUE).set_value(marker_value(position_));
  *txn.add_success() = delete_operation(marker_key_);
  RETURN_IF_ERROR(destination_.call(rpc::etcd::kv::kTxn, txn));
  ASSIGN_OR_RETURN(const auto marker, read_marker());
  if (marker) return failed(kNegativeResult, "another import has taken over the destination");
  return {};
}

}  // namespace conclave::cli
