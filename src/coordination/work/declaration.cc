#include "coordination/work/declaration.h"

#include <algorithm>
#include <memory>
#include <vector>

#include <google/protobuf/util/message_differencer.h>

#include "coordination/common/recipe.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {
namespace {

constexpr uint8_t kFormatVersion = 1;
constexpr uint8_t kFormatVersionAfterRollback = 2;

// Without an earlier declaration, a value that is set may be an operator's.
void keep_only_news(const std::optional<Declaration>& last, const google::protobuf::Message& present,
                    google::protobuf::Message& settings) {
  const std::unique_ptr<google::protobuf::Message> before(settings.New());
  const bool is_known = last && before->ParseFromString(last->after_rollback.value_or(last->settings));
  const google::protobuf::Reflection& reflection = *settings.GetReflection();
  std::vector<const google::protobuf::FieldDescriptor*> fields;
  reflection.ListFields(settings, &fields);
  google::protobuf::util::MessageDifferencer values;
  for (const google::protobuf::FieldDescriptor* const field : fields) {
    const bool stays =
        is_known ? reflection.HasField(*before, field) && values.CompareWithFields(*before, settings, {field}, {field})
                 : reflection.HasField(present, field);
    if (stays) reflection.ClearField(&settings, field);
  }
}

// Returns whether a setting is still as it was last declared, although `settings` no longer names it.
bool drops_settings(const Declaration& last, const google::protobuf::Message& present,
                    const google::protobuf::Message& settings) {
  const std::unique_ptr<google::protobuf::Message> before(settings.New());
  if (!before->ParseFromString(last.settings)) return false;
  const google::protobuf::Reflection& reflection = *before->GetReflection();
  std::vector<const google::protobuf::FieldDescriptor*> fields;
  reflection.ListFields(*before, &fields);
  google::protobuf::util::MessageDifferencer values;
  return std::ranges::any_of(fields, [&](const google::protobuf::FieldDescriptor* field) {
    return !reflection.HasField(settings, field) && values.CompareWithFields(*before, present, {field}, {field});
  });
}

void add_declared_record(const keyspace::View& view, ByteView name, const Declaration& declaration,
                         CommandBuilder& command) {
  const std::string key = declared_record_key(name);
  command.if_record_written_at(key, written_at(view, key)).put_record(key, encode(declaration), {});
}

}  // namespace

std::string declared_record_key(ByteView name) {
  return concat({kDeclaredRecordPrefix, name});
}

std::string encode(const Declaration& declaration) {
  std::string out;
  ByteWriter writer(out);
  writer.fixed(declaration.after_rollback ? kFormatVersionAfterRollback : kFormatVersion);
  writer.varint(declaration.session.value());
  writer.sized(declaration.settings);
  if (declaration.after_rollback) writer.sized(*declaration.after_rollback);
  return out;
}

bool decode(ByteView bytes, Declaration& out) {
  ByteReader reader(bytes);
  const auto version = reader.fixed<uint8_t>();
  out.session = SessionId(reader.varint());
  out.settings = reader.sized();
  out.after_rollback.reset();
  if (version == kFormatVersionAfterRollback) out.after_rollback.emplace(reader.sized());
  return reader.finished() && (version == kFormatVersion || out.after_rollback);
}

std::optional<Declaration> last_declaration(const keyspace::View& view, ByteView name) {
  const keyspace::Record* const record = view.system_record(declared_record_key(name));
  Declaration last;
  return record != nullptr && decode(record->value, last) ? std::optional(last) : std::nullopt;
}

DeclarationPlan plan_declaration(const keyspace::View& view, ByteView name, const v1::Declarer& declarer,
                                 const google::protobuf::Message* present, google::protobuf::Message& settings,
                                 CommandBuilder& command) {
  using enum DeclarationPlan::Write;
  settings.DiscardUnknownFields();
  Declaration next{.session = SessionId(static_cast<uint64_t>(declarer.session())),
                   .settings = settings.SerializeAsString()};
  if (present == nullptr && declarer.again()) return {};
  const std::optional<Declaration> last = present == nullptr ? std::nullopt : last_declaration(view, name);
  // Two releases that run side by side must not undo each other's settings every few seconds.
  if (last && declarer.again() && view.session(last->session) != nullptr) return {};
  DeclarationPlan plan{.write = kRecordOnly, .drops_settings = last && drops_settings(*last, *present, settings)};
  if (last && next.settings.empty()) {
    // A service that names no settings must not make those of another look new.
    next = *last;
    const bool may_be_rollback = !next.settings.empty();
    if (may_be_rollback && view.session(next.session) == nullptr) next.session = SessionId();
    if (may_be_rollback && !next.after_rollback) next.after_rollback = next.settings;
  } else if (last && next.settings == last->settings &&
             (declarer.again() || last->after_rollback.value_or(last->settings) == last->settings)) {
    // The record names a copy that runs, so that its end shows the end of this release. A copy that repeats its
    // declaration shows that the release had not ended yet.
    if (view.session(next.session) == nullptr) next.session = last->session;
    if (declarer.again() && last->after_rollback) next.after_rollback = next.settings;
  } else {
    if (present != nullptr) keep_only_news(last, *present, settings);
    plan.write = kSettings;
  }
  if (plan.write == kRecordOnly && next == last) plan.write = kNone;
  if (plan.write != kNone) add_declared_record(view, name, next, command);
  return plan;
}

void add_change_after_rollback(const keyspace::View& view, ByteView name, bool has_workers,
                               const google::protobuf::Message& changed, CommandBuilder& command) {
  std::optional<Declaration> last = last_declaration(view, name);
  if (!last || !last->after_rollback || view.session(last->session) != nullptr) return;
  // A service that started beside the declarer, and has gone too, may have been a script that ran long ago.
  if (last->session != SessionId() && !has_workers) return;
  const std::unique_ptr<google::protobuf::Message> unchanged(changed.New());
  if (!unchanged->ParseFromString(*last->after_rollback)) return;
  std::vector<const google::protobuf::FieldDescriptor*> fields;
  changed.GetReflection()->ListFields(changed, &fields);
  for (const google::protobuf::FieldDescriptor* const field : fields)
    changed.GetReflection()->ClearField(unchanged.get(), field);
  last->after_rollback = unchanged->SerializeAsString();
  add_declared_record(view, name, *last, command);
}

void add_declaration_erasure(const keyspace::View& view, ByteView name, CommandBuilder& command) {
  if (const std::string key = declared_record_key(name); view.system_record(key) != nullptr) command.erase_record(key);
}

}  // namespace conclave::coordination
