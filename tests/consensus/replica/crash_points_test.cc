// Crashes one server during every disk call of a commit, a snapshot, a snapshot installation and a membership change,
// and restarts it from each possible disk state. Acknowledged writes and votes must survive, changes must be atomic,
// the crash must not be mistaken for corruption, and the server must catch up.
//
// A scenario is a list of steps, each with an action and a completion condition. It runs once to list the crash states
// and then once for each state.
#include <algorithm>
#include <cstdlib>
#include <map>
#include <set>

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "base/mark.h"
#include "base/random.h"
#include "tests/consensus/replica/cluster.h"

namespace conclave::node {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr NodeId kFirst{1};
constexpr NodeId kSecond{2};
constexpr NodeId kThird{3};
constexpr NodeId kFourth{4};
constexpr NodeId kFifth{5};

struct Step {
  std::string name;
  std::function<void(Cluster&)> act;
  std::function<bool(const Cluster&)> is_done;
};

struct Scenario {
  std::string name;
  ClusterOptions options;
  std::vector<Step> steps;
  size_t first_crash_step = 0;  // the first step in which crashes are injected
  // The minimum numbers of distinct disk images, recovered snapshots and recovered configurations.
  size_t images_min = 0;
  size_t snapshots_min = 0;
  size_t memberships_min = 0;
  std::vector<std::string> required_marks;  // the REACHED marks that the scenario must hit
};

// ---- Crash states ----

// With up to kExhaustivePiecesMax unsynced pieces, every subset is tried. With more, the test tries prefixes and keeps
// or drops single pieces, at up to kSampledPieces positions.
constexpr size_t kExhaustivePiecesMax = 7;
constexpr size_t kSampledPieces = 16;

void for_each_crash_state(const sim::TraceDisk& disk, uint64_t call, const std::function<void(CrashPoint)>& visit) {
  const size_t pieces = disk.unsynced_change_count();
  std::vector<bool> kept(pieces);
  const auto visit_kept = [&] { visit({.call = call, .kept = kept}); };
  if (pieces <= kExhaustivePiecesMax) {
    for (uint64_t mask = 0; mask < uint64_t{1} << pieces; ++mask) {
      for (size_t i = 0; i < pieces; ++i) kept[i] = ((mask >> i) & 1) != 0;
      visit_kept();
    }
  }
  const size_t stride = (pieces + kSampledPieces - 1) / kSampledPieces;
  for (size_t one = 0; one < pieces; one += stride) {
    if (pieces > kExhaustivePiecesMax) {
      for (size_t i = 0; i < pieces; ++i) kept[i] = i < one;
      visit_kept();
      kept.flip();
      visit_kept();
      for (size_t i = 0; i < pieces; ++i) kept[i] = i == one;
      visit_kept();
      kept.flip();
      visit_kept();
    }
    // Also tear a write in the middle of a sector.
    for (const bool front : {true, false}) {
      visit({.call = call,
             .kept = std::vector<bool>(pieces, true),
             .torn = one,
             .cut = front ? size_t{21} : size_t{480},
             .keep_front = front});
    }
  }
}

// Every third restarted process crashes again, during one of its first 24 disk calls.
constexpr size_t kSecondCrashPeriod = 3;
constexpr uint64_t kSecondCrashCallsMax = 24;

// If CONCLAVE_NODE_CRASH_STRIDE=n is set, only every n-th crash state is tested. Sanitizer builds use this.
size_t stride_of_states() {
  const char* text = std::getenv("CONCLAVE_NODE_CRASH_STRIDE");  // NOLINT(concurrency-mt-unsafe): one thread
  return text == nullptr ? 1 : std::max(1UL, std::strtoul(text, nullptr, 10));
}

// The REACHED marks that indicate corruption or a full disk. A crash must never hit them.
constexpr std::string_view kDamageMarks[] = {"storage_discarded",
                                             "storage_older_snapshot_serves",
                                             "storage_own_snapshot_damaged",
                                             "storage_transfer_was_bad",
                                             "wal_snapshot_damaged",
                                             "wal_snapshot_received_damaged",
                                             "wal_gap",
                                             "wal_gap_to_sealed_end",
                                             "wal_tail_uncertain",
                                             "wal_unreadable_sectors",
                                             "wal_segment_missing",
                                             "wal_newest_segment_cut",
                                             "wal_entries_behind_untold_gap",
                                             "rolled_back_detected",
                                             "wal_hole_below_snapshot"};

uint64_t hits_of(std::string_view name) {
  uint64_t hits = 0;
  bool exists = false;
  for (const Mark* mark : all_coverage_marks()) {
    if (mark->name != name) continue;
    exists = true;
    hits += mark->hits.load(std::memory_order_relaxed);
  }
  EXPECT_TRUE(exists) << "no mark is called " << name;
  return hits;
}

// ---- Running a scenario ----

// Runs the steps. Returns false if the victim crashed or a step did not complete.
bool play(const Scenario& scenario, Cluster& cluster, std::string& at) {
  for (size_t i = 0; i < scenario.steps.size(); ++i) {
    const Step& step = scenario.steps[i];
    at = step.name;
    if (i == scenario.first_crash_step) cluster.count_calls();
    step.act(cluster);
    if (cluster.crashes() > 0) return false;
    if (!cluster.run_until([&] { return step.is_done(cluster); }, seconds(20))) return false;
  }
  return true;
}

// Checks that all members converge and that each can write and read. Returns the failure, or an empty string.
std::string check_convergence(const Scenario& scenario, Cluster& cluster) {
  const NodeId victim = scenario.options.victim;
  const auto await_convergence = [&](std::string_view when) -> std::string {
    std::string why;
    const auto has_converged = [&] {
      if (!cluster.is_up(victim)) return false;
      why = cluster.describe_divergence();
      return why.empty();
    };
    // Wait again if the restarted process crashes too.
    const uint64_t crashes = cluster.crashes();
    bool over = cluster.run_until(has_converged, seconds(30));
    if (!over && cluster.crashes() > crashes) over = cluster.run_until(has_converged, seconds(30));
    if (over) return {};
    if (!cluster.violation().empty()) return cluster.violation();
    return fmt::format("{}: {}", when, cluster.is_up(victim) ? why : "the victim is down");
  };
  if (std::string why = await_convergence("not even"); !why.empty()) return why;
  cluster.disable_crashes();
  std::vector<NodeId> asked = {cluster.leader()};
  if (cluster.is_member(victim) && victim != asked.front()) asked.push_back(victim);
  for (const NodeId id : asked) cluster.put(id, fmt::format("after{}", id), fmt::format("probe of {}", id));
  if (!cluster.run_until([&] { return cluster.is_answered(); }, seconds(10))) {
    return cluster.violation().empty() ? "a write after the crash is not answered" : cluster.violation();
  }
  if (std::string why = await_convergence("not even after a write"); !why.empty()) return why;
  for (const NodeId id : asked) {
    for (const char* key : {"key0", "key1", "key2"}) cluster.get(id, key);
  }
  if (!cluster.run_until([&] { return cluster.is_answered(); }, seconds(10))) {
    return cluster.violation().empty() ? "a read after the crash is not answered" : cluster.violation();
  }
  if (std::string why = cluster.lost_changes(); !why.empty()) return why;
  return cluster.check_history();
}

std::string describe(const CrashPoint& point) {
  std::string kept;
  for (const bool keep : point.kept) kept += keep ? '1' : '0';
  std::string text = fmt::format("call {} kept {}", point.call, kept.empty() ? "nothing more" : kept);
  if (point.torn != CrashPoint::kNothingTorn) {
    text += fmt::format(", piece {} torn at {}", point.torn, point.cut);
  }
  return text;
}

void enumerate(const Scenario& scenario) {
  std::map<std::string_view, uint64_t> damage_before;
  for (const std::string_view name : kDamageMarks) damage_before[name] = hits_of(name);
  std::map<std::string_view, uint64_t> reached_before;
  for (const std::string& name : scenario.required_marks) reached_before[name] = hits_of(name);
  std::set<uint64_t> images;
  std::set<std::pair<uint64_t, uint64_t>> states;  // hashes of the disk image and of the victim's promises
  std::vector<CrashPoint> points;
  uint64_t calls = 0;
  std::string at;
  {
    Cluster cluster(scenario.options);
    cluster.visit_calls([&](const sim::TraceDisk& disk, uint64_t call) {
      calls = call;
      const uint64_t promises = cluster.promises_hash();
      for_each_crash_state(disk, call, [&](CrashPoint point) {
        const uint64_t image = point.image_of(disk).hash();
        images.insert(image);
        if (states.emplace(image, promises).second) points.push_back(std::move(point));
      });
    });
    ASSERT_TRUE(play(scenario, cluster, at))
        << scenario.name << ", " << at << ": " << cluster.violation() << cluster.describe_divergence();
    ASSERT_EQ(cluster.changes_refused(), 0U) << scenario.name;
    cluster.visit_calls({});
    ASSERT_EQ(check_convergence(scenario, cluster), "") << scenario.name << " without a crash";
  }
  const size_t stride = stride_of_states();
  Random random(points.size());
  uint64_t gone_on = 0;
  uint64_t twice = 0;
  uint64_t with = 0;  // recoveries in which the in-flight write survived
  uint64_t without = 0;
  std::set<Position> snapshots;
  std::set<std::string> memberships;
  for (size_t i = 0; i < points.size(); i += stride) {
    const CrashPoint& point = points[i];
    Cluster cluster(scenario.options);
    CrashPlan plan{.first = point, .down = random.coin() ? milliseconds(20) : Duration(seconds(4))};
    // Crash some restarted processes again, mostly during recovery.
    if (i % kSecondCrashPeriod == 0) {
      plan.second_call = 1 + i / kSecondCrashPeriod % kSecondCrashCallsMax;
      plan.second_kept = random.next();
    }
    cluster.crash_at(plan);
    (void)play(scenario, cluster, at);
    ASSERT_GT(cluster.crashes(), 0U) << scenario.name << ", " << at << ": " << describe(point) << " is not met";
    const std::string why = check_convergence(scenario, cluster);
    ASSERT_EQ(why, "") << scenario.name << ", " << at << ", " << describe(point);
    ++gone_on;
    if (cluster.crashes() > 1) ++twice;
    const RecoveredSummary& found = cluster.found();
    snapshots.insert(found.snapshot);
    memberships.insert(found.membership);
    if (found.had_write_in_flight) ++(found.in_flight_write_survived ? with : without);
  }
  fmt::print(
      "crash points, {}: {} storage calls, {} distinct images; of {} states gone on from {}, {} with a second crash\n",
      scenario.name, calls, images.size(), points.size(), gone_on, twice);
  fmt::print("  found with the write under way {}, without it {}; {} snapshots, {} configurations\n", with, without,
             snapshots.size(), memberships.size());
  EXPECT_GE(images.size(), scenario.images_min);
  EXPECT_GE(gone_on, images.size() / stride);
  for (const auto& [name, hits] : damage_before) EXPECT_EQ(hits_of(name), hits) << name << ", of a crash";
  if (stride > 1) return;  // a sample cannot meet the coverage minimums
  for (const auto& [name, hits] : reached_before) EXPECT_GT(hits_of(name), hits) << name;
  EXPECT_GT(twice, 0U);
  EXPECT_GT(with, 0U);
  EXPECT_GT(without, 0U);
  EXPECT_GE(snapshots.size(), scenario.snapshots_min);
  EXPECT_GE(memberships.size(), scenario.memberships_min);
}

// ---- Steps ----

Step start_servers(uint64_t count) {
  return {
      .name = "start",
      .act =
          [count](Cluster& cluster) {
            for (uint64_t id = 1; id <= count; ++id) cluster.start(NodeId(id));
          },
      .is_done =
          [](const Cluster& cluster) { return cluster.leader() == kFirst && cluster.describe_divergence().empty(); }};
}

// Sends one write and waits for its response.
Step write(NodeId at, int number, size_t bytes) {
  return {.name = fmt::format("write {} at {}", number, at),
          .act =
              [=](Cluster& cluster) {
                cluster.put(at, fmt::format("key{}", number % 3), fmt::format("{:0>{}}", number, bytes));
              },
          .is_done = [](const Cluster& cluster) { return cluster.is_answered(); }};
}

void add_writes(std::vector<Step>& steps, NodeId at, int from, int to, size_t bytes) {
  for (int number = from; number <= to; ++number) steps.push_back(write(at, number, bytes));
}

// Sends writes without waiting for responses, so that they overlap on the disks.
Step stream(NodeId at, int from, int to) {
  return {.name = "stream",
          .act =
              [=](Cluster& cluster) {
                for (int number = from; number <= to && cluster.crashes() == 0; ++number) {
                  cluster.put(at, fmt::format("key{}", number % 3), std::to_string(number));
                  cluster.run_for(milliseconds(1));
                }
              },
          .is_done = [](const Cluster& cluster) { return cluster.is_answered(); }};
}

Step await_convergence() {
  return {
      .name = "even",
      .act = [](Cluster&) {},
      .is_done = [](const Cluster& cluster) { return cluster.is_quiet() && cluster.describe_divergence().empty(); }};
}

Step rest(Duration duration) {
  return {.name = "rest",
          .act = [duration](Cluster& cluster) { cluster.run_for(duration); },
          .is_done = [](const Cluster&) { return true; }};
}

Step change(MemberChangeKind kind, NodeId id, NodeId replaced = NodeId()) {
  return {.name = fmt::format("change {} of {}", static_cast<int>(kind), id),
          .act =
              [=](Cluster& cluster) {
                cluster.change_members(cluster.leader(), {.kind = kind, .id = id, .replaced = replaced});
              },
          .is_done =
              [](const Cluster& cluster) {
                return cluster.is_answered() && cluster.is_quiet() && cluster.describe_divergence().empty();
              }};
}

// ---- Scenarios ----

ClusterOptions small_cluster_options(NodeId victim) {
  ClusterOptions options{.victim = victim};
  options.replica.entries_per_digest = 4;
  options.replica.snapshot_bytes_pending_max = 1;
  options.storage.segment_bytes = wal::kSegmentBytesMin;
  return options;
}

// Commits concurrent writes and multi-sector writes, followed by a commit record and an idle mark.
Scenario commit(std::string name, uint64_t voters, NodeId victim) {
  Scenario scenario{.name = std::move(name),
                    .options = small_cluster_options(victim),
                    .images_min = 500,
                    .required_marks = {"wal_tail_torn"}};
  scenario.options.voters = voters;
  auto& steps = scenario.steps;
  steps.push_back(start_servers(voters));
  add_writes(steps, kFirst, 1, 3, 20);
  steps.push_back(rest(milliseconds(150)));
  add_writes(steps, NodeId(voters), 4, 5, 1200);
  steps.push_back({.name = "writes at once",
                   .act =
                       [](Cluster& cluster) {
                         for (int i = 0; i < 5; ++i) {
                           cluster.put(kFirst, fmt::format("key{}", i % 3),
                                       fmt::format("{:0>{}}", 10 + i, 150 * i + 10));
                         }
                       },
                   .is_done = [](const Cluster& cluster) { return cluster.is_answered(); }});
  steps.push_back(rest(milliseconds(50)));
  steps.push_back(stream(kFirst, 20, 27));
  steps.push_back(await_convergence());
  return scenario;
}

TEST(CrashPoints, CommitOfALeader) {
  enumerate(commit("commit, leader", 3, kFirst));
}
TEST(CrashPoints, CommitOfAFollower) {
  enumerate(commit("commit, follower", 3, kThird));
}
TEST(CrashPoints, CommitOfOneServer) {
  enumerate(commit("commit, one server", 1, kFirst));
}

// Takes three snapshots, which releases log entries, deletes the first snapshot and recycles segments.
Scenario own_snapshot(std::string name, NodeId victim) {
  Scenario scenario{.name = std::move(name),
                    .options = small_cluster_options(victim),
                    .first_crash_step = 1,
                    .images_min = 1000,
                    .snapshots_min = 4,
                    .required_marks = {"wal_segments_released"}};
  scenario.options.replica.snapshot_threshold_bytes = 3000;
  auto& steps = scenario.steps;
  steps.push_back(start_servers(3));
  add_writes(steps, kFirst, 1, 24, 700);
  steps.push_back({.name = "snapshots",
                   .act = [](Cluster&) {},
                   .is_done =
                       [victim](const Cluster& cluster) {
                         return cluster.replica(victim).counters().snapshots_taken >= 3 && cluster.is_quiet();
                       }});
  steps.push_back(rest(milliseconds(50)));
  steps.push_back(await_convergence());
  return scenario;
}

TEST(CrashPoints, SnapshotOfALeader) {
  enumerate(own_snapshot("snapshot, leader", kFirst));
}
TEST(CrashPoints, SnapshotOfAFollower) {
  enumerate(own_snapshot("snapshot, follower", kSecond));
}

// The victim has two snapshots and much log when its disk runs out. It gives up the older snapshot, releases the log
// through the newer one, and then does the same with a third.
Scenario free_space(std::string name, uint64_t voters, NodeId victim) {
  Scenario scenario{.name = std::move(name),
                    .options = small_cluster_options(victim),
                    .images_min = 50,
                    .snapshots_min = 2,
                    .required_marks = {"log_released_for_space", "wal_segments_released"}};
  scenario.options.voters = voters;
  scenario.options.replica.snapshot_threshold_bytes = 3000;
  auto& steps = scenario.steps;
  steps.push_back(start_servers(voters));
  for (int number = 1; number <= 2; ++number) {
    steps.push_back(write(kFirst, number, 3000));
    steps.push_back(rest(milliseconds(200)));
  }
  add_writes(steps, kFirst, 3, 30, 10);
  steps.push_back(rest(milliseconds(200)));
  scenario.first_crash_step = steps.size();
  steps.push_back({.name = "short of space",
                   .act = [victim](Cluster& cluster) { cluster.leave_free(victim, 2000); },
                   .is_done =
                       [victim](const Cluster& cluster) {
                         return cluster.replica(victim).counters().snapshots_taken == 3 && cluster.is_quiet() &&
                                cluster.free_bytes(victim) > 5 * wal::kSegmentBytesMin;
                       }});
  steps.push_back(write(kFirst, 31, 10));
  steps.push_back(await_convergence());
  return scenario;
}

TEST(CrashPoints, FreeingSpaceAlone) {
  enumerate(free_space("freeing space, alone", 1, kFirst));
}
TEST(CrashPoints, FreeingSpaceOnAFollower) {
  enumerate(free_space("freeing space, follower", 3, kSecond));
}

// Takes a snapshot that is written in several pieces, interleaved with log writes.
Scenario large_snapshot(std::string name, NodeId victim) {
  Scenario scenario{.name = std::move(name),
                    .options = small_cluster_options(victim),
                    .first_crash_step = 14,
                    .images_min = 250,
                    .snapshots_min = 2};
  scenario.options.replica.snapshot_threshold_bytes = 120'000;  // server 2 takes its first snapshot at 2/3 of this
  scenario.options.storage.segment_bytes = 2 * wal::kSegmentBytesMin;
  scenario.options.storage.compress_snapshots = false;
  auto& steps = scenario.steps;
  steps.push_back(start_servers(3));
  add_writes(steps, kFirst, 1, 14, 6000);
  steps.push_back(stream(kFirst, 15, 18));
  steps.push_back({.name = "snapshot",
                   .act = [](Cluster&) {},
                   .is_done =
                       [victim](const Cluster& cluster) {
                         return cluster.replica(victim).counters().snapshots_taken > 0 && cluster.is_quiet();
                       }});
  steps.push_back(await_convergence());
  return scenario;
}

TEST(CrashPoints, SnapshotOfSeveralPieces) {
  enumerate(large_snapshot("snapshot, several pieces", kSecond));
}

// Disconnects server 3 until the entries that it needs are compacted. It then installs a snapshot and catches up.
Scenario install(std::string name, NodeId victim, size_t images_min, size_t snapshots_min) {
  Scenario scenario{.name = std::move(name),
                    .options = small_cluster_options(victim),
                    .images_min = images_min,
                    .snapshots_min = snapshots_min,
                    .required_marks = {"snapshot_installed", "state_replaced"}};
  scenario.options.replica.snapshot_threshold_bytes = 1200;
  scenario.options.storage.chunk_bytes = 700;
  scenario.options.storage.compress_snapshots = false;
  auto& steps = scenario.steps;
  steps.push_back(start_servers(3));
  add_writes(steps, kFirst, 1, 3, 100);
  steps.push_back(await_convergence());
  steps.push_back({.name = "away",
                   .act = [](Cluster& cluster) { cluster.cut_off(kThird); },
                   .is_done = [](const Cluster& cluster) { return cluster.is_quiet(); }});
  add_writes(steps, kFirst, 4, 16, 300);
  steps.push_back({.name = "snapshots",
                   .act = [](Cluster&) {},
                   .is_done =
                       [](const Cluster& cluster) {
                         return cluster.replica(kFirst).counters().snapshots_taken >= 2 && cluster.is_quiet();
                       }});
  scenario.first_crash_step = steps.size();
  steps.push_back({.name = "back",
                   .act = [](Cluster& cluster) { cluster.reconnect(kThird); },
                   .is_done =
                       [](const Cluster& cluster) {
                         return cluster.replica(kThird).counters().snapshots_installed > 0 && cluster.is_quiet();
                       }});
  add_writes(steps, kFirst, 17, 19, 100);
  steps.push_back(await_convergence());
  steps.push_back(rest(milliseconds(50)));
  return scenario;
}

TEST(CrashPoints, InstallOfAFollower) {
  Scenario scenario = install("install, follower", kThird, 350, 2);
  scenario.required_marks.emplace_back("wal_snapshot_transfer_resumed");
  enumerate(scenario);
}
TEST(CrashPoints, InstallFromALeader) {
  enumerate(install("install, leader", kFirst, 100, 1));
}

// Disconnects a leader with unreplicated writes until the next leader has compacted its log. A snapshot then replaces
// the old leader's log and state.
Scenario install_over_own_log(std::string name) {
  Scenario scenario{.name = std::move(name),
                    .options = small_cluster_options(kFirst),
                    .images_min = 400,
                    .snapshots_min = 2,
                    .required_marks = {"snapshot_installed", "state_replaced"}};
  scenario.options.replica.snapshot_threshold_bytes = 1200;
  scenario.options.storage.chunk_bytes = 700;
  scenario.options.storage.compress_snapshots = false;
  auto& steps = scenario.steps;
  steps.push_back(start_servers(3));
  add_writes(steps, kFirst, 1, 3, 100);
  steps.push_back(await_convergence());
  steps.push_back(
      {.name = "away",
       .act =
           [](Cluster& cluster) {
             cluster.cut_off(kFirst);
             for (int number = 4; number <= 6; ++number) {
               cluster.put(kFirst, "key0", fmt::format("{:0>{}}", number, 100));
             }
           },
       .is_done = [](const Cluster& cluster) { return cluster.leader() != kFirst && cluster.is_answered(); }});
  add_writes(steps, kSecond, 7, 19, 300);
  steps.push_back({.name = "snapshots",
                   .act = [](Cluster&) {},
                   .is_done =
                       [](const Cluster& cluster) {
                         return cluster.replica(cluster.leader()).counters().snapshots_taken >= 2 && cluster.is_quiet();
                       }});
  scenario.first_crash_step = steps.size();
  steps.push_back({.name = "back",
                   .act = [](Cluster& cluster) { cluster.reconnect(kFirst); },
                   .is_done =
                       [](const Cluster& cluster) {
                         return cluster.replica(kFirst).counters().snapshots_installed > 0 && cluster.is_quiet();
                       }});
  add_writes(steps, kSecond, 20, 22, 100);
  steps.push_back(await_convergence());
  steps.push_back(rest(milliseconds(50)));
  return scenario;
}

TEST(CrashPoints, InstallOverTheLogOfADeposedLeader) {
  enumerate(install_over_own_log("install, deposed leader"));
}

// Adds and promotes a learner, replaces a voter, removes a voter, and finally removes the leader. That hands over
// first, unless only one voter is left.
Scenario membership(std::string name, NodeId victim, size_t images_min, size_t memberships_min) {
  Scenario scenario{.name = std::move(name),
                    .options = small_cluster_options(victim),
                    .images_min = images_min,
                    .memberships_min = memberships_min,
                    .required_marks = {"learner_promoted"}};
  scenario.options.spares = 2;
  auto& steps = scenario.steps;
  steps.push_back(start_servers(5));
  add_writes(steps, kFirst, 1, 2, 50);
  scenario.first_crash_step = steps.size();
  steps.push_back(change(MemberChangeKind::kAddLearner, kFourth));
  steps.push_back(change(MemberChangeKind::kPromote, kFourth));
  add_writes(steps, kFirst, 3, 3, 50);
  steps.push_back(change(MemberChangeKind::kReplace, kFifth, kSecond));
  steps.push_back(change(MemberChangeKind::kRemove, kThird));
  add_writes(steps, kFirst, 4, 4, 50);
  steps.push_back(change(MemberChangeKind::kRemove, kFirst));
  return scenario;
}

TEST(CrashPoints, MembershipOfALeader) {
  enumerate(membership("membership, leader", kFirst, 600, 10));
}
TEST(CrashPoints, MembershipOfALeaderThatRemovesItself) {
  Scenario scenario{.name = "membership, last but one",
                    .options = small_cluster_options(kFirst),
                    .images_min = 50,
                    .memberships_min = 2,
                    .required_marks = {"leader_removed_itself"}};
  scenario.steps = {start_servers(3), change(MemberChangeKind::kRemove, kThird)};
  scenario.first_crash_step = scenario.steps.size();
  scenario.steps.push_back(change(MemberChangeKind::kRemove, kFirst));
  enumerate(scenario);
}
TEST(CrashPoints, MembershipOfAReplacedServer) {
  enumerate(membership("membership, replaced", kSecond, 300, 6));
}
TEST(CrashPoints, MembershipOfARemovedServer) {
  enumerate(membership("membership, removed", kThird, 450, 9));
}
TEST(CrashPoints, MembershipOfAJoiningServer) {
  enumerate(membership("membership, learner", kFourth, 600, 10));
}
TEST(CrashPoints, MembershipOfAReplacementServer) {
  enumerate(membership("membership, replacement", kFifth, 400, 7));
}

}  // namespace
}  // namespace conclave::node
