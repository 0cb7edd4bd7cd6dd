// Every state of a server's storage against every decision and report that depends on it. docs/operate/running.md has
// the same table, so change both together.
#include <array>
#include <string>
#include <string_view>

#include <gtest/gtest.h>

#include "api/testing/cluster.h"
#include "etcd/health.pb.h"
#include "node/testing/group.h"
#include "server/monitoring/findings.h"
#include "server/monitoring/reported_status.h"

namespace conclave::server {
namespace {

using namespace std::chrono_literals;
using node::MemberChangeKind;
using node::StorageState;

void set_storage(node::Replica& replica, Instant now, StorageState state) {
  node::SpaceMeasured space;
  space.segment_bytes = uint64_t{64} << 20;
  space.free_bytes = state == StorageState::kLow ? uint64_t{400} << 20 : uint64_t{1} << 40;
  space.has_snapshot_failed = state == StorageState::kNoSnapshotRoom;
  replica.on_storage(now, space);
  if (state == StorageState::kLogFull) replica.on_storage(now, node::LogStateChanged{.is_full = true});
  if (state == StorageState::kFilesLost) replica.on_storage(now, node::LogStateChanged{.lost_file = "wal/manifest"});
}

// ---- The leader's decisions ----

class ThreeVoters {
 public:
  static constexpr uint64_t kFourth = 4;

  ThreeVoters() {
    group.elect();
    group.advance(5s);
    leader = group.leader();
    second = (leader % 3) + 1;
    third = (second % 3) + 1;
  }

  void set(uint64_t id, StorageState state) {
    set_storage(group.replica(id), group.now, state);
    group.advance(3s);
    if (state == StorageState::kFilesLost) group.member(id).disk_stopped = true;
  }
  // The server has its state before it joins. One that loses its files first stores what there is.
  void add_fourth(MemberChangeKind kind, StorageState state) {
    group.add_empty_server(kFourth);
    set_storage(group.replica(kFourth), group.now, state);
    EXPECT_TRUE(is_granted(kind, kFourth));
    set(kFourth, state);
  }
  bool is_granted(MemberChangeKind kind, uint64_t id) {
    const node::RequestId request = group.change_members(leader, kind, id);
    group.advance(8s);
    EXPECT_NE(group.kind(request), "unknown");
    return group.kind(request) == "done";
  }
  void kill(uint64_t id) {
    group.crash(id);
    group.replica(leader).on_link_broken(group.now, NodeId(id));
  }
  bool does_fourth_vote() {
    group.advance(30s);
    return group.replica(group.leader()).raft().membership().find(NodeId(kFourth))->role == MemberRole::kVoter;
  }

  node::testing::Group group{3};
  uint64_t leader = 0;
  uint64_t second = 0;
  uint64_t third = 0;
};

bool keeps_leading(StorageState state) {
  ThreeVoters voters;
  voters.set(voters.leader, state);
  return voters.group.leader() == voters.leader;
}

bool can_take_over(StorageState state) {
  ThreeVoters voters;
  voters.set(voters.second, state);
  return voters.group.replica(voters.leader).transfer(voters.group.now, NodeId(voters.second)) == raft::Refusal::kNone;
}

bool makes_a_majority_beside_a_full_voter(StorageState state) {
  ThreeVoters voters;
  voters.set(voters.second, state);
  voters.set(voters.third, StorageState::kLogFull);
  return !voters.group.replica(voters.leader).takes_only_releases();
}

bool lets_another_voter_stop(StorageState state) {
  ThreeVoters voters;
  voters.set(voters.second, state);
  return voters.is_granted(MemberChangeKind::kPermitStop, voters.third);
}

bool lets_a_healthy_voter_be_removed(StorageState state) {
  ThreeVoters voters;
  voters.set(voters.second, state);
  return voters.is_granted(MemberChangeKind::kRemove, voters.third);
}

bool lets_a_dead_voter_be_removed(StorageState state) {
  ThreeVoters voters;
  voters.set(voters.second, state);
  voters.kill(voters.third);
  return voters.is_granted(MemberChangeKind::kRemove, voters.third);
}

bool can_be_promoted(StorageState state) {
  ThreeVoters voters;
  voters.add_fourth(MemberChangeKind::kAddLearner, state);
  return voters.is_granted(MemberChangeKind::kPromote, ThreeVoters::kFourth);
}

bool votes_once_added(StorageState state) {
  ThreeVoters voters;
  voters.add_fourth(MemberChangeKind::kAddPromotable, state);
  return voters.does_fourth_vote();
}

bool replaces_a_voter_as_a_spare(StorageState state) {
  ThreeVoters voters;
  (void)voters.group.put_record(voters.leader, node::kReplaceAfterSettingKey, "5000");
  (void)voters.group.put_record(voters.leader, node::replica_record_key(NodeId(ThreeVoters::kFourth)),
                                node::kSpareRecordValue);
  voters.add_fourth(MemberChangeKind::kAddLearner, state);
  voters.kill(voters.third);
  return voters.does_fourth_vote();
}

// ---- What the server reports ----

// The second server of three has the state.
class ReportingCluster {
 public:
  explicit ReportingCluster(StorageState state) : state_(state) {
    cluster_.elect();
    set_storage(*cluster_.server(2).replica, cluster_.clock.instant, state);
    cluster_.advance(3s);
  }

  net::HttpResponse get(const std::string& target) {
    net::HttpResponse response{.status = 0};
    cluster_.service(2).on_http({.method = "GET", .target = target},
                                [&response](net::HttpResponse answer) { response = std::move(answer); });
    cluster_.settle();
    EXPECT_NE(response.status, 0) << target;
    return response;
  }
  bool is_serving() {
    using grpc::health::v1::HealthCheckResponse;
    const auto call = cluster_.call("/grpc.health.v1.Health/Check", grpc::health::v1::HealthCheckRequest(), 2);
    return call->answer<HealthCheckResponse>().status() == HealthCheckResponse::SERVING;
  }
  bool answers_etcdctl() {
    etcdserverpb::RangeRequest request;
    request.set_key("health");
    return cluster_.call("/etcdserverpb.KV/Range", request, 2)->ok();
  }
  v1::StatusResponse status() {
    v1::StatusResponse view;
    DiagnosisInputs inputs{.has_leader = true};
    for (const char* const id : {"1", "2", "3"}) {
      v1::ServerStatus& server = *view.add_servers();
      server.set_id(id);
      server.set_name(std::string("n") + id);
      server.set_role("follower");
    }
    v1::ServerStatus& server = *view.mutable_servers(1);
    v1::ServerCondition& condition = *server.mutable_condition();
    condition.set_disk_missing_bytes(cluster_.server(2).replica->disk_budget().missing_bytes());
    report_storage_state(cluster_.server(2).replica->storage_state(cluster_.clock.instant), condition);
    if (state_ == StorageState::kFilesLost) condition.set_lost_file("wal/manifest");
    if (!condition.lost_file().empty()) {
      server.set_is_down(true);
      inputs.remedies[server.id()] = "";
    }
    diagnose(inputs, view);
    return view;
  }

 private:
  const StorageState state_;
  api::testing::Cluster cluster_{{.servers = 3}};
};

bool passes(StorageState state, const std::string& probe) {
  return ReportingCluster(state).get(probe).status == 200;
}

bool has_metric(StorageState state, std::string_view line) {
  return ReportingCluster(state).get("/metrics").body.contains(fmt::format("\n{}\n", line));
}

bool has_finding(StorageState state, std::string_view name) {
  const v1::StatusResponse view = ReportingCluster(state).status();
  return std::ranges::find(view.findings(), name, &v1::Finding::name) != view.findings().end();
}

// ---- The table ----

struct StorageRow {
  std::string_view cells;  // Y or - for: ok, low, no room for a snapshot, the log is full, files are lost
  std::string_view question;
  bool (*ask)(StorageState);
};

constexpr auto kStorageTable = std::to_array<StorageRow>({
    // clang-format off
    {"YYY--", "it keeps leading", keeps_leading},
    {"YYY--", "it can take over the leadership", can_take_over},
    {"YYY--", "writes go on while another voter of three is full", makes_a_majority_beside_a_full_voter},
    {"YY---", "another voter of three may stop", lets_another_voter_stop},
    {"YY---", "a healthy voter of three can be removed", lets_a_healthy_voter_be_removed},
    {"YYYY-", "a dead voter of three can be removed", lets_a_dead_voter_be_removed},
    {"YY---", "it can be promoted", can_be_promoted},
    {"YY---", "it becomes a voter after it was added", votes_once_added},
    {"YY---", "as a spare, it replaces a voter", replaces_a_voter_as_a_spare},

    {"YYYY-", "/readyz passes while it is not behind", [](StorageState state) { return passes(state, "/readyz"); }},
    {"YYYY-", "/health passes", [](StorageState state) { return passes(state, "/health"); }},
    {"YYYY-", "gRPC's health check passes", [](StorageState state) { return ReportingCluster(state).is_serving(); }},
    {"YYYY-", "etcdctl endpoint health passes", [](StorageState state) { return ReportingCluster(state).answers_etcdctl(); }},
    {"YYYYY", "/livez passes", [](StorageState state) { return passes(state, "/livez"); }},
    {"YYYYY", "etcd's liveness probe passes", [](StorageState state) { return passes(state, "/health?serializable=true"); }},
    {"---Y-", "the metric of a full log is set", [](StorageState state) { return has_metric(state, "conclave_wal_full 1"); }},
    {"YYYYY", "a metric names the state", [](StorageState state) { return has_metric(state, fmt::format(R"(conclave_storage_state{{state="{}"}} 1)", to_string(state))); }},

    {"YY---", "status tolerates a failure", [](StorageState state) { return ReportingCluster(state).status().failures_tolerated() == 1; }},
    {"-YY--", "the finding disk_low", [](StorageState state) { return has_finding(state, "disk_low"); }},
    {"---Y-", "the finding disk_full", [](StorageState state) { return has_finding(state, "disk_full"); }},
    {"----Y", "the finding files_lost", [](StorageState state) { return has_finding(state, "files_lost"); }},
    // clang-format on
});

TEST(StorageTable, EachStateInEachDecisionAndReport) {
  for (const StorageRow& row : kStorageTable) {
    std::string cells;
    for (size_t state = 0; state < row.cells.size(); ++state)
      cells += row.ask(static_cast<StorageState>(state)) ? 'Y' : '-';
    EXPECT_EQ(cells, row.cells) << row.question;
  }
}

}  // namespace
}  // namespace conclave::server
