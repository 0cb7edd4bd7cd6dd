// The reference model's checks of a request that do not depend on the state.
#pragma once

#include <string>

#include "etcd/rpc.pb.h"

namespace conclave::keyspace::model {

inline constexpr const char* kKeyNotFound = "etcdserver: key not found";

bool in_range(const std::string& candidate, const std::string& key, const std::string& range_end);

// Each overload returns the error text, or "" if the request is valid.
std::string check(const etcdserverpb::RangeRequest& request);
std::string check(const etcdserverpb::PutRequest& request);
std::string check(const etcdserverpb::DeleteRangeRequest& request);
std::string check(const etcdserverpb::TxnRequest& request);

}  // namespace conclave::keyspace::model
