// The users and roles of the applied state, decoded, and what each user may do. Its owner tells it of every record that
// changes. Pointers into it are good until then.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "access/records.h"
#include "keyspace/key_set.h"
#include "keyspace/tables.h"

namespace conclave::access {

// The permissions of all roles of one user together.
struct Rights {
  std::string name;
  UserId user = 0;
  uint64_t since = 0;
  bool is_root = false;
  std::vector<std::string> roles;  // in order
  keyspace::KeySet readable;
  keyspace::KeySet writable;
};

class Rules {
 public:
  void load(const keyspace::Tables& tables);
  // False if the record is none of those that make up the rules.
  bool on_record(const keyspace::Tables& tables, ByteView key);

  [[nodiscard]] bool enabled() const { return state_.enabled; }
  // The number in keyspace::kRulesRecord.
  [[nodiscard]] uint64_t number() const { return number_; }
  [[nodiscard]] const State& state() const { return state_; }
  [[nodiscard]] LogIndex changed_at() const { return changed_at_; }

  [[nodiscard]] const std::map<std::string, User, std::less<>>& users() const { return users_; }
  [[nodiscard]] const std::map<std::string, Role, std::less<>>& roles() const { return roles_; }
  // These return null, or nothing, if there is no such user or role.
  [[nodiscard]] const User* user(std::string_view name) const;
  [[nodiscard]] const Role* role(std::string_view name) const;
  [[nodiscard]] std::optional<uint64_t> role_id(std::string_view name) const;
  [[nodiscard]] const Rights* rights(UserId id) const;
  [[nodiscard]] const Rights* rights(std::string_view name) const;

 private:
  State state_;
  uint64_t number_ = 0;
  LogIndex changed_at_;
  std::map<std::string, User, std::less<>> users_;
  std::map<std::string, Role, std::less<>> roles_;
  std::unordered_map<UserId, std::string> names_;
  mutable std::unordered_map<UserId, Rights> rights_;  // computed on first use after a change
};

}  // namespace conclave::access
