#include "sim/access/access_requests.h"

#include <algorithm>

#include "etcd/rpc.pb.h"
#include "keyspace/store/txn_read.h"

namespace conclave::sim {
namespace {

using keyspace::CommandKind;

constexpr size_t kRecentLeaseCount = 3;
constexpr int kNestingMax = 2;

std::string draw_key(Random& random) {
  const std::string folder = draw_folder(random);
  return fmt::format("{}/k{}", folder, random.below(4));
}

template <class Message>
void set_keys(Message& message, const KeySpan& span) {
  message.set_key(span.key);
  message.set_range_end(span.end);
}

void set_write(AccessRequest& request, CommandKind kind, const google::protobuf::MessageLite& message) {
  request.message = message.SerializeAsString();
  if (kind == CommandKind::kTxn && keyspace::TxnRead::only_reads(request.message)) return;
  request.entry = AccessCheck::entry_name({.kind = kind}, request.message);
}

}  // namespace

// They come after the keys of all other workloads, which a range without an end would otherwise delete.
std::string draw_folder(Random& random) {
  return {static_cast<char>('w' + random.below(4))};
}

KeySpan span_of_folder(const std::string& folder) {
  return {.key = folder + "/", .end = folder + "0"};
}

KeySpan draw_span(Random& random) {
  const std::string one = draw_key(random);
  const std::string folder = one.substr(0, 1);
  switch (random.below(8)) {
    case 0:
    case 1:
      return {.key = one};
    case 2:
      return {.key = one, .end = std::string(1, '\0')};
    case 3:  // this case and the next give adjacent halves of a folder
      return {.key = folder + "/", .end = folder + "/k2"};
    case 4:
      return {.key = folder + "/k2", .end = folder + "0"};
    case 5:
      return {.key = one, .end = std::max(folder, draw_folder(random)) + "0"};
    default:
      return span_of_folder(folder);
  }
}

KeySpan AccessRequests::draw_keys(AccessRequest& request, KeyAccess use) {
  const auto list = use == KeyAccess::kRead ? &RequiredPermissions::reads : &RequiredPermissions::writes;
  KeySpan span;
  for (int attempts = random_.chance(1, 4) ? 1 : 8; attempts > 0; --attempts) {
    span = use == KeyAccess::kPut ? KeySpan{.key = draw_key(random_)} : draw_span(random_);
    RequiredPermissions required_permissions;
    (required_permissions.*list).push_back(span);
    if (access_check_.rules().allows(request.caller, required_permissions)) break;
  }
  (request.required_permissions.*list).push_back(span);
  return span;
}

int64_t AccessRequests::draw_lease() {
  return leases_[leases_.size() - 1 - random_.below(std::min(leases_.size(), kRecentLeaseCount))];
}

void AccessRequests::fill_randomly(AccessRequest& request, etcdserverpb::RangeRequest& range) {
  set_keys(range, draw_keys(request, KeyAccess::kRead));
  range.set_serializable(request.is_serializable);
}

void AccessRequests::fill_randomly(AccessRequest& request, etcdserverpb::PutRequest& put) {
  const KeySpan span = draw_keys(request, KeyAccess::kPut);
  put.set_key(span.key);
  put.set_value(fmt::format("a{}", ++value_counter_));
  put.set_prev_kv(random_.chance(1, 3));
  if (put.prev_kv()) request.required_permissions.reads.push_back(span);
  if (leases_.empty() || random_.coin()) return;
  put.set_lease(draw_lease());
  request.required_permissions.leases_written.push_back(put.lease());
}

void AccessRequests::fill_randomly(AccessRequest& request, etcdserverpb::DeleteRangeRequest& erase) {
  const KeySpan span = draw_keys(request, KeyAccess::kDelete);
  set_keys(erase, span);
  erase.set_prev_kv(random_.coin());
  if (erase.prev_kv()) request.required_permissions.reads.push_back(span);
}

void AccessRequests::fill_randomly(AccessRequest& request, etcdserverpb::TxnRequest& txn, int depth) {
  if (random_.coin()) {
    etcdserverpb::Compare& compare = *txn.add_compare();
    set_keys(compare, draw_keys(request, KeyAccess::kRead));
    compare.set_target(etcdserverpb::Compare::MOD);
    compare.set_result(random_.coin() ? etcdserverpb::Compare::LESS : etcdserverpb::Compare::GREATER);
    compare.set_mod_revision(access_check_.revision());
  }
  for (int count = random_.chance(1, 3) ? 2 : 1; count > 0; --count) {
    fill_randomly(request, random_.chance(2, 3) ? *txn.add_success() : *txn.add_failure(), depth);
  }
}

void AccessRequests::fill_randomly(AccessRequest& request, etcdserverpb::RequestOp& operation, int depth) {
  const uint64_t draw = random_.below(depth < kNestingMax ? 10 : 7);
  if (draw < 2 || request.is_serializable) {
    fill_randomly(request, *operation.mutable_request_range());
  } else if (draw < 6) {
    fill_randomly(request, *operation.mutable_request_put());
  } else if (draw < 7) {
    fill_randomly(request, *operation.mutable_request_delete_range());
  } else {
    fill_randomly(request, *operation.mutable_request_txn(), depth + 1);
  }
}

template <class Message>
AccessRequest AccessRequests::draw_write(const Caller& caller, const std::string& method, CommandKind kind) {
  AccessRequest request{.path = "/etcdserverpb.KV/" + method, .caller = caller};
  Message message;
  fill_randomly(request, message);
  set_write(request, kind, message);
  return request;
}

AccessRequest AccessRequests::draw_read(const Caller& caller) {
  AccessRequest request{.caller = caller, .is_serializable = random_.chance(1, 3)};
  if (request.is_serializable && random_.coin()) {
    etcdserverpb::TxnRequest txn;
    fill_randomly(request, txn);
    request.path = "/etcdserverpb.KV/Txn";
    request.message = txn.SerializeAsString();
  } else {
    etcdserverpb::RangeRequest range;
    fill_randomly(request, range);
    request.path = random_.chance(1, 4) ? "/etcdserverpb.KV/RangeStream" : "/etcdserverpb.KV/Range";
    request.message = range.SerializeAsString();
  }
  return request;
}

AccessRequest AccessRequests::draw_lease_request(const Caller& caller) {
  const int64_t lease = draw_lease();
  if (random_.coin()) {
    etcdserverpb::LeaseTimeToLiveRequest message;
    message.set_id(lease);
    message.set_keys(true);
    return {.path = "/etcdserverpb.Lease/LeaseTimeToLive",
            .message = message.SerializeAsString(),
            .caller = caller,
            .required_permissions = {.leases_read = {lease}}};
  }
  etcdserverpb::LeaseRevokeRequest message;
  message.set_id(lease);
  AccessRequest request{
      .path = "/etcdserverpb.Lease/LeaseRevoke", .caller = caller, .required_permissions = {.leases_written = {lease}}};
  set_write(request, CommandKind::kLeaseRevoke, message);
  return request;
}

AccessRequest AccessRequests::draw(const Caller& caller) {
  const uint64_t percent = random_.below(100);
  if (percent < 20) return draw_write<etcdserverpb::PutRequest>(caller, "Put", CommandKind::kPut);
  if (percent < 28)
    return draw_write<etcdserverpb::DeleteRangeRequest>(caller, "DeleteRange", CommandKind::kDeleteRange);
  if (percent < 70) return draw_write<etcdserverpb::TxnRequest>(caller, "Txn", CommandKind::kTxn);
  if (percent < 76 && !leases_.empty()) return draw_lease_request(caller);
  return draw_read(caller);
}

AccessRequest AccessRequests::watch(const Caller& caller) {
  AccessRequest request{.path = "/etcdserverpb.Watch/Watch", .caller = caller, .is_serializable = true};
  etcdserverpb::WatchRequest message;
  set_keys(*message.mutable_create_request(), draw_keys(request, KeyAccess::kRead));
  if (random_.coin())
    message.mutable_create_request()->set_start_revision(std::max<int64_t>(1, access_check_.revision() - 10));
  request.message = message.SerializeAsString();
  return request;
}

AccessRequest AccessRequests::put_on_lease(const Caller& caller, int64_t lease) {
  AccessRequest request{
      .path = "/etcdserverpb.KV/Put", .caller = caller, .required_permissions = {.leases_written = {lease}}};
  etcdserverpb::PutRequest put;
  put.set_key(draw_keys(request, KeyAccess::kPut).key);
  put.set_value(fmt::format("a{}", ++value_counter_));
  put.set_lease(lease);
  set_write(request, CommandKind::kPut, put);
  return request;
}

AccessRequest AccessRequests::grant(const Caller& caller, int64_t lease) {
  AccessRequest request{.path = "/etcdserverpb.Lease/LeaseGrant", .caller = caller};
  etcdserverpb::LeaseGrantRequest message;
  message.set_id(lease);
  message.set_ttl(3);
  set_write(request, CommandKind::kLeaseGrant, message);
  return request;
}

}  // namespace conclave::sim
