#include "coordination/work/declaration.h"

#include <memory>
#include <vector>

#include <google/protobuf/util/message_differencer.h>

#include "coordination/common/recipe.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {
namespace {

constexpr uint8_t kFormatVersion = 1;

// Without an earlier declaration, a value that is set may be an operator's.
void keep_only_news(const std::optional<Declaration>& last, const google::protobuf::Message& present,
                    google::protobuf::Message& settings) {
  const std::unique_ptr<google::protobuf::Message> before(settings.New());
  const bool is_known = last && before->ParseFromString(last->settings);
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

}  // namespace

std::string declared_record_key(ByteView name) {
  return concat({kDeclaredRecordPrefix, name});
}

std::string encode(const Declaration& declaration) {
  std::string out;
  ByteWriter writer(out);
  writer.fixed(kFormatVersion);
  writer.varint(declaration.session.value());
  writer.sized(declaration.settings);
  return out;
}

bool decode(ByteView bytes, Declaration& out) {
  ByteReader reader(bytes);
  const auto version = reader.fixed<uint8_t>();
  out.session = SessionId(reader.varint());
  out.settings = reader.sized();
  return reader.finished() && version == kFormatVersion;
}

std::optional<Declaration> last_declaration(const keyspace::View& view, ByteView name) {
  const keyspace::Record* const record = view.system_record(declared_record_key(name));
  Declaration last;
  return record != nullptr && decode(record->value, last) ? std::optional(last) : std::nullopt;
}

bool plan_declaration(const keyspace::View& view, ByteView name, const v1::Declarer& declarer,
                      const google::protobuf::Message* present, google::protobuf::Message& settings,
                      CommandBuilder& command) {
  settings.DiscardUnknownFields();
  const Declaration next{.session = SessionId(static_cast<uint64_t>(declarer.session())),
                         .settings = settings.SerializeAsString()};
  if (present == nullptr && declarer.again()) return false;
  if (present != nullptr) {
    const std::optional<Declaration> last = last_declaration(view, name);
    // A service that names no settings must not make those of another look new.
    if (last && (next.settings.empty() || last->settings == next.settings)) return false;
    // Two releases that run side by side must not undo each other's settings every few seconds.
    if (last && declarer.again() && view.session(last->session) != nullptr) return false;
    keep_only_news(last, *present, settings);
  }
  const std::string key = declared_record_key(name);
  command.if_record_written_at(key, written_at(view, key)).put_record(key, encode(next), {});
  return true;
}

void add_declaration_erasure(const keyspace::View& view, ByteView name, CommandBuilder& command) {
  if (const std::string key = declared_record_key(name); view.system_record(key) != nullptr) command.erase_record(key);
}

}  // namespace conclave::coordination
