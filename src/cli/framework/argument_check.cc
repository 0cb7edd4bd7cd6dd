#include "cli/framework/argument_check.h"

#include <algorithm>
#include <string>

#include <fmt/format.h>

namespace conclave::cli {
namespace {

constexpr std::string_view kByteOrderMark = "\xef\xbb\xbf";

// Empty text is an ordinary value for these. An empty KEY or PREFIX may be read, and the commands that would change
// every key check it themselves, to offer --all.
constexpr std::string_view kMayBeEmpty[] = {"VALUE",   "CMD",    "COMMAND",  "KEY",      "PREFIX",
                                            "--value", "--note", "--reason", "--result", "--error"};

constexpr std::string_view kNameOptions[] = {
    "NAME",   "KEY",    "PREFIX",      "GROUP",        "MEMBER",       "POOL",         "ITEM",
    "WORKER", "QUEUE",  "TASK",        "USER",         "ROLE",         "SERVER",       "FILE",
    "--name", "--task", "--prefix",    "--queue",      "--namespace",  "--range-end",  "--zone",
    "--del",  "--of",   "--if-exists", "--if-missing", "--if-created", "--if-modified"};
// The name is followed by = and a value, which may hold anything.
constexpr std::string_view kAssigningOptions[] = {"--put", "--if-value", "--header", "ITEM=WEIGHT"};

// Whatever has got such a name, from a library or an earlier release, can still be found and removed.
constexpr std::string_view kListingOrDeletingCommands[] = {
    "locks",         "elections",    "groups",          "pools",        "queues",        "schedules",
    "sessions",      "namespaces",   "members",         "history",      "kv get",        "kv ls",
    "kv usage",      "kv del",       "locks break",     "locks ask",    "sessions kill", "group view",
    "group leave",   "pool status",  "pool delete",     "queue status", "queue show",    "queue cancel",
    "queue purge",   "queue delete", "schedule delete", "auth why",     "user get",      "user revoke",
    "user delete",   "role get",     "role revoke",     "role delete",  "namespace get", "namespace delete",
    "member status", "member rm"};
// A server that has run with such a flag, as from a template, must still start after an upgrade.
constexpr std::string_view kServerCommands[] = {"start", "config show"};

template <class List>
bool is_among(const List& list, std::string_view word) {
  return std::ranges::count(list, word) > 0;
}

// Messages escape a carriage return, but not the mark.
std::string with_visible_marks(std::string name) {
  for (size_t at = 0; (at = name.find(kByteOrderMark, at)) != std::string::npos;)
    name.replace(at, kByteOrderMark.size(), R"(\xef\xbb\xbf)");
  return name;
}

Outcome<> check_empty(std::string_view command, std::string_view option) {
  if (is_among(kMayBeEmpty, option) || is_among(kServerCommands, command)) return {};
  if (option == "--prefix" && is_among(kListingOrDeletingCommands, command)) return {};
  return failed(kUsage, fmt::format("{} is empty, as an unset variable would be", option),
                "Nothing was changed. Give it a value, or leave it out.");
}

Outcome<> check_name(std::string_view command, std::string_view option, std::string_view value) {
  const bool assigns = is_among(kAssigningOptions, option);
  if (!assigns && !is_among(kNameOptions, option)) return {};
  const std::string_view name = assigns ? value.substr(0, value.find('=')) : value;
  const bool has_carriage_return = name.contains('\r');
  // PowerShell writes UTF-16, of which a shell drops only the zero bytes.
  if (!has_carriage_return && !name.contains(kByteOrderMark) && !name.starts_with("\xff\xfe")) return {};
  const std::string message =
      fmt::format("{}: '{}' contains a {}, and so is another name than it seems", option,
                  with_visible_marks(std::string(name)), has_carriage_return ? "carriage return" : "byte order mark");
  if (option == "--del" || is_among(kListingOrDeletingCommands, command) || is_among(kServerCommands, command)) {
    print_progress(message);
    return {};
  }
  return failed(kUsage, message,
                "Its script or list was probably saved on Windows. Convert that with dos2unix, or save it as UTF-8 "
                "with LF line ends and no byte order mark.");
}

}  // namespace

Outcome<> check_argument(std::string_view path, std::string_view option, std::string_view value) {
  const std::string_view command = path.substr(path.find(' ') + 1);
  return value.empty() ? check_empty(command, option) : check_name(command, option, value);
}

Outcome<> take_command(std::vector<std::string>& command, const std::vector<std::string>& after_dashes) {
  if (after_dashes.empty()) return {};
  if (!command.empty())
    return failed(kUsage, fmt::format("'{}' stands before --: put -- before the whole command", command.front()));
  command = after_dashes;
  return {};
}

}  // namespace conclave::cli
