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

// Tells on the standard error that a password or certificate which has worked is refused now, or soon will be. All
// clients of a process together say that once, until it works again.
class RefusalWarning {
 public:
  void print(const std::string& message);
  void on_accepted();

 private:
  std::string printed_;
};

class PasswordFile {
 public:
  // `password` is what the file had when the client was made.
  PasswordFile(std::string path, std::string password);

  // Reads the file again. The result is empty if the client must wait for the file to change.
  [[nodiscard]] std::string choose(Instant now);
  void on_accepted(const std::string& password);
  // Returns false if the refusal is final, because no password has worked yet and none is left to try.
  [[nodiscard]] bool waits_after_refusal(const std::string& password, Instant now);
  // Says why the client waits.
  [[nodiscard]] std::string wait_message() const;

 private:
  std::string path_;
  std::string last_read_;
  std::string fallback_;  // the last password that has worked, or else the first that was read
  std::string refused_;
  Instant refused_until_{};
  bool has_worked_ = false;
  bool has_wrong_encoding_ = false;
};

}  // namespace conclave::client
