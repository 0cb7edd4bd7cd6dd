#include "server/formation/advice.h"

#include <fmt/format.h>

#include "base/assert.h"

namespace conclave::server {

Advice advice_for(StartupWait wait, std::string_view server_name) {
  switch (wait) {
    case StartupWait::kInit:
      return {"not_begun", "waits_for_init",
              "the cluster is not initialized: the servers are waiting for `conclave init`",
              "If this cluster has run before, mount the servers' data volumes and restart them. For a new cluster, "
              "start every server that --join names, then run `conclave init` once."};
    case StartupWait::kAddition:
      return {"not_added", "waits_to_join", fmt::format("{} is waiting for a leader to contact it", server_name),
              fmt::format("If it has run before, check that its volume is mounted. Otherwise, if you have not yet, add "
                          "it with its peer address: `conclave member add {}=HOST:PORT`.",
                          server_name)};
    case StartupWait::kReadmission:
      return {
          "data_lost", "waits_for_readmission",
          fmt::format("{} lost its data and is waiting to be re-admitted", server_name),
          "A leader re-admits it automatically; its --join should name the other members. While there is no leader, "
          "check that its volume is mounted. If it is the only member, or most have lost their data, stop all servers "
          "and see what is left: `conclave recover plan DIRECTORIES`. If nothing is, restore a backup."};
    case StartupWait::kPreparedMajority:
      return {"restore_incomplete", "waits_for_restored_servers",
              fmt::format("{} was restored, and is waiting for a majority of the restored servers", server_name),
              "Create the other servers' directories from the same source, with the same --join and --above, and start "
              "them. `conclave init` is not needed."};
    case StartupWait::kOpenPeerPort:
      return {"restore_incomplete", "restored_server_not_reached",
              fmt::format("{} was restored and reaches the other servers, but they do not reach it", server_name),
              fmt::format("Check that its peer port is open to them, and that --peer-listen and every --join have its "
                          "address. Do not restore again: a majority begins without {}, and re-admits it later.",
                          server_name)};
    case StartupWait::kAgreeingClocks:
      return {"clocks_apart", "restored_clocks_apart",
              fmt::format("the clock of {} differs by over an hour from the other restored servers' clocks, or did at "
                          "the restore. The new cluster's first revision is derived from the clock",
                          server_name),
              "Correct the wrong clock. Then create that server's directory again, and start it."};
    case StartupWait::kEmptyDirectory:
      return {"other_history", "data_of_another_cluster",
              fmt::format("{} is a member of a running cluster, but its data is from another one, such as the cluster "
                          "before a restore. The two ignore each other",
                          server_name),
              fmt::format("Stop {}, move its directory away, and start it again. The leader then re-admits it.",
                          server_name)};
    case StartupWait::kSecondCluster:
      return {
          "second_cluster", "second_cluster",
          fmt::format("{} serves one cluster, but another that is running counts it as a member. Both can grant the "
                      "same lock",
                      server_name),
          fmt::format(
              "Stop one of the two now. If {0} was restored or promoted to replace the other, stop the other. "
              "If only {0} was to be repaired, the other has the newer data: stop {0}, move its directory away, and "
              "start it again with a --join that names the other cluster's members.",
              server_name)};
    case StartupWait::kOldClusterStop:
      return {
          "restore_blocked", "restore_blocked",
          fmt::format("{} was restored, but a running cluster counts it as a member. It does not begin, because "
                      "both could grant the same lock",
                      server_name),
          fmt::format("To repair only {0}, no backup is needed: stop it, move its directory away, and start it again "
                      "with a --join that names the members. The leader then re-admits it. To replace the running "
                      "cluster and lose its newer writes, stop all its servers, and {0} goes on by itself.",
                      server_name)};
    case StartupWait::kMembership:
      return {"not_added", "waits_to_join",
              fmt::format("{} is not a member of the running cluster that its --join leads to. It was removed, or was "
                          "never added",
                          server_name),
              fmt::format("Add it through a server of that cluster, with its peer address: `conclave member add "
                          "{}=HOST:PORT`. If a new cluster was meant, correct --join.",
                          server_name)};
    case StartupWait::kOtherClusterFlag:
      return {"other_cluster_flag", "other_cluster_flag",
              fmt::format("a running cluster counts {} as a member, but its --cluster names another one", server_name),
              "Start it without --cluster. The leader then re-admits it."};
    case StartupWait::kReadableData:
      return {"data_unreadable", "data_unreadable", fmt::format("{} cannot read its data", server_name),
              "Check its disk, and that any copy is complete. Delete nothing: it reads again until it succeeds, and "
              "replaces a damaged log if the others work without it. If they have a quorum and it still waits after a "
              "minute, check that it is a member, and that its --join names them. Then move its directory away and "
              "restart it. If no majority can read its data for good, stop all servers and see what is left: `conclave "
              "recover plan DIRECTORIES`."};
    case StartupWait::kNothing:
      break;
  }
  UNREACHABLE();
}

}  // namespace conclave::server
