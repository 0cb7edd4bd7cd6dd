// Each function here registers subcommands through Command (command_line.h). verbs.h declares the functions that take a
// CLI11 app directly. `after_dashes` has the unparsed words after "--".
#pragma once

#include <string>
#include <vector>

#include "cli/command_line.h"

namespace conclave::cli {

// `conclave dev` runs a throw-away cluster, and `conclave dev kill|pause|resume` injects faults into it.
void add_dev(const Command& top, std::vector<std::string> after_dashes);
// `conclave elect NAME [-- CMD ...]` runs a command while this process is the leader.
void add_elect(const Command& top, std::vector<std::string> after_dashes);
// `conclave locks|elections|groups|pools|queues|sessions|members` list those objects, or describe one of them.
void add_list_commands(const Command& top);
// `conclave kv txn` changes several keys in one transaction. Call add_kv() first.
void add_kv_txn(const Command& top);
// `conclave import` copies the keys and leases of a running etcd cluster.
void add_import(const Command& top);
// `conclave doctor` checks a cluster for problems and suggests fixes.
void add_doctor(const Command& top);
// `conclave top` shows the cluster's activity.
void add_top(const Command& top);
// `conclave debug bundle` collects diagnostics in one file.
void add_debug(const Command& top);
// `conclave help`, `conclave completion` and `conclave version`.
void add_help(const Command& top);

}  // namespace conclave::cli
