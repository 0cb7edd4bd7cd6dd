// Keeps an upgrade from becoming an outage. Releases up to 0.7 served anonymous clients on a port on which this one
// refuses them (plan.h). If a cluster relied on that, its servers would turn all clients away one after the other, and
// each would look healthy. So such a server does not start, and its directory stays as the earlier release left it.
// A server with an empty directory can tell only after it has joined. It then stays unready, and sends its clients to
// the other servers.
//
// The empty file `access-checked` says that nobody relies on it: this build has founded or restored the cluster, or
// has found access control enabled. Builds that do not know the file ignore it.
#pragma once

#include <string>

#include "base/error.h"
#include "server/data/data_directory.h"

namespace conclave::server {

// For a server that refuses anonymous clients, before it opens its directory. It writes nothing. Fails with
// kInvalidArgument if the cluster has served such clients. Any other problem is left to open_data_directory().
[[nodiscard]] Status check_no_clients_are_shut_out(const std::string& path);

// Returns whether the check has to wait until the server has caught up, because its directory does not show enough.
[[nodiscard]] bool is_access_check_deferred(const DataDirectory& directory);
[[nodiscard]] inline bool has_had_no_clients(const keyspace::Keyspace& keyspace) {
  return keyspace.revision() <= Revision(1);
}

// For every server whose check is not deferred, once its directory is open. `has_passed` says whether it has passed.
[[nodiscard]] Status record_access_check(const DataDirectory& directory, bool has_passed);
[[nodiscard]] Status record_access_check(env::Disk& disk);

}  // namespace conclave::server
