// One access check: each need_ function states something that a request needs, and error() tells the first need that
// the caller does not meet. A check refers to the state and the rules, so it must not be kept beyond the current entry.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "access/rules.h"
#include "keyspace/command.h"
#include "keyspace/errors.h"

namespace conclave::access {

class Check {
 public:
  // Allows everything, as while access control is disabled.
  Check() = default;
  // `rights` is null if the caller is no known user; `if_unknown` is then the error of every need.
  Check(const keyspace::Tables& tables, const Rights* rights,
        keyspace::ErrorId if_unknown = keyspace::ErrorId::kPermissionDenied)
      : tables_(&tables), rights_(rights), if_unknown_(if_unknown) {}

  // No credentials are needed, but invalid ones are refused.
  Check& need_valid_credentials();
  Check& need_user();
  Check& need_root();
  Check& need_to_be(std::string_view user);
  Check& need_role(std::string_view role);

  Check& need_read(const keyspace::KeyRange& range);
  Check& need_write(const keyspace::KeyRange& range);
  Check& need_read_prefix(ByteView prefix);
  // These are about all keys below NAME/, which make up a lock, election, group, pool or queue.
  Check& need_read_name(ByteView name);
  Check& need_write_name(ByteView name);

  Check& need_read_lease(LeaseId lease);
  Check& need_write_lease(LeaseId lease);
  // Like need_read_lease(), but another user's session passes if its keys are readable.
  Check& need_list_lease(const keyspace::Lease& lease);
  // For a caller that also has to show the session's secret, which is enough for a session without a user.
  Check& need_session(SessionId session);

  // Everything that one of etcd's commands could read or write, whichever way its compares go. Our own commands need
  // nothing here, because the requests that they are made from are checked by name.
  Check& need_command(keyspace::CommandKind kind, ByteView canonical);

  [[nodiscard]] bool allows() const { return error_ == keyspace::ErrorId::kNone; }
  [[nodiscard]] keyspace::ErrorId error() const { return error_; }
  // The need that was not met, for the audit trail: "write [a, b)".
  [[nodiscard]] const std::string& unmet() const { return unmet_; }
  // Whether it is pointless to state needs, because all are met.
  [[nodiscard]] bool allows_everything() const {
    return tables_ == nullptr || (rights_ != nullptr && rights_->is_root);
  }
  // Null if access control is disabled or the caller is no known user.
  [[nodiscard]] const Rights* rights() const { return rights_; }
  // The caller's ranges by which need_write_lease() passed; nothing if no lease had to be checked.
  [[nodiscard]] const std::optional<keyspace::KeySet>& lease_keys() const { return lease_keys_; }

 private:
  template <class IsMet, class Describe>
  Check& need(IsMet is_met, Describe description);
  void need_put(const keyspace::PutRequest& put);
  void need_delete(const keyspace::DeleteRangeRequest& request);
  void need_transaction(const keyspace::Program& program);

  const keyspace::Tables* tables_ = nullptr;
  const Rights* rights_ = nullptr;
  keyspace::ErrorId if_unknown_ = keyspace::ErrorId::kNone;
  keyspace::ErrorId error_ = keyspace::ErrorId::kNone;
  std::string unmet_;
  std::optional<keyspace::KeySet> lease_keys_;
};

}  // namespace conclave::access
