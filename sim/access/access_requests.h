// Generates random etcd requests for the access suite, each with the permissions it requires. Most parts of a request
// are chosen so that the caller may do them. A forbidden request thus usually lacks just one right, so a single missing
// check in the server lets it through.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/random.h"
#include "sim/access/access_check.h"

namespace etcdserverpb {
class DeleteRangeRequest;
class PutRequest;
class RangeRequest;
class RequestOp;
class TxnRequest;
}  // namespace etcdserverpb

namespace conclave::sim {

// Returns one of a few key prefixes ("folders"), which also serve as lock names.
[[nodiscard]] std::string draw_folder(Random& random);
[[nodiscard]] KeySpan span_of_folder(const std::string& folder);
// Returns a random span: one key, part of a folder, a folder, several folders, or all keys from some key on.
[[nodiscard]] KeySpan draw_span(Random& random);

class AccessRequests {
 public:
  AccessRequests(const AccessCheck& access_check, Random random) : access_check_(access_check), random_(random) {}

  // Returns a random unary request on keys or leases.
  [[nodiscard]] AccessRequest draw(const Caller& caller);
  [[nodiscard]] AccessRequest watch(const Caller& caller);
  [[nodiscard]] AccessRequest put_on_lease(const Caller& caller, int64_t lease);
  [[nodiscard]] static AccessRequest grant(const Caller& caller, int64_t lease);
  // Registers a lease. Later requests use the most recently registered leases.
  void add_lease(int64_t lease) { leases_.push_back(lease); }

 private:
  enum class KeyAccess : uint8_t { kRead, kPut, kDelete };

  // These generate part of a request and add the permissions that it requires to `request`.
  [[nodiscard]] KeySpan draw_keys(AccessRequest& request, KeyAccess use);
  void fill_randomly(AccessRequest& request, etcdserverpb::RangeRequest& range);
  void fill_randomly(AccessRequest& request, etcdserverpb::PutRequest& put);
  void fill_randomly(AccessRequest& request, etcdserverpb::DeleteRangeRequest& erase);
  void fill_randomly(AccessRequest& request, etcdserverpb::TxnRequest& txn, int depth = 0);
  void fill_randomly(AccessRequest& request, etcdserverpb::RequestOp& operation, int depth);

  template <class Message>
  [[nodiscard]] AccessRequest draw_write(const Caller& caller, const std::string& method, keyspace::CommandKind kind);
  [[nodiscard]] AccessRequest draw_read(const Caller& caller);
  [[nodiscard]] AccessRequest draw_lease_request(const Caller& caller);
  [[nodiscard]] int64_t draw_lease();

  const AccessCheck& access_check_;
  Random random_;
  std::vector<int64_t> leases_;
  uint64_t value_counter_ = 0;
};

}  // namespace conclave::sim
