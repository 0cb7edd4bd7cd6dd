#include "sim/world/world_suite.h"

#include <algorithm>
#include <memory>
#include <string>

#include "base/assert.h"
#include "base/bytes.h"
#include "base/mark.h"
#include "sim/run/runner.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;

constexpr uint64_t kRecordBytes = 64;
constexpr uint64_t kRecordsPerSnapshot = 8;
constexpr size_t kReadBytes = 16384;

// Every word of a record depends on its node and number, so misplaced data is detected.
std::string record_of(size_t node, uint64_t number) {
  std::string record;
  ByteWriter writer(record);
  for (uint64_t word = 0; word < kRecordBytes / 8; ++word) writer.fixed(number * 1'000'003 + node * 101 + word);
  return record;
}

class WorldCheck;

// Appends a record every few milliseconds, counts it as acknowledged once its write is durable, then pings a peer.
class Appender final : public env::NetworkReceiver {
 public:
  Appender(WorldCheck& check, size_t node);
  void on_frame(NodeId from, ByteView frame) override;
  void on_link_up(NodeId peer) override;
  void on_link_broken(NodeId peer) override;

  // Recovers from the disk. On failure, requests a crash and returns false.
  bool recover();
  void schedule_tick();

 private:
  void tick();
  void append();
  void snapshot();
  // Returns true if the node can continue after `status`. Otherwise it requests a crash.
  bool continue_or_crash(const Status& status);
  void check_may_receive();

  WorldCheck& check_;
  size_t node_;
  std::unique_ptr<env::DirectoryLock> lock_;
  std::unique_ptr<env::File> log_;
  uint64_t record_count_ = 0;
  uint64_t snapshot_ = 0;  // the last snapshot written, acknowledged together with the append that triggered it
  bool is_writing_ = false;
  Instant last_clock_reading_{};
};

// Tracks what each node has acknowledged and checks that it survives.
class WorldCheck final : public Host {
 public:
  WorldCheck(World& world, bool acknowledges_early, RunResult& result)
      : world_(world), acknowledges_early_(acknowledges_early), result_(result), machines_(world.size()) {
    world_.set_host(this);
    frames_received_.assign(world.size() * world.size(), 0);
    last_ping_numbers_.assign(world.size() * world.size(), 0);
  }
  ~WorldCheck() override { world_.set_host(nullptr); }
  WorldCheck(const WorldCheck&) = delete;
  WorldCheck& operator=(const WorldCheck&) = delete;

  void on_start(size_t node) override {
    machines_[node].appender = std::make_unique<Appender>(*this, node);
    world_.network().attach(node, *machines_[node].appender, world_.machine(node).gate);
    if (machines_[node].appender->recover()) machines_[node].appender->schedule_tick();
  }
  void on_stop(size_t node) override { machines_[node].appender.reset(); }

  void report_violation(std::string message) {
    if (violation_.empty()) violation_ = std::move(message);
  }
  [[nodiscard]] const std::string& violation() const { return violation_; }

  // These compare what a restarted machine reads with what it had acknowledged and with the undamaged bytes.
  void check_recovered(size_t node, uint64_t records, uint64_t snapshot);
  void check_file(size_t node, env::File& file, const std::string& path);

  [[nodiscard]] bool has_converged(const std::vector<bool>& core) const {
    for (size_t node = 0; node < core.size(); ++node) {
      if (!core[node]) continue;
      if (machines_[node].appends_since_heal < 5) return false;
      for (size_t peer = 0; peer < core.size(); ++peer) {
        if (core[peer] && peer != node && frames_received_[peer * core.size() + node] == 0) return false;
      }
    }
    return true;
  }
  void begin_liveness_phase() {
    for (auto& each : machines_) each.appends_since_heal = 0;
    std::ranges::fill(frames_received_, 0);
  }

  struct MachineState {
    std::unique_ptr<Appender> appender;
    uint64_t acknowledged = 0;  // the number of acknowledged records
    uint64_t snapshot = 0;      // the newest acknowledged snapshot
    uint64_t pings = 0;
    uint64_t appends_since_heal = 0;
  };
  World& world_;
  const bool acknowledges_early_;
  RunResult& result_;
  std::vector<MachineState> machines_;
  std::vector<uint64_t> frames_received_;    // frames received since healing, per (from, to)
  std::vector<uint64_t> last_ping_numbers_;  // the last ping number, per (from, to)

 private:
  std::string violation_;
};

void WorldCheck::check_file(size_t node, env::File& file, const std::string& path) {
  SimDisk& disk = world_.machine(node).disk;
  const Result<uint64_t> size = file.size();
  if (!size) return;
  std::string got;
  std::string pristine;
  for (uint64_t offset = 0; offset < *size; offset += kReadBytes) {
    got.resize(std::min<uint64_t>(kReadBytes, *size - offset));
    pristine.resize(got.size());
    const uint64_t misdirected = world_.decisions().counters()[FaultKind::kMisdirectedRead];
    const Status status = file.read(offset, std::span<char>(got));
    if (!disk.read_undamaged(path, offset, std::span<char>(pristine)))
      report_violation(fmt::format("node {}: {} has no pristine content", node, path));
    const bool damaged = disk.is_damaged(path, offset, got.size());
    if (!status) {
      if (status.error().code == ErrorCode::kCrashed) return;
      if (!damaged)
        report_violation(fmt::format("node {}: {} at {} unreadable, but no fault is recorded", node, path, offset));
      REACHED(sim_world_read_damage);
    } else if (world_.decisions().counters()[FaultKind::kMisdirectedRead] == misdirected &&
               (got == pristine) == damaged) {
      report_violation(fmt::format("node {}: {} at {} reads {}, the fault overlay says {}", node, path, offset,
                                   got == pristine ? "well" : "wrong", damaged ? "damaged" : "sound"));
    }
  }
}

void WorldCheck::check_recovered(size_t node, uint64_t records, uint64_t snapshot) {
  SimDisk& disk = world_.machine(node).disk;
  MachineState& machine = machines_[node];
  const bool log_missing = disk.is_damaged("log", 0, UINT64_MAX / 2) && records == 0;
  const bool snapshot_damaged = disk.is_damaged("snapshot", 0, UINT64_MAX / 2);
  const bool whole = disk.whole_disk_fault() != WholeDiskFault::kNone;
  if (records < machine.acknowledged) {
    if (!log_missing && !whole) {
      report_violation(fmt::format("node {}: {} records acknowledged, {} left, and no fault that may lose them", node,
                                   machine.acknowledged, records));
    }
    machine.acknowledged = records;
  }
  if (snapshot < machine.snapshot) {
    if (!snapshot_damaged && !whole && disk.faults_per_million()[FaultKind::kMisdirectedRead] == 0) {
      report_violation(fmt::format("node {}: snapshot {} acknowledged, {} found, and no fault that may lose it", node,
                                   machine.snapshot, snapshot));
    }
    machine.snapshot = snapshot;
  }
}

Appender::Appender(WorldCheck& check, size_t node) : check_(check), node_(node) {}

bool Appender::continue_or_crash(const Status& status) {
  if (status) return true;
  if (status.error().code == ErrorCode::kNoSpace) return true;
  // After a failed write or sync the page cache cannot be trusted, so reboot to see what is durable.
  check_.world_.request_crash(node_, CrashMode::kPowerLoss, milliseconds(100));
  return false;
}

bool Appender::recover() {
  SimDisk& disk = check_.world_.machine(node_).disk;
  auto lock = disk.lock();
  if (!lock) {
    check_.report_violation(fmt::format("node {}: the lock outlived its process", node_));
    return false;
  }
  lock_ = std::move(*lock);
  uint64_t snapshot = 0;
  if (auto file = disk.open("snapshot", {})) {
    check_.check_file(node_, **file, "snapshot");
    char raw[8];
    // The file was synced before its rename, so it must not be empty.
    if (disk.undamaged_size("snapshot").value_or(0) < sizeof(raw)) {
      check_.report_violation(fmt::format("node {}: the snapshot was renamed after its sync, but is empty", node_));
    }
    if ((*file)->read(0, raw)) snapshot = load_le<uint64_t>(raw);
    // Unless the file is damaged, use its true content, because the read above may have been faulty.
    if (disk.read_undamaged("snapshot", 0, raw) && !disk.is_damaged("snapshot", 0, 8))
      snapshot = load_le<uint64_t>(raw);
  }
  auto log = disk.open("log", {.mode = env::OpenMode::kWrite});
  if (log) {
    log_ = std::move(*log);
    check_.check_file(node_, *log_, "log");
    record_count_ = disk.undamaged_size("log").value_or(0) / kRecordBytes;
    check_.check_recovered(node_, record_count_, snapshot);
  } else if (log.error().code == ErrorCode::kNotFound) {
    check_.check_recovered(node_, 0, snapshot);
    auto made = disk.open("log", {.mode = env::OpenMode::kCreate});
    if (!made) return continue_or_crash(std::unexpected(made.error()));
    log_ = std::move(*made);
  } else {
    return continue_or_crash(std::unexpected(log.error()));
  }
  // Sync the log and its directory entry before building on data that may be only in the page cache.
  if (!continue_or_crash(log_->resize(record_count_ * kRecordBytes)) || !continue_or_crash(log_->sync()) ||
      !continue_or_crash(disk.sync_directory(""))) {
    return false;
  }
  const Status removed = disk.remove("snapshot.new");
  return removed || removed.error().code == ErrorCode::kNotFound || continue_or_crash(removed);
}

void Appender::schedule_tick() {
  World& world = check_.world_;
  const Instant local = world.machine(node_).clock.now();
  if (local < last_clock_reading_) check_.report_violation(fmt::format("node {}: its clock went back", node_));
  last_clock_reading_ = local;
  world.schedule_at_local_time(node_, local + milliseconds(10), [this] { tick(); });
}

void Appender::check_may_receive() {
  const Gate& gate = check_.world_.machine(node_).gate;
  if (gate.is_frozen() || !gate.is_open())
    check_.report_violation(fmt::format("node {}: heard something while frozen or dead", node_));
}

void Appender::tick() {
  check_may_receive();
  World& world = check_.world_;
  if (!is_writing_) append();
  if (!world.is_running(node_)) return;
  if (world.size() > 1) {
    auto& machine = check_.machines_[node_];
    const size_t to = (node_ + 1 + machine.pings % (world.size() - 1)) % world.size();
    std::string frame;
    ByteWriter writer(frame);
    writer.fixed(uint64_t{++machine.pings});
    writer.fixed(~machine.pings);
    ++check_.result_.operations_attempted;
    world.network().endpoint(node_).send(SimNetwork::id_of(to), env::Lane::kConsensus, std::move(frame));
  }
  schedule_tick();
}

void Appender::append() {
  World& world = check_.world_;
  ++check_.result_.operations_attempted;
  const std::string record = record_of(node_, record_count_);
  if (check_.acknowledges_early_) {
    if (!continue_or_crash(log_->write(record_count_ * kRecordBytes, record))) return;
    check_.machines_[node_].acknowledged = ++record_count_;
    ++check_.result_.operations_acknowledged;
    return;
  }
  const Status status = log_->write_durable(record_count_ * kRecordBytes, record);
  if (!continue_or_crash(status)) return;
  if (!status) return;  // the disk is full; retry on the next tick
  ++record_count_;
  if (record_count_ % kRecordsPerSnapshot == 0) snapshot();
  is_writing_ = true;
  world.schedule_after_disk(node_, [this] {
    check_may_receive();
    is_writing_ = false;
    auto& machine = check_.machines_[node_];
    machine.acknowledged = record_count_;
    // Store this snapshot number even if it is lower, because a machine that lost its log counts from zero again.
    if (snapshot_ > 0) machine.snapshot = snapshot_;
    ++machine.appends_since_heal;
    ++check_.result_.operations_acknowledged;
  });
}

// Replaces the snapshot atomically: write a temporary file, sync it, rename it and sync the directory.
void Appender::snapshot() {
  SimDisk& disk = check_.world_.machine(node_).disk;
  char raw[8];
  store_le(raw, record_count_);
  auto file = disk.open("snapshot.new", {.mode = env::OpenMode::kCreate});
  const auto step = [this](const Status& status) {
    // Any error, even a full disk, crashes the machine, so that the missing snapshot is never acknowledged.
    if (!status) check_.world_.request_crash(node_, CrashMode::kPowerLoss, milliseconds(100));
    return status.has_value();
  };
  if (!file) {
    (void)step(std::unexpected(file.error()));
    return;
  }
  if (!step((*file)->write(0, ByteView(raw, sizeof(raw)))) || !step((*file)->sync()) ||
      !step(disk.rename("snapshot.new", "snapshot"))) {
    return;
  }
  if (step(disk.sync_directory(""))) snapshot_ = record_count_;
}

void Appender::on_frame(NodeId from_id, ByteView frame) {
  check_may_receive();
  World& world = check_.world_;
  const size_t from = SimNetwork::index_of(from_id);
  // Skip this check if machines can freeze, because a buffered frame may be delivered after its link has closed.
  if (!world.parameters().enabled[FaultKind::kFreeze] && !world.network().is_open(from, node_)) {
    check_.report_violation(fmt::format("node {}: heard {} over a closed link", node_, from));
  }
  ByteReader reader(frame);
  const auto number = reader.fixed<uint64_t>();
  if (reader.fixed<uint64_t>() != ~number || !reader.ok()) {
    check_.report_violation(fmt::format("node {}: a frame changed in flight was delivered", node_));
  }
  const size_t pair = from * world.size() + node_;
  const FaultSet& enabled = world.parameters().enabled;
  const bool ordered = !enabled[FaultKind::kMessageReordered] && !enabled[FaultKind::kMessageReplayed];
  if (reader.finished()) {  // the frame is a ping, since an echo has one more byte
    if (ordered && number <= check_.last_ping_numbers_[pair]) {
      check_.report_violation(
          fmt::format("node {}: frame {} of {} after {}", node_, number, from, check_.last_ping_numbers_[pair]));
    }
    check_.last_ping_numbers_[pair] = number;
    std::string echo(frame);
    echo += 'e';
    world.network().endpoint(node_).send(from_id, env::Lane::kForward, std::move(echo));
    return;
  }
  ++check_.result_.operations_acknowledged;
  ++check_.frames_received_[pair];
}

void Appender::on_link_up(NodeId peer) {
  check_may_receive();
  if (!check_.world_.is_running(SimNetwork::index_of(peer))) REACHED(sim_world_link_up_to_the_dead);
}

void Appender::on_link_broken(NodeId) {
  check_may_receive();
}

RunResult run(RunContext& context, bool acknowledges_early) {
  RunResult result;
  SwarmLimits limits = SwarmLimits::everything();
  SwarmParameters parameters = draw_swarm_parameters(context.seed, limits);
  if (acknowledges_early) {
    parameters.enabled[FaultKind::kPowerLoss] = true;
    parameters.nemesis.faults_per_thousand[FaultKind::kPowerLoss] = 500;
  }
  if (context.setting("calm", 0) != 0) {
    parameters = fault_free_parameters(context.seed, context.setting("nodes", 3));
  }
  result.parameters = describe(parameters);
  World world(parameters, *context.decisions);
  WorldCheck check(world, acknowledges_early, result);
  Nemesis nemesis(world);
  world.start_all();
  std::vector<bool> core;
  run_two_phases(world, nemesis,
                 {.safety_duration = context.time,
                  .violation = [&] { return check.violation(); },
                  .on_healed =
                      [&](const std::vector<bool>& healed) {
                        core = healed;
                        check.begin_liveness_phase();
                      },
                  .has_converged = [&] { return acknowledges_early || check.has_converged(core); }},
                 result);
  return result;
}

RunResult run_world(RunContext& context) {
  return run(context, false);
}
RunResult run_canary(RunContext& context) {
  return run(context, true);
}

}  // namespace

void add_world_suites() {
  Suite world{
      .name = "world", .description = "a self-test of the simulated disk, network and clocks", .run = &run_world};
  world.expected = SwarmLimits::everything().allowed;
  world.coverage_mark_files = {"sim/disk", "sim/world"};
  add_suite(std::move(world));
  add_suite({.name = "canary",
             .description = "nodes that acknowledge before syncing; this suite must fail",
             .run = &run_canary});
}

}  // namespace conclave::sim
