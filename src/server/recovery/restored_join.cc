#include "server/recovery/restored_join.h"

#include <algorithm>
#include <string>
#include <vector>

#include "base/node_id.h"
#include "server/data/small_file.h"

namespace conclave::server {
namespace {

constexpr std::string_view kRestoredJoinFile = "restored-join";

std::string join_text(std::span<const JoinEntry> servers) {
  std::string text;
  for (const JoinEntry& server : servers)
    text += fmt::format("{}{}={}", text.empty() ? "" : ",", server.name, server.address().text());
  return text;
}

bool names_all_voters(std::span<const JoinEntry> join, std::span<const NodeId> voters) {
  return std::ranges::all_of(voters, [join](NodeId voter) {
    return std::ranges::any_of(join, [voter](const JoinEntry& entry) { return node_id_of(entry.name) == voter; });
  });
}

}  // namespace

Status write_restored_join(env::Disk& disk, std::span<const JoinEntry> servers) {
  return servers.size() > 1 ? write_small_file(disk, kRestoredJoinFile, join_text(servers)) : Status();
}

Status check_restored_join(env::Disk& disk, std::span<const NodeId> voters, std::span<const JoinEntry> join) {
  if (voters.size() <= 1) return {};
  const auto restored = parse_join(read_small_file(disk, kRestoredJoinFile).value_or(""));
  // Earlier releases wrote no such file, but their voters' ids show whether a name is missing.
  if (!restored || !names_all_voters(*restored, voters)) {
    if (names_all_voters(join, voters)) return {};
    return fail(
        ErrorCode::kInvalidArgument,
        "this directory was restored for {} servers, and --join does not name them all. Use the --join of the restore",
        voters.size());
  }
  for (const JoinEntry& member : *restored) {
    const auto found = std::ranges::find(join, member.name, &JoinEntry::name);
    if (found != join.end() && found->address() == member.address()) continue;
    return fail(
        ErrorCode::kInvalidArgument,
        "--join differs from that of the restore: it {0} {1}. Start this server with --join {2} or put this line "
        "into its configuration: join = \"{2}\"",
        found == join.end() ? "lacks" : "has another address for", member.name, join_text(*restored));
  }
  return {};
}

}  // namespace conclave::server
