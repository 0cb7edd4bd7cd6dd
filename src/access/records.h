// The system records of users and roles; clients never see them as keys. docs/internals/access.md gives their bytes.
// The records that the state machine reads itself are in keyspace/tables/clearance.h.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "keyspace/common/requests.h"

namespace conclave::access {

inline constexpr size_t kUsersMax = 10'000;
inline constexpr size_t kRolesMax = 10'000;
inline constexpr size_t kNameBytesMax = 256;
// A user or role is one record, and must fit into one entry of the log.
inline constexpr size_t kRolesPerUserMax = 1000;
inline constexpr size_t kPermissionsPerRoleMax = 1000;
inline constexpr size_t kRoleBytesMax = size_t{1} << 20;

inline constexpr std::string_view kStateRecordKey = "auth/state";
inline constexpr std::string_view kUserRecordPrefix = "auth/user/";
inline constexpr std::string_view kRoleRecordPrefix = "auth/role/";

// "root" names both the user that must exist and the role that has all permissions.
inline constexpr std::string_view kRoot = "root";
// A built-in role that sees names, counts and health, but no values. A cluster that has added a role of this name
// grants that one instead, so the built-in role is known by its id, which no other role can have.
inline constexpr std::string_view kMonitor = "monitor";
inline constexpr uint64_t kMonitorRoleId = UINT64_MAX;
// A role that may download snapshots, and is built in like that one. Older servers do not know its id.
inline constexpr std::string_view kBackup = "backup";
inline constexpr uint64_t kBackupRoleId = UINT64_MAX - 1;

// User ids are random, so that a token never matches another user, even after a restore. Zero means no user.
using UserId = uint64_t;
// Identifies callers on the admin socket, who have root's permissions without logging in.
inline constexpr UserId kAdminSocketUser = 1;

// Every change writes this record and is guarded by it, so changes happen one at a time.
struct State {
  bool enabled = false;
  uint64_t revision = 1;  // etcd's authRevision
  // The id of the role root, which can be granted without having been added.
  uint64_t root_role_id = 0;
  friend bool operator==(const State&, const State&) = default;
};

struct User {
  UserId id = 0;
  // The auth revision of the last password change or sign-out. A token is valid only if it contains this value.
  uint64_t credentials_revision = 0;
  bool no_password = false;  // the user is identified by a certificate only
  std::string password_hash;
  // Maps role names to role ids. A grant counts only while the role has that id, so deleting a role need not update
  // users.
  std::map<std::string, uint64_t, std::less<>> roles;
  friend bool operator==(const User&, const User&) = default;
};

struct Permission {
  enum class Type : uint8_t { kRead = 0, kWrite = 1, kReadWrite = 2 };  // the values match etcd's API
  Type type = Type::kRead;
  std::string key;
  std::string range_end;
  [[nodiscard]] bool reads() const { return type != Type::kWrite; }
  [[nodiscard]] bool writes() const { return type != Type::kRead; }
  [[nodiscard]] keyspace::KeyRange range() const { return keyspace::KeyRange::of(key, range_end); }
  friend bool operator==(const Permission&, const Permission&) = default;
};

struct Role {
  uint64_t id = 0;
  std::vector<Permission> permissions;  // sorted by key
  friend bool operator==(const Role&, const Role&) = default;
};

[[nodiscard]] std::string user_record_key(std::string_view name);
[[nodiscard]] std::string role_record_key(std::string_view name);

[[nodiscard]] std::string encode(const State& state);
[[nodiscard]] std::string encode(const User& user);
[[nodiscard]] std::string encode(const Role& role);
[[nodiscard]] bool decode(ByteView bytes, State& out);
[[nodiscard]] bool decode(ByteView bytes, User& out);
[[nodiscard]] bool decode(ByteView bytes, Role& out);

}  // namespace conclave::access
