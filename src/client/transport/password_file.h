// PasswordFile chooses the password for each login of a client that takes it from a file. All four libraries follow
// the same rules, which docs/internals/libraries.md explains.
#pragma once

#include <string>
#include <string_view>

#include "base/error.h"
#include "base/time.h"

namespace conclave::client {

// Returns the text's only line, without a byte order mark or line ending. `name` is used in error messages.
[[nodiscard]] Result<std::string> parse_password(std::string text, std::string_view name);
[[nodiscard]] Result<std::string> read_password(const std::string& path);
// Returns the absolute path, or nothing unless it is a regular file. A pipe can be read only once.
[[nodiscard]] std::string path_to_follow(const std::string& path);
// Prints to the standard error, once in a process.
void warn_of_password_without_user();

class PasswordFile {
 public:
  PasswordFile(std::string path, std::string password);

  // Reads the file again. The result is empty if the client must wait for the file to change.
  [[nodiscard]] std::string choose(Instant now);
  void on_accepted(const std::string& password);
  // Returns false if the refusal is final, because no password has worked yet.
  [[nodiscard]] bool waits_after_refusal(const std::string& password, Instant now);

 private:
  std::string path_;
  std::string last_read_;
  std::string accepted_;
  std::string refused_;
  Instant refused_until_{};
  bool has_worked_ = false;
};

}  // namespace conclave::client
