// The permissions in the table of methods. A native call needs the same permissions as direct access to its keys would.
// For example, the lock `orders` consists of the keys below `orders/`. See docs/operate/access.md.
//
// A malformed request is checked as if it were empty. Its handler refuses it.
#pragma once

#include "access/check.h"
#include "base/bytes.h"
#include "keyspace/commands/command.h"

namespace conclave::api::needs {

template <class Message>
Message parse_message(ByteView bytes) {
  Message message;
  if (!message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) message.Clear();
  return message;
}

template <class Message, class Value>
auto field_of(Value (Message::*getter)() const, ByteView bytes) {
  return (parse_message<Message>(bytes).*getter)();
}

// Anybody may call, though a session's secret may still be needed.
void nothing(access::Check& check, ByteView message);
// Any user may call. A list shows only what that user may see.
void user(access::Check& check, ByteView message);
void root(access::Check& check, ByteView message);
void backup(access::Check& check, ByteView message);

// The role "monitor" may call too. The handler hides the values from it.
template <auto kNeeds>
void or_monitor(access::Check& check, ByteView message) {
  if (!check.may_monitor()) kNeeds(check, message);
}

// ---- Permissions that depend on one field of the request, which is given by its getter ----
template <auto kField>
void read_below(access::Check& check, ByteView message) {
  check.require_read_below(field_of(kField, message));
}
template <auto kField>
void write_below(access::Check& check, ByteView message) {
  check.require_write_below(field_of(kField, message));
}
// Without a prefix, a list shows only what the user may read.
template <auto kField>
void list_prefix(access::Check& check, ByteView message) {
  const auto prefix = field_of(kField, message);
  prefix.empty() ? check.require_user() : check.require_read_prefix(prefix);
}
template <auto kField>
void read_tasks(access::Check& check, ByteView message) {
  check.require_read_tasks(field_of(kField, message));
}
template <auto kField>
void write_tasks(access::Check& check, ByteView message) {
  check.require_write_tasks(field_of(kField, message));
}
template <auto kField>
void user_named(access::Check& check, ByteView message) {
  check.require_user_named(field_of(kField, message));
}
template <auto kField>
void role(access::Check& check, ByteView message) {
  check.require_role(field_of(kField, message));
}
template <auto kField>
void read_write_below(access::Check& check, ByteView message) {
  check.require_read_write_below(field_of(kField, message));
}
template <auto kField>
void write_lease(access::Check& check, ByteView message) {
  check.require_write_lease(LeaseId(field_of(kField, message)));
}

// ---- etcd's services ----
void require_command(access::Check& check, keyspace::CommandKind kind, ByteView message);
template <keyspace::CommandKind kKind>
void command(access::Check& check, ByteView message) {
  require_command(check, kKind, message);
}
template <class Request>
void claim(access::Check& check, ByteView message) {
  const auto request = parse_message<Request>(message);
  check.require_read_write_below(request.name()).require_write_lease(LeaseId(request.lease()));
}
void range(access::Check& check, ByteView message);
void watch(access::Check& check, ByteView message);
void lease_time_to_live(access::Check& check, ByteView message);
void alarm(access::Check& check, ByteView message);
void unlock(access::Check& check, ByteView message);
void proclaim(access::Check& check, ByteView message);
void resign(access::Check& check, ByteView message);

// ---- Sessions ----
template <class Request>
void own_session(access::Check& check, ByteView message) {
  check.require_session(SessionId(static_cast<uint64_t>(parse_message<Request>(message).session())));
}
void describe_session(access::Check& check, ByteView message);
void break_session(access::Check& check, ByteView message);
void kill_session(access::Check& check, ByteView message);
void keep_session(access::Check& check, ByteView message);
void consume(access::Check& check, ByteView message);

}  // namespace conclave::api::needs
