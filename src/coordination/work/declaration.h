// Remembers what a service's code last said about a queue or a pool, in the record declared/NAME, so that whoever
// changed a setting last wins (Declarer in conclave/v1/pool.proto).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include <google/protobuf/message.h>

#include "base/bytes.h"
#include "base/types.h"
#include "conclave/v1/pool.pb.h"
#include "coordination/common/command_builder.h"
#include "coordination/common/refusal.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

inline constexpr std::string_view kDeclaredRecordPrefix = "declared/";

struct Declaration {
  SessionId session;     // zero once a service without settings has started after its end
  std::string settings;  // a serialised QueueSettings, or an UpdatePool without its name
  // Set once a service that names no settings has started, which may be a rollback. It has those of `settings` that no
  // operator has changed since the declarer ended, and the others count as new.
  std::optional<std::string> after_rollback{};
  friend bool operator==(const Declaration&, const Declaration&) = default;
};
[[nodiscard]] std::string declared_record_key(ByteView name);
[[nodiscard]] std::string encode(const Declaration& declaration);
[[nodiscard]] bool decode(ByteView bytes, Declaration& out);
[[nodiscard]] std::optional<Declaration> last_declaration(const keyspace::View& view, ByteView name);

struct DeclarationPlan {
  // A write of only the record changes no setting, so the service can start even if it is refused.
  enum class Write : uint8_t { kNone, kRecordOnly, kSettings };
  Write write = Write::kNone;
  bool drops_settings = false;  // some stay in force that the code no longer names
};
// If the declaration changes something, this adds the new record to `command`, and leaves in `settings` only those that
// are to be applied. `present` is of the same type, or null if the name does not exist yet.
[[nodiscard]] DeclarationPlan plan_declaration(const keyspace::View& view, ByteView name, const v1::Declarer& declarer,
                                               const google::protobuf::Message* present,
                                               google::protobuf::Message& settings, CommandBuilder& command);
// Call this for an operator's change. If it follows a rollback, code that names those settings again will take effect.
void add_change_after_rollback(const keyspace::View& view, ByteView name, bool has_workers,
                               const google::protobuf::Message& changed, CommandBuilder& command);
void add_declaration_erasure(const keyspace::View& view, ByteView name, CommandBuilder& command);

}  // namespace conclave::coordination
