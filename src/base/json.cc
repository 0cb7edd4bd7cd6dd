#include "base/json.h"

#include <utility>

#include <nlohmann/json.hpp>

#include "base/assert.h"

namespace conclave {

using nlohmann::ordered_json;

struct Json::Value {
  ordered_json json;
};

Json::Json() : value_(std::make_unique<Value>()) {}
Json::Json(bool value) : value_(new Value{value}) {}
Json::Json(int64_t number) : value_(new Value{number}) {}
Json::Json(uint64_t number) : value_(new Value{number}) {}
Json::Json(double number) : value_(new Value{number}) {}
Json::Json(std::string_view text) : value_(new Value{std::string(text)}) {}
Json::Json(const Json& other) : value_(std::make_unique<Value>(*other.value_)) {}
Json::Json(Json&& other) noexcept = default;
Json& Json::operator=(Json&& other) noexcept = default;
Json::~Json() = default;

Json& Json::operator=(const Json& other) {
  return *this = Json(other);
}

Json Json::array() {
  Json made;
  made.value_->json = ordered_json::array();
  return made;
}

Json Json::object(std::initializer_list<Member> members) {
  Json made;
  made.value_->json = ordered_json::object();
  // Growing would copy the members that are already there.
  made.value_->json.get_ref<ordered_json::object_t&>().reserve(members.size());
  for (const Member& member : members) made.set(member);
  return made;
}

Json Json::parse(std::string_view text) {
  Json made;
  ordered_json parsed = ordered_json::parse(text, nullptr, /*allow_exceptions=*/false);
  if (!parsed.is_discarded()) made.value_->json = std::move(parsed);
  return made;
}

void Json::append(Json element) {
  ASSERT(value_->json.is_array());
  value_->json.push_back(std::move(element.value_->json));
}

void Json::set(Member member) {
  ASSERT(value_->json.is_object());
  value_->json[member.name] = std::move(member.value.value_->json);
}

std::string Json::text() const {
  return value_->json.dump(/*indent=*/-1, ' ', /*ensure_ascii=*/false, ordered_json::error_handler_t::replace);
}

}  // namespace conclave
