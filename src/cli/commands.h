// Each function here registers subcommands through Command (command_line.h). verbs.h has those that use CLI11 itself.
// `after_dashes` has the unparsed words after "--".
#pragma once

#include <string>
#include <vector>

#include "cli/command_line.h"

namespace conclave::cli {

// `conclave dev` runs a throw-away cluster, and `conclave dev kill|pause|resume` injects faults into it.
void add_dev(const Command& top, std::vector<std::string> after_dashes);
// `conclave elect NAME [-- CMD ...]` runs a command while this process is the leader.
void add_elect(const Command& top, std::vector<std::string> after_dashes);
// `conclave locks|elections|groups|pools|queues|sessions|members` show who has what.
void add_list_commands(const Command& top);
// `conclave kv txn` changes several keys at once. Call add_kv() first.
void add_kv_txn(const Command& top);
// `conclave import` copies an etcd.
void add_import(const Command& top);
// `conclave doctor` finds problems.
void add_doctor(const Command& top);
// `conclave top` shows the cluster's activity.
void add_top(const Command& top);
// `conclave debug bundle` collects diagnostics in one file.
void add_debug(const Command& top);
// `conclave help`, `conclave completion` and `conclave version`.
void add_help(const Command& top);

}  // namespace conclave::cli
