// The file `identity` stores a server's cluster id, node id and boot number, and any reason why it must not start
// again. It is rewritten at each start. It is binding once the log has a record; until then the command line wins
// (data_directory.h).
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/entry.h"
#include "base/error.h"
#include "base/node_id.h"
#include "base/types.h"
#include "env/disk.h"
#include "net/tcp/address.h"

namespace conclave::server {

struct Identity {
  ClusterId cluster;
  NodeId node;
  std::string name;
  // Distinguishes this run's messages from those of earlier runs (base/boot_number.h).
  BootNumber boot;
  // The server has stopped because it was removed. This blocks no start, because 0.4 could be wrong about it.
  bool removed = false;
  // The entry after which this server's state differed from the majority's, or zero. A local snapshot may contain the
  // wrong state, so the whole directory is untrusted.
  LogIndex diverged_at;
  // The directory is prepared (formation/origin.h). Earlier releases would run it without a generation, and at a
  // revision that differs from its peers', so the file then has version 2, which they refuse.
  bool is_prepared = false;
};

// One entry of --join, such as "n1=host:2380": a server's name and its peer address.
struct JoinEntry {
  std::string name;
  std::string host;
  uint16_t port = 0;
  [[nodiscard]] net::Address address() const { return {.host = host, .port = port}; }
  friend bool operator==(const JoinEntry&, const JoinEntry&) = default;
};
// Parses "n1=127.0.0.1:2380,n2=..." into entries sorted by name. An empty text yields an empty list. A list of only
// commas fails with kInvalidArgument, so that a broken script does not start a single-server cluster by accident.
[[nodiscard]] Result<std::vector<JoinEntry>> parse_join(std::string_view text);

// Returns the id of a server that was added to a running cluster at this address.
[[nodiscard]] NodeId node_id_from_address(const JoinEntry& server);
// Derives the id of a new cluster from its servers. The second form is for a cluster that starts with the state of
// cluster `from` at position `last`.
[[nodiscard]] ClusterId cluster_id_of(const std::vector<JoinEntry>& servers);
[[nodiscard]] ClusterId cluster_id_of(const std::vector<JoinEntry>& servers, ClusterId from, Position last);

// Fails with kNotFound, kMalformed, kVersion or kIo.
[[nodiscard]] Result<Identity> read_identity(env::Disk& disk);
// The file is durable when this returns.
[[nodiscard]] Status write_identity(env::Disk& disk, const Identity& identity);

// Checks that a server with this name and cluster may use the stored identity. Fails with kForeign if the directory
// belongs to another server, another cluster or a removed server, and with kUnreadable if its state has diverged.
[[nodiscard]] Status check_identity(const Identity& identity, const std::string& name,
                                    std::optional<ClusterId> cluster);

}  // namespace conclave::server
