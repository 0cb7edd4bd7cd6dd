// The arguments of a list command such as `conclave locks`. Its subcommands share them, so that connection flags work
// both before and after the subcommand.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "cli/calls/cluster_queries.h"
#include "cli/framework/command_line.h"

namespace conclave::cli {

struct ListCommandArguments {
  ConnectionFlags common;
  Query query;
  std::string output = "table";
  bool watches = false;
};

// Prints the table of a list command, such as "pools", without a limit on its rows.
[[nodiscard]] Outcome<> print_whole_list(std::string_view command, const ConnectionFlags& common);

// Adds `conclave locks break|ask`, `conclave sessions kill` and `conclave elections transfer`.
void add_operator_commands(const Command& top, const std::shared_ptr<ListCommandArguments>& noun);

}  // namespace conclave::cli
