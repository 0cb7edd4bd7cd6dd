#include "cli/framework/password.h"

#include <termios.h>
#include <unistd.h>

#include <csignal>
#include <cstdlib>
#include <cstring>
#include <memory>
#include <utility>

#include "cli/framework/files.h"
#include "client/transport/password_file.h"

namespace conclave::cli {

const std::string& take_password_variable() {
  static const std::string kPassword = [] {
    char* const value = std::getenv("CONCLAVE_PASSWORD");  // NOLINT(concurrency-mt-unsafe): no threads yet
    if (value == nullptr) return std::string();
    std::string copy = value;
    // /proc/PID/environ shows the original bytes even after unsetenv().
    ::explicit_bzero(value, copy.size());
    ::unsetenv("CONCLAVE_PASSWORD");  // NOLINT(concurrency-mt-unsafe): no threads yet
    return copy;
  }();
  return kPassword;
}

Result<std::string> read_password_file(const std::string& path) {
  const std::string name = path == "-" ? "the standard input" : path;
  ASSIGN_OR_RETURN(std::string text, path == "-" ? read_to_end(*stdin, name) : read_file(path));
  return client::parse_password(std::move(text), name);
}

bool has_terminal() {
  return ::isatty(STDIN_FILENO) == 1 || ::isatty(STDERR_FILENO) == 1;
}

Result<std::string> prompt_for_password(const std::string& prompt) {
  const std::unique_ptr<std::FILE, int (*)(std::FILE*)> file(std::fopen("/dev/tty", "r+e"), std::fclose);
  const int terminal = file ? ::fileno(file.get()) : -1;
  termios before{};
  if (!file || ::tcgetattr(terminal, &before) != 0) {
    return fail(ErrorCode::kIo, "there is no terminal to ask for a password");
  }
  // Ctrl-C ends the line instead of the process, so that the terminal gets its echo back first.
  termios hidden = before;
  hidden.c_lflag &= ~static_cast<tcflag_t>(ECHO | ISIG);
  hidden.c_cc[VEOL] = before.c_cc[VINTR];
  if (::tcsetattr(terminal, TCSANOW, &hidden) != 0) return fail(ErrorCode::kIo, "the terminal cannot hide a password");
  ::dprintf(terminal, "%s", prompt.c_str());
  std::string password;
  cc_t letter = '\n';
  while (::read(terminal, &letter, 1) == 1 && letter != '\n' && letter != before.c_cc[VINTR]) {
    password.push_back(static_cast<char>(letter));
  }
  ::tcsetattr(terminal, TCSANOW, &before);
  ::dprintf(terminal, "\n");
  if (letter == before.c_cc[VINTR]) std::raise(SIGINT);
  if (letter != '\n' || password.empty()) return fail(ErrorCode::kIo, "no password was typed");
  return password;
}

}  // namespace conclave::cli
