#include "sim/names/team.h"

#include <deque>
#include <memory>
#include <string>
#include <utility>

#include "base/reasons.h"
#include "conclave/v1/namespaces.pb.h"
#include "etcd/rpc.pb.h"

namespace conclave::sim {
namespace {

struct TeamSetUp {
  std::deque<std::pair<std::string, std::unique_ptr<NodeCluster::Request>>> calls;
  std::function<void()> done;

  template <class Request>
  Request& add(const std::string& path) {
    return static_cast<Request&>(*calls.emplace_back(path, std::make_unique<Request>()).second);
  }
  void add_user(const char* name, const char* role) {
    auto& user = add<etcdserverpb::AuthUserAddRequest>("/etcdserverpb.Auth/UserAdd");
    user.set_name(name);
    user.mutable_options()->set_no_password(true);
    auto& grant = add<etcdserverpb::AuthUserGrantRoleRequest>("/etcdserverpb.Auth/UserGrantRole");
    grant.set_user(name);
    grant.set_role(role);
  }
};

void send_next_of(World& world, NodeCluster& cluster, const std::shared_ptr<TeamSetUp>& set_up) {
  if (set_up->calls.empty()) return set_up->done();
  const auto on_answer = [set_up, left = set_up->calls.size()](const NodeResponse& answer) {
    const bool has_effect = answer.is_ok() || answer.reason == reason::kNamespaceExists ||
                            answer.error == keyspace::ErrorId::kUserExists ||
                            answer.error == keyspace::ErrorId::kRoleExists;
    if (has_effect && set_up->calls.size() == left) set_up->calls.pop_front();
  };
  cluster.call(cluster.pick_server(), set_up->calls.front().first, *set_up->calls.front().second, on_answer);
  world.scheduler().schedule(world.now() + std::chrono::milliseconds(100),
                             [&world, &cluster, set_up] { send_next_of(world, cluster, set_up); });
}

}  // namespace

void set_up_team(World& world, NodeCluster& cluster, std::function<void()> done) {
  const auto set_up = std::make_shared<TeamSetUp>();
  set_up->done = std::move(done);
  auto& space = set_up->add<v1::CreateNamespace>("/conclave.v1.Namespaces/Create");
  space.set_name("team");
  space.set_prefix("a/");
  set_up->add<etcdserverpb::AuthRoleAddRequest>("/etcdserverpb.Auth/RoleAdd").set_name("guests");
  auto& grant = set_up->add<etcdserverpb::AuthRoleGrantPermissionRequest>("/etcdserverpb.Auth/RoleGrantPermission");
  grant.set_name("guests");
  grant.mutable_perm()->set_permtype(authpb::Permission::READWRITE);
  grant.mutable_perm()->set_key("a/b");
  grant.mutable_perm()->set_range_end("a0");
  set_up->add_user(kTeamApplication, "team");
  set_up->add_user(kTeamColleague, "team");
  set_up->add_user(kTeamGuest, "guests");
  set_up->add_user("root", "root");
  set_up->add<etcdserverpb::AuthEnableRequest>("/etcdserverpb.Auth/AuthEnable");
  send_next_of(world, cluster, set_up);
}

}  // namespace conclave::sim
