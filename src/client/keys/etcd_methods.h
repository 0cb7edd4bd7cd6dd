// etcd's methods with the library's own copies of their messages, which let a program link etcd's as well.
#pragma once

#include "conclave/client/etcd_ranges.pb.h"
#include "conclave/client/etcd_subset.pb.h"
#include "conclave/v1/methods.h"

namespace conclave::client {

inline constexpr rpc::Method<etcd::RangeRequest, etcd::RangeResponse> kGetKey{rpc::etcd::kv::kRange.path};
inline constexpr rpc::Method<etcd::PutRequest, etcd::PutResponse> kPutKey{rpc::etcd::kv::kPut.path};
inline constexpr rpc::Method<etcd::DeleteRangeRequest, etcd::DeleteRangeResponse> kDeleteKey{
    rpc::etcd::kv::kDeleteRange.path};
inline constexpr rpc::Method<etcd::TxnRequest, etcd::TxnResponse> kTxnOnKeys{rpc::etcd::kv::kTxn.path};
inline constexpr rpc::Method<ranges::RangeRequest, ranges::RangeResponse> kGetRange{rpc::etcd::kv::kRange.path};
inline constexpr rpc::Method<ranges::TxnRequest, ranges::TxnResponse> kTxnOnRanges{rpc::etcd::kv::kTxn.path};

}  // namespace conclave::client
