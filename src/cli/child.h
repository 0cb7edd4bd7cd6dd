// Child runs a command in its own process group, without a shell and with inherited standard streams. The kernel kills
// it when the starting thread exits, so start it from the main thread. Every descendant of this process counts as part
// of the command.
#pragma once

#include <sys/types.h>

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/error.h"

namespace conclave::cli {

struct ChildOptions {
  std::vector<std::string> command;      // the argument vector for execvp()
  std::vector<std::string> environment;  // NAME=VALUE entries, added to the inherited environment
  // The process group that owns the terminal when the command does not. Zero means this process's group.
  pid_t parent_group = 0;
  bool gets_terminal = true;  // applies only if that group is in the foreground
  // The descriptors that the command inherits besides the standard ones. If unset, it inherits all.
  std::optional<std::vector<int>> files{};
};

// Returns the open descriptors above 2, in ascending order.
[[nodiscard]] std::vector<int> open_descriptors();

class Child {
 public:
  [[nodiscard]] static Result<Child> start(const ChildOptions& options);

  // The pid is also the id of the command's process group.
  [[nodiscard]] pid_t pid() const { return pid_; }
  // Signals the command and all its descendants. After a terminating signal, stopped processes are continued so that
  // they can exit.
  void signal(int number) const;
  // Returns the exit code, or 128 plus the signal number, once the command has ended. It also reaps other children, and
  // stores their codes in `others`.
  [[nodiscard]] std::optional<int> ended(std::map<pid_t, int>* others = nullptr);
  // Returns whether any descendant remains, including those that are not reaped yet.
  [[nodiscard]] bool has_descendants() const;
  // Moves the command to the foreground and continues it, if `parent_group` has the terminal.
  bool offer_terminal();
  // Returns the terminal to `parent_group`.
  void reclaim_terminal() const;

 private:
  Child(pid_t pid, int terminal, pid_t parent_group, bool has_terminal)
      : pid_(pid), terminal_fd_(terminal), parent_group_(parent_group), has_terminal_(has_terminal) {}
  pid_t pid_;
  int terminal_fd_;  // never closed; -1 if there is no terminal
  pid_t parent_group_;
  bool has_terminal_;
};

}  // namespace conclave::cli
