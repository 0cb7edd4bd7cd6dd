#include "server/formation/bootstrap.h"

#include <deque>
#include <memory>

#include <gtest/gtest.h>

namespace conclave::server {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

// Simulates several servers on one thread. The test delivers their frames.
struct Cluster {
  struct Member {
    BootstrapState state = BootstrapState::kEmpty;
    bool up = true;
    int clusters_created = 0;
    std::map<NodeId, Bootstrap::LinkProblem> link_problems;  // keyed by peer
    std::unique_ptr<Bootstrap> bootstrap;
  };
  std::map<uint64_t, Member> members;
  std::deque<std::tuple<uint64_t, uint64_t, std::string>> in_flight;
  Instant now{seconds(100)};

  explicit Cluster(uint64_t count) {
    for (uint64_t id = 1; id <= count; ++id) restart(id, count);
  }
  void restart(uint64_t id, uint64_t count) {
    std::vector<std::pair<NodeId, std::string>> peers;
    for (uint64_t peer = 1; peer <= count; ++peer) {
      if (peer != id) peers.emplace_back(NodeId(peer), "n" + std::to_string(peer));
    }
    Member& member = members[id];
    member.bootstrap = std::make_unique<Bootstrap>(
        NodeId(id), std::move(peers), ++boot_count_ << 16,
        Bootstrap::Callbacks{
            .send = [this, id](NodeId to,
                               std::string frame) { in_flight.emplace_back(id, to.value(), std::move(frame)); },
            .state = [&member] { return member.state; },
            .begin =
                [&member](NodeId) {
                  ++member.clusters_created;
                  member.state = BootstrapState::kInitialized;
                },
            .link_problem = [&member](NodeId peer) { return member.link_problems[peer]; }});
  }
  // Delivers all frames. The first entry becomes durable immediately.
  void deliver_all() {
    while (true) {
      for (auto& [id, member] : members) {
        if (member.up && member.clusters_created > acknowledged_creations_[id]) {
          acknowledged_creations_[id] = member.clusters_created;
          member.bootstrap->on_initialized();
        }
      }
      if (in_flight.empty()) return;
      auto [from, to, frame] = std::move(in_flight.front());
      in_flight.pop_front();
      if (members[to].up) members[to].bootstrap->on_frame(NodeId(from), frame);
    }
  }
  Bootstrap::Outcome init(uint64_t at) {
    std::optional<Bootstrap::Outcome> outcome;
    members[at].bootstrap->init(now, kNever, [&](const Bootstrap::Outcome& result) { outcome = result; });
    for (int i = 0; i < 100 && !outcome; ++i) {
      deliver_all();
      now += milliseconds(200);
      for (auto& [id, member] : members) member.bootstrap->tick(now);
    }
    EXPECT_TRUE(outcome.has_value());
    return outcome.value_or(Bootstrap::Outcome{});
  }

 private:
  uint64_t boot_count_ = 0;
  std::map<uint64_t, int> acknowledged_creations_;
};

TEST(BootstrapTest, AllBeginOnce) {
  Cluster cluster(3);
  const Bootstrap::Outcome outcome = cluster.init(2);
  EXPECT_EQ(outcome.error, "");
  EXPECT_FALSE(outcome.was_already_initialized);
  for (auto& [id, member] : cluster.members) EXPECT_EQ(member.clusters_created, 1) << id;
  EXPECT_TRUE(cluster.init(1).was_already_initialized);
  for (auto& [id, member] : cluster.members) EXPECT_EQ(member.clusters_created, 1) << id;
}

TEST(BootstrapTest, ASilentServerIsNamedAndNothingBegins) {
  Cluster cluster(3);
  cluster.members[3].up = false;
  const Bootstrap::Outcome outcome = cluster.init(1);
  EXPECT_NE(outcome.error.find("n3"), std::string::npos) << outcome.error;
  EXPECT_TRUE(outcome.unreachable);
  for (auto& [id, member] : cluster.members) EXPECT_EQ(member.clusters_created, 0) << id;
}

// A peer with a different --join fails the init at once. Refusals from before the init are ignored.
TEST(BootstrapTest, APermanentRefusalFailsAtOnce) {
  Cluster cluster(3);
  cluster.members[3].up = false;
  cluster.members[1].link_problems[NodeId(2)] = {.why = "once", .refusals = 7};
  Bootstrap::LinkProblem& link_problem = cluster.members[1].link_problems[NodeId(3)];
  link_problem = {.why = "it has another list", .refusals = 4};
  std::optional<Bootstrap::Outcome> outcome;
  cluster.members[1].bootstrap->init(cluster.now, kNever, [&](const Bootstrap::Outcome& result) { outcome = result; });
  cluster.deliver_all();
  cluster.members[1].bootstrap->tick(cluster.now += milliseconds(200));
  EXPECT_FALSE(outcome);
  ++link_problem.refusals;
  cluster.members[1].bootstrap->tick(cluster.now += milliseconds(200));
  ASSERT_TRUE(outcome);
  EXPECT_EQ(outcome->error, "no answer from n3 (it has another list): nothing was begun");
  EXPECT_FALSE(outcome->unreachable);
  for (auto& [id, member] : cluster.members) EXPECT_EQ(member.clusters_created, 0) << id;
}

// The coordinator crashed after only some servers had initialized. A second init completes the rest.
TEST(BootstrapTest, ABeginningCutShortIsFinishedByTheNextInit) {
  Cluster cluster(3);
  cluster.members[1].state = BootstrapState::kInitialized;
  const Bootstrap::Outcome outcome = cluster.init(2);
  EXPECT_EQ(outcome.error, "");
  EXPECT_EQ(cluster.members[1].clusters_created, 0);
  EXPECT_EQ(cluster.members[2].clusters_created, 1);
  EXPECT_EQ(cluster.members[3].clusters_created, 1);
}

// A server that lost its disk looks new, but must not initialize, because its peers have seen an election.
TEST(BootstrapTest, NoServerInitializesAfterAnElection) {
  Cluster cluster(3);
  cluster.members[1].state = BootstrapState::kElectionSeen;
  for (const uint64_t at : {1, 2, 3}) {
    const Bootstrap::Outcome outcome = cluster.init(at);
    EXPECT_TRUE(outcome.was_already_initialized) << at;
    EXPECT_EQ(outcome.reported_by, at == 1 ? "" : "n1");
  }
  for (auto& [id, member] : cluster.members) EXPECT_EQ(member.clusters_created, 0) << id;
}

// A server ignores an order to initialize that refers to a query from before its restart, since it may have lost its
// disk in between.
TEST(BootstrapTest, ARequestFromBeforeARestartIsIgnored) {
  Cluster cluster(2);
  std::optional<Bootstrap::Outcome> outcome;
  cluster.members[1].bootstrap->init(cluster.now, kNever, [&](const Bootstrap::Outcome& result) { outcome = result; });
  // Deliver the query and its response, then restart server 2 before it is told to initialize.
  for (int i = 0; i < 2; ++i) {
    auto [from, to, frame] = std::move(cluster.in_flight.front());
    cluster.in_flight.pop_front();
    cluster.members[to].bootstrap->on_frame(NodeId(from), frame);
  }
  cluster.restart(2, 2);
  cluster.deliver_all();
  EXPECT_EQ(cluster.members[2].clusters_created, 0);
}

TEST(BootstrapTest, RubbishIsIgnored) {
  Cluster cluster(2);
  for (const std::string& frame : {std::string(1, kBootstrapFrame), std::string("\x40\x03short", 7),
                                   std::string(11, '\xff'), std::string(40, '\x40')}) {
    cluster.members[1].bootstrap->on_frame(NodeId(2), frame);
  }
  EXPECT_TRUE(cluster.in_flight.empty());
  EXPECT_EQ(cluster.members[1].clusters_created, 0);
}

}  // namespace
}  // namespace conclave::server
