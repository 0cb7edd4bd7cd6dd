#include "access/records.h"

namespace conclave::access {
namespace {

constexpr uint8_t kFormatVersion = 1;

ByteReader begin_reading(ByteView bytes) {
  ByteReader reader(bytes);
  if (reader.fixed<uint8_t>() != kFormatVersion) reader.reject();
  return reader;
}

uint64_t read_bounded_number(ByteReader& reader, uint64_t most) {
  const uint64_t number = reader.varint();
  if (number <= most) return number;
  reader.reject();
  return 0;
}

}  // namespace

std::string user_record_key(std::string_view name) {
  return std::string(kUserRecordPrefix).append(name);
}

std::string role_record_key(std::string_view name) {
  return std::string(kRoleRecordPrefix).append(name);
}

std::string encode(const State& state) {
  std::string bytes(1, kFormatVersion);
  ByteWriter writer(bytes);
  writer.varint(state.enabled ? 1 : 0);
  writer.varint(state.revision);
  writer.varint(state.root_role_id);
  return bytes;
}

bool decode(ByteView bytes, State& out) {
  ByteReader reader = begin_reading(bytes);
  out.enabled = read_bounded_number(reader, 1) == 1;
  out.revision = reader.varint();
  out.root_role_id = reader.varint();
  return reader.finished();
}

std::string encode(const User& user) {
  std::string bytes(1, kFormatVersion);
  ByteWriter writer(bytes);
  writer.varint(user.id);
  writer.varint(user.credentials_revision);
  writer.varint(user.no_password ? 1 : 0);
  writer.sized(user.password_hash);
  writer.varint(user.roles.size());
  for (const auto& [name, id] : user.roles) {
    writer.sized(name);
    writer.varint(id);
  }
  return bytes;
}

bool decode(ByteView bytes, User& out) {
  ByteReader reader = begin_reading(bytes);
  out.id = reader.varint();
  out.credentials_revision = reader.varint();
  out.no_password = read_bounded_number(reader, 1) == 1;
  out.password_hash = reader.sized();
  out.roles.clear();
  for (uint64_t left = read_bounded_number(reader, kRolesPerUserMax); left > 0; --left) {
    const ByteView name = reader.sized();
    out.roles.emplace(name, reader.varint());
  }
  return reader.finished() && out.id > kAdminSocketUser;
}

std::string encode(const Role& role) {
  std::string bytes(1, kFormatVersion);
  ByteWriter writer(bytes);
  writer.varint(role.id);
  writer.varint(role.permissions.size());
  for (const Permission& permission : role.permissions) {
    writer.varint(static_cast<uint8_t>(permission.type));
    writer.sized(permission.key);
    writer.sized(permission.range_end);
  }
  return bytes;
}

bool decode(ByteView bytes, Role& out) {
  ByteReader reader = begin_reading(bytes);
  out.id = reader.varint();
  out.permissions.resize(read_bounded_number(reader, kPermissionsPerRoleMax));
  for (Permission& permission : out.permissions) {
    const uint64_t type = read_bounded_number(reader, static_cast<uint8_t>(Permission::Type::kReadWrite));
    permission.type = static_cast<Permission::Type>(type);
    permission.key = reader.sized();
    permission.range_end = reader.sized();
  }
  return reader.finished();
}

}  // namespace conclave::access
