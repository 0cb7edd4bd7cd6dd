// What keeps a server from serving, and what the operator should do about it. The log, `status` and refused calls all
// take their words from here. The simulator's operator follows the same advice, which shows that it leads to a working
// cluster.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace conclave::server {

enum class StartupWait : uint8_t {
  kNothing,
  kInit,              // `conclave init`, which creates the cluster
  kAddition,          // first contact from the leader, after the server was added
  kReadmission,       // re-admission by the leader, after the server lost its data
  kPreparedMajority,  // a majority of the servers on directories of the same restore
  kOpenPeerPort,      // It reaches them, but they do not reach it.
  kAgreeingClocks,    // They are there, but their clocks are too far apart.
  kEmptyDirectory,    // A cluster with a leader counts the server as a member, but its data is of another history.
  kSecondCluster,     // The same, but that history has a leader too.
  kOtherClusterFlag,  // A cluster with a leader counts the empty server as a member, but --cluster names another.
  kOldClusterStop,    // A cluster with a leader counts the restored server as a member, so it must not begin.
  kMembership,        // The empty server's --join leads to a cluster with a leader, which has no such member.
  kReadableData,      // The server cannot read all of its directory.
};

struct Advice {
  std::string_view finding;  // the name of the finding in `status`
  std::string_view event;    // the name of the event in the log
  std::string problem;
  std::string remedy;
};
// `wait` must not be kNothing.
[[nodiscard]] Advice advice_for(StartupWait wait, std::string_view server_name);

}  // namespace conclave::server
