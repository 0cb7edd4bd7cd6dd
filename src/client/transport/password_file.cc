#include "client/transport/password_file.h"

#include <atomic>
#include <cerrno>
#include <cstdio>
#include <filesystem>
#include <memory>
#include <system_error>
#include <utility>

namespace conclave::client {
namespace {

constexpr size_t kPasswordFileBytesMax = 65'536;
// An operator may also mend the user instead of the file.
constexpr Duration kRefusedPasswordPause = std::chrono::seconds(60);

}  // namespace

Result<std::string> parse_password(std::string text, std::string_view name) {
  constexpr std::string_view kByteOrderMark = "\xef\xbb\xbf";
  if (text.starts_with(kByteOrderMark)) text.erase(0, kByteOrderMark.size());
  while (text.ends_with('\n') || text.ends_with('\r')) text.pop_back();
  if (text.empty()) return fail(ErrorCode::kIo, "{} contains no password", name);
  if (text.contains('\0')) return fail(ErrorCode::kIo, "{} must be saved as UTF-8 text", name);
  if (text.contains('\n')) return fail(ErrorCode::kIo, "{} must contain only the password, on one line", name);
  return text;
}

Result<std::string> read_password(const std::string& path) {
  std::string text(kPasswordFileBytesMax, '\0');
  const std::unique_ptr<std::FILE, int (*)(std::FILE*)> file(std::fopen(path.c_str(), "rbe"), std::fclose);
  if (file) text.resize(std::fread(text.data(), 1, text.size(), file.get()));
  if (!file || std::ferror(file.get()) != 0)
    return fail(ErrorCode::kIo, "{}: {}", path, std::generic_category().message(errno));
  return parse_password(std::move(text), path);
}

std::string path_to_follow(const std::string& path) {
  std::error_code ignored;
  return std::filesystem::is_regular_file(path, ignored) ? std::filesystem::absolute(path, ignored).string() : "";
}

void warn_of_password_without_user() {
  static std::atomic<bool> has_warned = false;
  if (has_warned.exchange(true)) return;
  std::fputs("conclave: warning: the password is ignored, because no user is given: set CONCLAVE_USER\n", stderr);
}

PasswordFile::PasswordFile(std::string path, std::string password)
    : path_(std::move(path)), last_read_(std::move(password)) {}

std::string PasswordFile::choose(Instant now) {
  // The file may be missing or empty while it is replaced.
  last_read_ = read_password(path_).value_or(last_read_);
  return last_read_ == refused_ && now < refused_until_ ? accepted_ : last_read_;
}

void PasswordFile::on_accepted(const std::string& password) {
  has_worked_ = true;
  accepted_ = password;
  refused_.clear();
}

bool PasswordFile::waits_after_refusal(const std::string& password, Instant now) {
  if (!has_worked_) return false;
  if (accepted_ == password) accepted_.clear();
  refused_ = password;
  refused_until_ = now + kRefusedPasswordPause;
  return true;
}

}  // namespace conclave::client
