// Json is a value to be written as JSON, by nlohmann-json. Only json.cc includes that library, because it is slow to
// compile. It is not part of conclave_base, so that the client library does not depend on it: link conclave_json.
#pragma once

#include <concepts>
#include <cstdint>
#include <initializer_list>
#include <memory>
#include <string>
#include <string_view>
#include <type_traits>

namespace conclave {

class Json {
 public:
  struct Member;

  // Makes null. The other constructors are implicit, so that an object can be written as a list of names and values.
  Json();
  Json(bool value);
  Json(int64_t number);
  Json(uint64_t number);
  Json(double number);
  template <std::integral Integer>
  Json(Integer number) : Json(static_cast<std::conditional_t<std::is_signed_v<Integer>, int64_t, uint64_t>>(number)) {}
  // The text may be any bytes. Those that are not valid UTF-8 are written as U+FFFD.
  Json(std::string_view text);
  Json(const std::string& text) : Json(std::string_view(text)) {}
  Json(const char* text) : Json(std::string_view(text)) {}
  Json(const Json& other);
  Json(Json&& other) noexcept;
  Json& operator=(const Json& other);
  Json& operator=(Json&& other) noexcept;
  ~Json();

  [[nodiscard]] static Json array();
  // Members are written in the order in which they were added.
  [[nodiscard]] static Json object(std::initializer_list<Member> members);
  // Reads what another writer, such as libprotobuf, has made. Returns null if the text is not JSON.
  [[nodiscard]] static Json parse(std::string_view text);

  // Appends to an array.
  void append(Json element);
  // Adds a member to an object, or replaces the one of that name.
  void set(Member member);

  // Returns one line, without spaces between the parts and without a line ending.
  [[nodiscard]] std::string text() const;

 private:
  struct Value;
  std::unique_ptr<Value> value_;
};

struct Json::Member {
  std::string name;
  Json value;
};

}  // namespace conclave
