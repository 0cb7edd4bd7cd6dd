#include "keyspace/testing/model_validation.h"

#include <algorithm>
#include <set>
#include <utility>
#include <vector>

namespace conclave::keyspace::model {
namespace {

using etcdserverpb::Compare;
using etcdserverpb::RangeRequest;
using etcdserverpb::RequestOp;
using etcdserverpb::TxnRequest;

const char* const kEmptyKey = "etcdserver: key is not provided";
const char* const kTooManyOperations = "etcdserver: too many operations in txn request";
const char* const kDuplicate = "etcdserver: duplicate key given in txn request";
const char* const kInvalidSort = "etcdserver: invalid sort option";

struct WriteSet {
  std::set<std::string> puts;
  std::vector<std::pair<std::string, std::string>> deletes;
};

std::string check_txn(const TxnRequest& request, int budget);

std::string check_operation(const RequestOp& operation, int budget) {
  if (operation.has_request_range()) return check(operation.request_range());
  if (operation.has_request_put()) return check(operation.request_put());
  if (operation.has_request_delete_range()) return check(operation.request_delete_range());
  if (operation.has_request_txn()) return check_txn(operation.request_txn(), budget);
  return kKeyNotFound;
}

std::string check_txn(const TxnRequest& request, int budget) {
  int largest = std::max({request.compare_size(), request.success_size(), request.failure_size()});
  if (largest > budget) return kTooManyOperations;
  for (const Compare& compare : request.compare()) {
    if (compare.key().empty()) return kEmptyKey;
  }
  for (const RequestOp& operation : request.success()) {
    std::string error = check_operation(operation, budget - largest);
    if (!error.empty()) return error;
  }
  for (const RequestOp& operation : request.failure()) {
    std::string error = check_operation(operation, budget - largest);
    if (!error.empty()) return error;
  }
  return "";
}

bool has_unknown_compare(const TxnRequest& request) {
  for (const Compare& compare : request.compare()) {
    if (!Compare::CompareResult_IsValid(compare.result())) return true;
    if (!Compare::CompareTarget_IsValid(compare.target())) return true;
  }
  for (const auto* operations : {&request.success(), &request.failure()}) {
    for (const RequestOp& operation : *operations) {
      if (operation.has_request_txn() && has_unknown_compare(operation.request_txn())) return true;
    }
  }
  return false;
}

bool has_unknown_sort(const TxnRequest& request) {
  for (const auto* operations : {&request.success(), &request.failure()}) {
    for (const RequestOp& operation : *operations) {
      if (operation.has_request_txn() && has_unknown_sort(operation.request_txn())) return true;
      if (operation.has_request_range()) {
        const RangeRequest& range = operation.request_range();
        if (!RangeRequest::SortOrder_IsValid(range.sort_order())) return true;
        if (!RangeRequest::SortTarget_IsValid(range.sort_target())) return true;
      }
    }
  }
  return false;
}

// Returns whether a key is put twice, or both put and deleted. A nested transaction's puts are checked against the
// deletes of this level and of earlier nested transactions, and this level's puts against everything.
bool conflicts(const google::protobuf::RepeatedPtrField<RequestOp>& operations, WriteSet* written) {
  auto deleted = [&](const std::string& key) {
    for (const auto& [begin, end] : written->deletes) {
      if (in_range(key, begin, end)) return true;
    }
    return false;
  };
  for (const RequestOp& operation : operations) {
    if (operation.has_request_delete_range()) {
      written->deletes.emplace_back(operation.request_delete_range().key(),
                                    operation.request_delete_range().range_end());
    }
  }
  for (const RequestOp& operation : operations) {
    if (!operation.has_request_txn()) continue;
    WriteSet then;
    WriteSet otherwise;
    if (conflicts(operation.request_txn().success(), &then)) return true;
    if (conflicts(operation.request_txn().failure(), &otherwise)) return true;
    std::set<std::string> both = then.puts;
    both.insert(otherwise.puts.begin(), otherwise.puts.end());
    for (const std::string& key : both) {
      if (deleted(key) || written->puts.contains(key)) return true;
    }
    written->puts.insert(both.begin(), both.end());
    for (const WriteSet* branch : {&then, &otherwise}) {
      written->deletes.insert(written->deletes.end(), branch->deletes.begin(), branch->deletes.end());
    }
  }
  for (const RequestOp& operation : operations) {
    if (!operation.has_request_put()) continue;
    const std::string& key = operation.request_put().key();
    if (deleted(key) || !written->puts.insert(key).second) return true;
  }
  return false;
}

}  // namespace

bool in_range(const std::string& candidate, const std::string& key, const std::string& range_end) {
  if (range_end.empty()) return candidate == key;
  if (range_end == std::string(1, '\0')) return candidate >= key;
  return candidate >= key && candidate < range_end;
}

std::string check(const RangeRequest& request) {
  if (request.key().empty()) return kEmptyKey;
  if (!RangeRequest::SortOrder_IsValid(request.sort_order())) return kInvalidSort;
  if (!RangeRequest::SortTarget_IsValid(request.sort_target())) return kInvalidSort;
  return "";
}

std::string check(const etcdserverpb::PutRequest& request) {
  if (request.key().empty()) return kEmptyKey;
  if (request.ignore_value() && !request.value().empty()) return "etcdserver: value is provided";
  if (request.ignore_lease() && request.lease() != 0) return "etcdserver: lease is provided";
  return "";
}

std::string check(const etcdserverpb::DeleteRangeRequest& request) {
  return request.key().empty() ? kEmptyKey : "";
}

std::string check(const TxnRequest& request) {
  if (has_unknown_compare(request)) return "UNKNOWN_ENUM_VALUE";
  if (has_unknown_sort(request)) return kInvalidSort;
  std::string error = check_txn(request, 128);
  if (!error.empty()) return error;
  WriteSet success;
  WriteSet failure;
  if (conflicts(request.success(), &success) || conflicts(request.failure(), &failure)) return kDuplicate;
  return "";
}

}  // namespace conclave::keyspace::model
