#include "server/data/identity.h"

#include <algorithm>
#include <charconv>

#include "base/ascii.h"
#include "base/crc32c.h"
#include "server/data/small_file.h"

namespace conclave::server {
namespace {

constexpr std::string_view kFile = "identity";
constexpr std::string_view kHeaderPrefix = "conclave identity ";
constexpr std::string_view kFirstLine = "conclave identity 1\n";
constexpr std::string_view kPreparedFirstLine = "conclave identity 2\n";
constexpr std::string_view kRemovedLine = "removed yes";
constexpr std::string_view kDivergedKey = "diverged";

std::string encode(const Identity& identity) {
  const std::string_view first_line = identity.is_prepared ? kPreparedFirstLine : kFirstLine;
  std::string text = fmt::format("{}cluster {:016x}\nnode {:016x}\nname {}\nboot {}\n", first_line,
                                 identity.cluster.value(), identity.node.value(), identity.name, identity.boot.value());
  if (identity.removed) text += fmt::format("{}\n", kRemovedLine);
  if (identity.diverged_at.value() != 0) text += fmt::format("{} {}\n", kDivergedKey, identity.diverged_at);
  text += fmt::format("crc32c {:08x}\n", crc32c(text));
  return text;
}

// If `text` starts with a line "KEY VALUE", stores the value, removes the line and returns true.
bool take_line(std::string_view& text, std::string_view key, std::string_view& value) {
  if (!text.starts_with(key) || text.size() <= key.size() || text[key.size()] != ' ') return false;
  const size_t end = text.find('\n');
  if (end == std::string_view::npos) return false;
  value = text.substr(key.size() + 1, end - key.size() - 1);
  text.remove_prefix(end + 1);
  return true;
}

bool parse_number(std::string_view text, int base, uint64_t& value) {
  const auto result = std::from_chars(text.data(), text.data() + text.size(), value, base);
  return result.ec == std::errc() && result.ptr == text.data() + text.size();
}

Result<Identity> decode(std::string_view whole) {
  std::string_view text = whole;
  std::string_view cluster, node, name, boot, removed, diverged, checksum;
  uint64_t cluster_number = 0, node_number = 0, boot_number = 0, diverged_number = 0, sum = 0;
  const bool is_prepared = text.starts_with(kPreparedFirstLine);
  bool good = is_prepared || text.starts_with(kFirstLine);
  // Check the version before the checksum, because a later version may use a different layout.
  if (uint64_t version = 0; !good && text.starts_with(kHeaderPrefix)) {
    const std::string_view number = text.substr(kHeaderPrefix.size(), text.find('\n') - kHeaderPrefix.size());
    if (parse_number(number, 10, version) && version > 2) {
      return fail(ErrorCode::kVersion, "the file {} is of version {}: a later build wrote it", kFile, version);
    }
  }
  if (good) text.remove_prefix(kFirstLine.size());
  good = good && take_line(text, "cluster", cluster) && take_line(text, "node", node) &&
         take_line(text, "name", name) && take_line(text, "boot", boot);
  const bool is_removed = good && take_line(text, "removed", removed);
  good = good && (!is_removed || removed == "yes");
  if (good && take_line(text, kDivergedKey, diverged)) {
    good = parse_number(diverged, 10, diverged_number) && diverged_number != 0;
  }
  const size_t covered = whole.size() - text.size();
  good = good && take_line(text, "crc32c", checksum) && text.empty() && parse_number(checksum, 16, sum) &&
         sum == crc32c(whole.substr(0, covered)) && parse_number(cluster, 16, cluster_number) &&
         parse_number(node, 16, node_number) && parse_number(boot, 10, boot_number);
  if (!good) return fail(ErrorCode::kMalformed, "the file {} is damaged", kFile);
  return Identity{.cluster = ClusterId(cluster_number),
                  .node = NodeId(node_number),
                  .name = std::string(name),
                  .boot = BootNumber(boot_number),
                  .removed = is_removed,
                  .diverged_at = LogIndex(diverged_number),
                  .is_prepared = is_prepared};
}

Result<JoinEntry> parse_entry(std::string_view text) {
  const size_t equals = std::min(text.find('='), text.size());
  const std::string_view name = trimmed(text.substr(0, equals));
  const std::string_view address = text.substr(std::min(equals + 1, text.size()));
  if (name.empty() || address.empty() || name.find_first_of(" \t\r\n") != std::string_view::npos) {
    return fail(ErrorCode::kInvalidArgument, "'{}' is not NAME=HOST:PORT", text);
  }
  if (address.find("://") != std::string_view::npos) {
    return fail(ErrorCode::kInvalidArgument, "'{}' is not NAME=HOST:PORT: servers are named without http://", text);
  }
  auto parsed = net::parse_address(address);
  if (!parsed) {
    return fail(ErrorCode::kInvalidArgument, "'{}' is not NAME=HOST:PORT: {}", text, parsed.error().message);
  }
  return JoinEntry{.name = std::string(name), .host = std::move(parsed->host), .port = parsed->port};
}

}  // namespace

Result<std::vector<JoinEntry>> parse_join(std::string_view text) {
  std::vector<JoinEntry> entries;
  for (const std::string_view item : net::split_list(text)) {
    ASSIGN_OR_RETURN(JoinEntry entry, parse_entry(item));
    entries.push_back(std::move(entry));
  }
  if (entries.empty() && !text.empty()) return fail(ErrorCode::kInvalidArgument, "'{}' names no server", text);
  if (entries.size() > kMembersMax) {
    return fail(ErrorCode::kInvalidArgument, "{} servers are more than the {} a cluster may have", entries.size(),
                kMembersMax);
  }
  std::ranges::sort(entries, {}, &JoinEntry::name);
  for (size_t i = 0; i + 1 < entries.size(); ++i) {
    if (entries[i].name == entries[i + 1].name) {
      return fail(ErrorCode::kInvalidArgument, "'{}' is named twice", entries[i].name);
    }
    for (size_t k = i + 1; k < entries.size(); ++k) {
      if (entries[i].address() != entries[k].address()) continue;
      return fail(ErrorCode::kInvalidArgument, "'{}' and '{}' have the same address, {}", entries[i].name,
                  entries[k].name, entries[i].address().text());
    }
  }
  return entries;
}

NodeId node_id_from_address(const JoinEntry& server) {
  return node_id_of(server.address().text());
}

ClusterId cluster_id_of(const std::vector<JoinEntry>& servers) {
  return cluster_id_of(servers, ClusterId(), Position());
}

ClusterId cluster_id_of(const std::vector<JoinEntry>& servers, ClusterId from, Position last) {
  std::string text = "cluster";
  for (const JoinEntry& server : servers) text += fmt::format(" {}={}", server.name, server.address().text());
  if (from.value() != 0) text += fmt::format(" from {:016x} at {} of {}", from.value(), last.index, last.term);
  return ClusterId(hash_of_text(text));
}

Result<Identity> read_identity(env::Disk& disk) {
  ASSIGN_OR_RETURN(const std::string bytes, read_small_file(disk, kFile));
  return decode(bytes);
}

Status write_identity(env::Disk& disk, const Identity& identity) {
  return write_small_file(disk, kFile, encode(identity));
}

Status check_identity(const Identity& identity, const std::string& name, std::optional<ClusterId> cluster) {
  if (identity.name != name) {
    return fail(ErrorCode::kForeign, "the directory belongs to server '{}', not to '{}'", identity.name, name);
  }
  if (cluster && identity.cluster != *cluster) {
    return fail(ErrorCode::kForeign,
                "the directory belongs to cluster {:016x}, not to {:016x}. To join that cluster, move the directory "
                "away; if the directory is right, as after a restore, leave out --cluster",
                identity.cluster.value(), cluster->value());
  }
  if (identity.diverged_at.value() != 0) {
    return fail(ErrorCode::kUnreadable,
                "this server's state differed from that of a majority after entry {}, so its data cannot be trusted; "
                "while the others have a quorum, move its directory away and start it again to copy their state",
                identity.diverged_at);
  }
  return {};
}

}  // namespace conclave::server
