// The list of all commands. Each function declares its subcommands through Command (command_line.h), and
// main.cc calls them. `after_dashes` has the unparsed words after "--".
#pragma once

#include <string>
#include <vector>

#include "cli/framework/command_line.h"

namespace conclave::cli {

// `conclave dev` runs a throw-away cluster, and `conclave dev kill|pause|resume` injects faults into it.
void add_dev(const Command& top, std::vector<std::string> after_dashes);
// `conclave elect NAME [-- CMD ...]` runs a command while this process is the leader.
void add_elect(const Command& top, std::vector<std::string> after_dashes);
// `conclave locks|elections|groups|pools|queues|sessions|namespaces|members` list those objects, or describe one.
void add_list_commands(const Command& top);
// `conclave kv txn` changes several keys in one transaction. Call add_kv() first.
void add_kv_txn(const Command& top);
// `conclave kv usage` shows which prefixes use the quota. Call add_kv() first.
void add_kv_usage(const Command& top);
// `conclave namespace create|set|get|delete|move` manages namespaces. It calls add_namespace_move().
void add_namespace(const Command& top);
void add_namespace_move(const Command& parent);
// `conclave import` copies the keys and leases of a running etcd cluster.
void add_import(const Command& top);
// `conclave doctor` checks a cluster for problems and suggests fixes.
void add_doctor(const Command& top);
// `conclave history` shows who held what, and what became of a task.
void add_history(const Command& top);
// `conclave top` shows the cluster's activity.
void add_top(const Command& top);
// `conclave debug bundle` collects diagnostics in one file.
void add_debug(const Command& top);
// `conclave help`, `conclave completion` and `conclave version`.
void add_help(const Command& top);
// `conclave inspect wal|snapshot PATH` prints the contents of data files, offline.
void add_inspect(const Command& top);
// `conclave recover plan|apply` rebuilds a cluster that has lost its quorum, offline.
void add_recover(const Command& top);
// `conclave snapshot save|verify|restore` backs up and restores the cluster's state.
void add_snapshot(const Command& top);
// `conclave kv put|get|del|ls|watch|restore` reads and writes keys. It calls add_kv_restore().
void add_kv(const Command& top);
void add_kv_restore(const Command& kv);
// `conclave lock NAME [-- CMD ...]` holds a lock while a command runs.
void add_lock(const Command& top, std::vector<std::string> after_dashes);
// `conclave group join|leave|view|watch|wait` manages group membership.
void add_group(const Command& top, std::vector<std::string> after_dashes);
// `conclave pool create|set|serve|status|move|retry|drain|delete` distributes items over workers.
void add_pool(const Command& top, std::vector<std::string> after_dashes);
// `conclave queue ...` puts and processes tasks, and manages their queues.
void add_queue(const Command& top, std::vector<std::string> after_dashes);
// `conclave schedule create|set|pause|resume|run|reset|delete` manages schedules.
void add_schedule(const Command& top);
// `conclave status` shows each server and whether the cluster has a quorum.
void add_status(const Command& top);
// `conclave start` runs a server, and `conclave config show` prints its configuration.
void add_start(const Command& top);
// `conclave init` creates a cluster from running, empty servers.
void add_init(const Command& top);
// `conclave member ls|add|rm|promote|replace` lists and changes the cluster's members.
void add_member(const Command& top);
// `conclave leader transfer` moves the leadership to another server.
void add_leader(const Command& top);
// `conclave settings` and `conclave setting` show and change cluster-wide settings.
void add_setting(const Command& top);
// `conclave auth`, `conclave user` and `conclave role`: access control.
void add_access(const Command& top);
// `conclave cert init|issue` creates a CA and certificates.
void add_cert(const Command& top);
// `conclave bench kv|lock|locks|queue|watch|failover` benchmarks a cluster.
void add_bench(const Command& top);

}  // namespace conclave::cli
