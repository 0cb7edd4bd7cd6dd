#include "server/formation/generation.h"

#include <deque>
#include <memory>
#include <tuple>

#include <gtest/gtest.h>

namespace conclave::server {
namespace {

// Simulates fully connected servers on one thread.
struct Servers {
  struct Member {
    BootstrapState state = BootstrapState::kEmpty;
    GenerationRecord stored_record;
    std::unique_ptr<Generation> generation;
  };
  std::map<uint64_t, Member> members;
  std::deque<std::tuple<uint64_t, uint64_t, std::string>> in_flight_frames;

  explicit Servers(uint64_t count) {
    for (uint64_t id = 1; id <= count; ++id) start(id, {}, BootstrapState::kEmpty);
  }
  void start(uint64_t id, const GenerationRecord& record, BootstrapState state) {
    Member& member = members[id];
    member.state = state;
    member.stored_record = record;
    member.generation = std::make_unique<Generation>(
        record,
        Generation::Callbacks{
            .send = [this, id](NodeId to,
                               std::string frame) { in_flight_frames.emplace_back(id, to.value(), std::move(frame)); },
            .peers = [this, id] { return others(id); },
            .state = [&member] { return member.state; },
            .persist = [&member](const GenerationRecord& stored_record) { member.stored_record = stored_record; }});
  }
  std::vector<NodeId> others(uint64_t id) const {
    std::vector<NodeId> found;
    for (const auto& [other, member] : members) {
      if (other != id) found.emplace_back(other);
    }
    return found;
  }
  Generation& at(uint64_t id) { return *members.at(id).generation; }
  uint64_t number(uint64_t id) { return at(id).record().number; }
  void connect_to_all(uint64_t id) {
    for (const NodeId other : others(id)) {
      at(id).on_link_up(other);
      at(other.value()).on_link_up(NodeId(id));
    }
    deliver_all();
  }
  void set_state(uint64_t id, BootstrapState state) {
    members.at(id).state = state;
    at(id).poll();
    deliver_all();
  }
  void deliver_all() {
    while (!in_flight_frames.empty()) {
      const auto [from, to, frame] = std::move(in_flight_frames.front());
      in_flight_frames.pop_front();
      (void)at(to).on_frame(NodeId(from), frame);
    }
  }
  // Simulates `conclave init` on server `asked`.
  void begin(uint64_t asked, uint64_t random, const std::vector<uint64_t>& told) {
    at(asked).begin(NodeId(), random);
    deliver_all();
    for (const uint64_t id : told) at(id).begin(NodeId(asked), 0);
    set_state(asked, BootstrapState::kInitialized);
    for (const uint64_t id : told) set_state(id, BootstrapState::kInitialized);
  }
};

TEST(GenerationTest, AllBeginWithOneNumberAndKeepIt) {
  Servers servers(3);
  servers.begin(2, 71, {1, 3});
  for (const uint64_t id : {1, 2, 3}) {
    EXPECT_EQ(servers.number(id), 71U) << id;
    EXPECT_EQ(servers.members[id].stored_record.number, 71U) << id;
    for (const NodeId other : servers.others(id)) EXPECT_FALSE(servers.at(id).is_other_generation(other));
  }
}

TEST(GenerationTest, AnOldDiskIsOfAnotherGeneration) {
  Servers servers(3);
  servers.begin(1, 71, {2, 3});
  for (const uint64_t id : {1, 2, 3}) servers.set_state(id, BootstrapState::kElectionSeen);
  servers.start(3, {.number = 41, .has_data = true}, BootstrapState::kElectionSeen);
  servers.connect_to_all(3);
  for (const uint64_t id : {1, 2}) {
    EXPECT_TRUE(servers.at(id).is_other_generation(NodeId(3)));
    EXPECT_TRUE(servers.at(3).is_other_generation(NodeId(id)));
  }
  EXPECT_FALSE(servers.at(1).is_other_generation(NodeId(2)));
  // After it is wiped, server 3 is accepted and adopts the cluster's generation.
  servers.start(3, {}, BootstrapState::kEmpty);
  servers.connect_to_all(3);
  EXPECT_FALSE(servers.at(1).is_other_generation(NodeId(3)));
  EXPECT_EQ(servers.number(3), 0U);
  servers.at(3).adopt_from_leader(NodeId(1));
  EXPECT_EQ(servers.number(3), 71U);
}

TEST(GenerationTest, FoundersDoNotTakeTheNumberOfAnOldDisk) {
  for (const uint64_t old_number : {41, 91}) {
    Servers servers(3);
    servers.begin(1, 71, {2, 3});
    servers.start(3, {.number = old_number, .has_data = true}, BootstrapState::kElectionSeen);
    servers.connect_to_all(3);
    for (const uint64_t id : {1, 2}) {
      EXPECT_EQ(servers.number(id), 71U);
      EXPECT_TRUE(servers.at(3).is_other_generation(NodeId(id)));
    }
  }
}

TEST(GenerationTest, AnInitDoesNotTakeTheNumberOfAnOldDiskThatReturnsAfterItsQuery) {
  Servers servers(3);
  servers.start(3, {.number = 91, .has_data = true}, BootstrapState::kElectionSeen);
  servers.connect_to_all(3);
  servers.begin(1, 71, {2});
  for (const uint64_t id : {1, 2}) EXPECT_EQ(servers.number(id), 71U);
}

TEST(GenerationTest, ConcurrentInitsAgree) {
  for (const bool is_elected_first : {false, true}) {
    Servers servers(3);
    servers.at(1).begin(NodeId(), 71);
    servers.at(2).begin(NodeId(), 81);
    servers.deliver_all();
    servers.at(3).begin(NodeId(1), 0);
    for (const uint64_t id : {1, 3}) servers.set_state(id, BootstrapState::kInitialized);
    // Two of the three servers may elect a leader before the remaining server hears of it.
    servers.set_state(1, is_elected_first ? BootstrapState::kElectionSeen : BootstrapState::kInitialized);
    servers.set_state(3, is_elected_first ? BootstrapState::kElectionSeen : BootstrapState::kInitialized);
    servers.set_state(2, BootstrapState::kInitialized);
    for (const uint64_t id : {1, 2, 3}) EXPECT_EQ(servers.number(id), is_elected_first ? 71U : 81U) << id;
  }
}

// It cannot tell the winners from old disks, so it must not vote with them.
TEST(GenerationTest, AServerThatMissedTheWinningInitStaysApart) {
  Servers servers(3);
  servers.begin(1, 71, {2});
  for (const uint64_t id : {1, 2}) servers.set_state(id, BootstrapState::kElectionSeen);
  servers.start(3, {.number = 41}, BootstrapState::kInitialized);
  servers.connect_to_all(3);
  EXPECT_EQ(servers.number(3), 41U);
  for (const uint64_t id : {1, 2}) {
    EXPECT_TRUE(servers.at(id).is_other_generation(NodeId(3)));
    EXPECT_TRUE(servers.at(3).is_other_generation(NodeId(id)));
  }
}

TEST(GenerationTest, ABeginningCutShortIsFinishedWithItsNumber) {
  Servers servers(3);
  servers.begin(1, 71, {});
  servers.begin(2, 81, {3});
  for (const uint64_t id : {1, 2, 3}) EXPECT_EQ(servers.number(id), 71U) << id;
}

// A cluster created by an older build has no generation number, and may run mixed builds.
TEST(GenerationTest, APeerWithoutAGenerationIsAccepted) {
  Servers servers(2);
  servers.start(1, {.number = 71, .has_data = true}, BootstrapState::kElectionSeen);
  servers.start(2, {.number = 0, .has_data = true}, BootstrapState::kElectionSeen);
  EXPECT_FALSE(servers.at(1).is_other_generation(NodeId(2)));
  EXPECT_FALSE(servers.at(2).is_other_generation(NodeId(1)));
  servers.connect_to_all(2);
  EXPECT_EQ(servers.number(2), 71U);
}

TEST(GenerationTest, TheNumberOfDataThatIsGoneIsForgotten) {
  Servers servers(2);
  servers.start(1, {.number = 0, .has_data = true}, BootstrapState::kElectionSeen);
  for (const bool joins : {false, true}) {
    servers.start(2, {.number = 0, .has_data = joins}, BootstrapState::kEmpty);
    servers.members[2].stored_record.number = 41;  // the stale number that is still in the file
    servers.connect_to_all(2);
    joins ? servers.at(2).adopt_from_leader(NodeId(1)) : servers.at(2).begin(NodeId(1), 0);
    EXPECT_EQ(servers.members[2].stored_record.number, 0U);
  }
}

TEST(GenerationTest, FramesKeepTheirForm) {
  std::string sent;
  Generation generation({.number = 0x0123456789abcdef, .has_data = true},
                        {.send = [&](NodeId, std::string frame) { sent = std::move(frame); },
                         .peers = [] { return std::vector<NodeId>(); },
                         .state = [] { return BootstrapState::kElectionSeen; },
                         .persist = [](const GenerationRecord&) {}});
  generation.on_link_up(NodeId(1));
  EXPECT_EQ(sent, "\x45\xef\xcd\xab\x89\x67\x45\x23\x01\x02");
  for (const std::string& odd : {std::string("\x45"), std::string("\x45") + std::string(8, 'x') + "\x03", sent + "x"}) {
    EXPECT_FALSE(generation.on_frame(NodeId(2), odd));
    EXPECT_FALSE(generation.is_other_generation(NodeId(2)));
  }
}

}  // namespace
}  // namespace conclave::server
