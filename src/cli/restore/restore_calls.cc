#include "cli/restore/restore_calls.h"

namespace conclave::cli {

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
  const auto history = endpoints().keep_to_one_history();
  RevisionReader reader(*this, 0, prefix);
  while (true) {
    ASSIGN_OR_RETURN(const std::optional<mvccpb::KeyValue> key, reader.next());
    if (!key) return {};
    visit(*key);
  }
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
