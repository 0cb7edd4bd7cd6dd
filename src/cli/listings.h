// What the plural nouns share with their subcommands, so that connection flags work before and after the subcommand.
#pragma once

#include <memory>
#include <string>

#include "cli/command_line.h"
#include "cli/queries.h"

namespace conclave::cli {

struct ListingArguments {
  ConnectionFlags common;
  Query query;
  std::string output = "table";
  bool watches = false;
};

// Adds `conclave locks break|ask`, `conclave sessions kill` and `conclave elections transfer`.
void add_interventions(const Command& top, const std::shared_ptr<ListingArguments>& noun);

}  // namespace conclave::cli
