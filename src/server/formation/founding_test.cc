// Tests of when an empty server founds a cluster (rule 9 of docs/internals/safety.md).
#include <gtest/gtest.h>

#include "server/formation/formation.h"

namespace conclave::server {
namespace {

// Runs the Formation of a server with an empty directory.
class EmptyServer final : public FormationHost {
 public:
  EmptyServer(uint64_t id, const std::vector<std::pair<NodeId, std::string>>& listed_peers)
      : id_(id),
        formation_({.id_by_name = id_, .listed_peers = listed_peers, .has_join = !listed_peers.empty()},
                   {.cluster = ClusterId(1), .node = id_}, *this) {
    formation_.start(now);
  }

  void run_for(Duration time) {
    for (const Instant until = now + time; now < until;) {
      now = std::min(until, formation_.next_deadline());
      formation_.tick(now);
    }
  }
  void pause_for(Duration time) { formation_.tick(now += time); }
  void greet_as_member_without_leader() {
    formation_.on_refused_greeting(now, NodeId(9), ClusterId(2), id_, encode_presence({.relation = Relation::kMember}));
  }
  void init() {
    formation_.init(now, kNever, [this](const Bootstrap::Outcome& result) { outcome = result; });
  }
  void exchange_frames_with(EmptyServer& other) {
    while (!outbox_.empty() || !other.outbox_.empty()) {
      deliver_to(other);
      other.deliver_to(*this);
    }
  }

  void send(NodeId, std::string frame) override { outbox_.push_back(std::move(frame)); }
  std::vector<NodeId> peers() override { return {}; }
  Bootstrap::LinkProblem link_problem(NodeId) override { return {}; }
  std::string name_of(NodeId) override { return {}; }
  uint64_t random() override { return 7; }
  int64_t wall_microseconds() override { return 0; }
  void save_generation(const GenerationRecord&) override {}
  void save_origin(const Origin&) override {}
  void reopen(ClusterId, NodeId) override {}
  void read_again(bool) override {}
  void write_first_entry() override { has_founded = true; }
  void start_replica(Duration) override {}
  ReplicaFacts replica() override { return {.membership = membership_}; }
  std::optional<DurableWatermark> watermark_of(NodeId) override { return std::nullopt; }
  std::optional<LogIndex> no_member_since(NodeId) override { return std::nullopt; }
  bool is_rolled_back(const DurableWatermark&) override { return false; }
  void report_rollback(const DurableWatermark&) override {}
  void expect_peer(NodeId) override {}
  void stop_superseded(ClusterId) override {}
  void stop_removed() override {}
  void report(Event, NodeId) override {}

  Instant now{std::chrono::seconds(100)};
  bool has_founded = false;
  std::optional<Bootstrap::Outcome> outcome;

 private:
  void deliver_to(EmptyServer& other) {
    for (const std::string& frame : std::exchange(outbox_, {})) (void)other.formation_.on_frame(other.now, id_, frame);
  }

  const NodeId id_;
  Membership membership_;
  std::vector<std::string> outbox_;
  Formation formation_;
};

TEST(Founding, AServerWithoutJoinListensFirst) {
  EmptyServer server(1, {});
  server.run_for(kListenTime - std::chrono::milliseconds(1));
  EXPECT_FALSE(server.has_founded);
  server.run_for(std::chrono::milliseconds(1));
  EXPECT_TRUE(server.has_founded);
}

TEST(Founding, APauseDoesNotCountAsListening) {
  EmptyServer server(1, {});
  server.pause_for(std::chrono::seconds(10));
  server.run_for(std::chrono::seconds(1));
  EXPECT_FALSE(server.has_founded);
  server.run_for(std::chrono::milliseconds(250));
  EXPECT_TRUE(server.has_founded);
}

TEST(Founding, InitListensAsLongAsAStart) {
  EmptyServer asked(1, {{NodeId(2), "n2"}});
  EmptyServer other(2, {{NodeId(1), "n1"}});
  asked.init();
  asked.pause_for(std::chrono::seconds(10));
  asked.run_for(std::chrono::seconds(1));
  asked.exchange_frames_with(other);
  EXPECT_FALSE(asked.has_founded || other.has_founded);
  asked.run_for(std::chrono::milliseconds(300));
  asked.exchange_frames_with(other);
  EXPECT_TRUE(asked.has_founded && other.has_founded);
}

TEST(Founding, InitFoundsNothingWhileAnotherListedServerIsGreeted) {
  EmptyServer asked(1, {{NodeId(2), "n2"}});
  EmptyServer greeted(2, {{NodeId(1), "n1"}});
  asked.run_for(kListenTime);
  greeted.greet_as_member_without_leader();
  asked.init();
  asked.exchange_frames_with(greeted);
  EXPECT_FALSE(asked.has_founded || greeted.has_founded);
  ASSERT_TRUE(asked.outcome);
  EXPECT_EQ(asked.outcome->reported_by, "n2");

  // The operator has stopped that cluster.
  greeted.run_for(std::chrono::seconds(6));
  asked.init();
  asked.exchange_frames_with(greeted);
  EXPECT_TRUE(asked.has_founded && greeted.has_founded);
}

TEST(Founding, InitFoundsNothingIfItsServerIsGreetedWhileItWaits) {
  EmptyServer asked(1, {{NodeId(2), "n2"}});
  EmptyServer other(2, {{NodeId(1), "n1"}});
  asked.run_for(kListenTime);
  asked.init();
  asked.greet_as_member_without_leader();
  asked.exchange_frames_with(other);
  EXPECT_FALSE(asked.has_founded || other.has_founded);
  ASSERT_TRUE(asked.outcome);
  EXPECT_TRUE(asked.outcome->was_already_initialized);
}

}  // namespace
}  // namespace conclave::server
