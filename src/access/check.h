// One access check. Each require_ function adds a requirement, and error() reports the first that the caller fails. A
// check points into the state, so it must not be kept while another entry is applied.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "access/rules.h"
#include "keyspace/commands/command.h"
#include "keyspace/common/errors.h"

namespace conclave::access {

class Check {
 public:
  // Allows everything, as while access control is disabled.
  Check() = default;
  // The same, for a caller that counts as root although access control is disabled.
  [[nodiscard]] static Check of_operator() {
    Check check;
    check.is_operator_ = true;
    return check;
  }
  // Fails no requirement, but notes the namespace of the first key that has one, for namespace_id().
  [[nodiscard]] static Check of_keys_only(const keyspace::Tables& tables) {
    Check check(tables, nullptr);
    check.notes_keys_ = true;
    return check;
  }
  // For a user of a closed namespace, who fails every requirement.
  [[nodiscard]] static Check of_closed(const keyspace::Tables& tables, keyspace::NamespaceId id) {
    Check check(tables, nullptr, keyspace::ErrorId::kNamespaceClosed);
    check.namespace_id_ = id;
    return check;
  }
  // `rights` is null if the caller is not a known user. Every requirement then fails with `unknown_user_error`.
  Check(const keyspace::Tables& tables, const Rights* rights,
        keyspace::ErrorId unknown_user_error = keyspace::ErrorId::kPermissionDenied)
      : tables_(&tables), rights_(rights), unknown_user_error_(unknown_user_error) {}

  // No credentials are needed, but invalid ones are refused.
  Check& require_valid_credentials();
  Check& require_user();
  Check& require_root();
  Check& require_backup_role();
  Check& require_user_named(std::string_view user);
  Check& require_role(std::string_view role);

  Check& require_read(const keyspace::KeyRange& range);
  Check& require_write(const keyspace::KeyRange& range);
  Check& require_read_prefix(ByteView prefix);
  // These require access to all keys below NAME/, which make up a lock, election, group, pool or queue.
  Check& require_read_below(ByteView name);
  Check& require_write_below(ByteView name);
  Check& require_read_write_below(ByteView name) { return require_read_below(name).require_write_below(name); }
  // The same for the tasks of a queue. Dead letters also go with the permission for their queue, if it owns them.
  Check& require_read_tasks(ByteView queue) { return require_tasks(&Check::require_read_below, queue); }
  Check& require_write_tasks(ByteView queue) { return require_tasks(&Check::require_write_below, queue); }

  Check& require_read_lease(LeaseId lease);
  Check& require_write_lease(LeaseId lease);
  // Like require_read_lease(), but another user's session passes if its keys are readable.
  Check& require_list_lease(const keyspace::Lease& lease);
  // Requires a user from whom the lease is not hidden.
  Check& require_see_lease(LeaseId lease);
  // Requires that the caller is the session's user. A session without a user is protected only by its secret.
  Check& require_session(SessionId session);

  // Requires access to every key that an etcd command could read or write, in both branches of a transaction. Native
  // commands need nothing here, because their requests have already been checked.
  Check& require_command(keyspace::CommandKind kind, ByteView canonical);

  [[nodiscard]] bool allows() const { return error_ == keyspace::ErrorId::kNone; }
  [[nodiscard]] keyspace::ErrorId error() const { return error_; }
  // Describes the failed requirement for the audit trail, for example "write [a, b)".
  [[nodiscard]] const std::string& unmet_requirement() const { return unmet_requirement_; }
  // Returns true if access control is disabled or the caller is root, so that checking can be skipped.
  [[nodiscard]] bool allows_everything() const {
    return tables_ == nullptr || (rights_ != nullptr && rights_->is_root);
  }
  // Returns whether the caller may see the names, counts and health of everything, though perhaps no values.
  [[nodiscard]] bool may_monitor() const { return allows_everything() || (rights_ != nullptr && rights_->is_monitor); }
  // Returns whether the caller may read the keys below NAME/.
  [[nodiscard]] bool may_read_below(ByteView name) const;
  // Returns whether a list may show the lock, election, group, pool or queue of that name.
  [[nodiscard]] bool may_list(ByteView name) const { return may_monitor() || may_read_below(name); }
  // Returns whether the lease or session belongs to another namespace, and no role of the caller lets it be seen.
  [[nodiscard]] bool is_hidden(const keyspace::Lease& lease) const;
  // Returns whether may_list() is true for all names with the prefix.
  [[nodiscard]] bool may_list_all(ByteView prefix = {}) const;
  // Root is exempt from the limits of namespaces. Unlike allows_everything(), this is not true of everybody.
  [[nodiscard]] bool is_root() const { return is_operator_ || (rights_ != nullptr && rights_->is_root); }
  [[nodiscard]] keyspace::NamespaceId namespace_id() const {
    return rights_ == nullptr ? namespace_id_ : rights_->namespace_id;
  }
  // Returns the caller's rights, or null if access control is disabled or the caller is not a known user.
  [[nodiscard]] const Rights* rights() const { return rights_; }
  // Only for a check that has rights().
  [[nodiscard]] const keyspace::Tables& tables() const { return *tables_; }
  // Returns the permitted key ranges that satisfied require_write_lease(), or nullopt if no lease was checked.
  [[nodiscard]] const std::optional<keyspace::KeySet>& lease_keys() const { return lease_key_ranges_; }

 private:
  template <class IsMet, class Describe>
  Check& require(IsMet is_met, Describe description);
  Check& require_tasks(Check& (Check::*require_below)(ByteView), ByteView queue);
  [[nodiscard]] bool may_use(LeaseId lease, const keyspace::KeySet& keys, keyspace::KeySet* used) const;
  void note(const keyspace::KeyRange& range);
  void require_put(const keyspace::PutRequest& put);
  void require_delete(const keyspace::DeleteRangeRequest& request);
  void require_transaction(const keyspace::ParsedTxn& program);

  const keyspace::Tables* tables_ = nullptr;
  const Rights* rights_ = nullptr;
  keyspace::ErrorId unknown_user_error_ = keyspace::ErrorId::kNone;
  keyspace::ErrorId error_ = keyspace::ErrorId::kNone;
  bool is_operator_ = false;
  bool notes_keys_ = false;
  keyspace::NamespaceId namespace_id_;
  std::string unmet_requirement_;
  std::optional<keyspace::KeySet> lease_key_ranges_;
};

}  // namespace conclave::access
