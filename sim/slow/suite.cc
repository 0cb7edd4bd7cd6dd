#include "sim/slow/suite.h"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "etcd/rpc.pb.h"
#include "sim/node/node_cluster.h"
#include "sim/run/cluster_run.h"
#include "sim/run/swarm.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr Duration kHolderTtl = seconds(10);
// Our libraries stop a holder's work this long after they sent the last renewal that succeeded.
constexpr Duration kHolderStopsAfter = kHolderTtl * 4 / 5;
// A leader that is slower than its followers hands over within this time.
constexpr Duration kSettlingTime = seconds(15);
// What heartbeats and the small requests need, in bytes per second.
constexpr int64_t kBackgroundBandwidth = 10'000;

class SlowScenario {
 public:
  SlowScenario(RunContext& context, RunResult& result)
      : context_(context),
        result_(result),
        random_(context.seed),
        parameters_(fault_free_parameters(context.seed, random_.chance(1, 3) ? 5 : 3)),
        world_(parameters_, *context.decisions),
        cluster_(world_, make_knobs(), false, result),
        clients_(parameters_.nodes) {}

  void run() {
    NodeServer::set_verbose(context_.verbose);
    const Instant began = world_.now();
    cluster_.install();
    world_.run_for(seconds(3));
    slow_down();
    cluster_.start_clients();
    world_.run_for(seconds(5));
    disturb_leader();
    if (wait_for_lasting_leader()) observe_for_a_minute();
    if (!cluster_.check().violation().empty()) {
      result_.verdict = Verdict::kSafety;
      result_.message = cluster_.check().violation();
    }
    result_.simulated_time = world_.now() - began;
    result_.digest = world_.digest().value();
    result_.events = world_.scheduler().events_run();
    cluster_.count(result_);
    finish_run(cluster_, world_, context_, result_);
  }

 private:
  // Each server has a client that never leaves it.
  struct PinnedClient {
    LeaseId lease;
    Instant stops_at = kNever;
    bool has_written = false;
    bool has_read = false;
    bool has_renewed = false;
  };

  [[nodiscard]] NodeKnobs make_knobs() const {
    NodeKnobs knobs;
    knobs.is_spare.assign(parameters_.nodes, false);
    knobs.storage.segment_bytes = uint64_t{2} << 20;
    knobs.mean_think_time = milliseconds(500);
    knobs.operation_timeout = seconds(8);
    knobs.keys = 2;
    knobs.lease_clients = knobs.lock_clients = 2;
    knobs.watchers = 0;
    return knobs;
  }

  void slow_down() {
    if (context_.seed % 3 == 0) return narrow_links();
    const bool slows_disks = context_.seed % 3 == 1;
    const Duration most = slows_disks ? milliseconds(2000) : milliseconds(400);
    const Duration delay = random_.chance(1, 4) ? most : random_.between(most / 4, most);
    const bool slows_all = random_.coin();
    note(slows_disks ? "slow disks" : "long links");
    for (size_t node = 0; node < world_.size(); ++node) {
      if (!slows_all && random_.chance(1, 3)) continue;
      result_.parameters += fmt::format("{}={}ms ", node + 1, to_milliseconds(delay));
      if (slows_disks) world_.machine(node).disk.throttle(delay);
      for (size_t to = 0; to < world_.size() && !slows_disks; ++to) world_.network().set_extra_delay(node, to, delay);
    }
  }

  void narrow_links() {
    large_write_interval_ = random_.between(Duration(milliseconds(500)), milliseconds(3000));
    large_write_bytes_ = random_.between(uint64_t{50'000}, 200'000);
    const int64_t needed = (static_cast<int64_t>(large_write_bytes_) * 1000 / to_milliseconds(large_write_interval_)) +
                           kBackgroundBandwidth;
    note("narrow links");
    result_.parameters += fmt::format("{}B/{}ms ", large_write_bytes_, to_milliseconds(large_write_interval_));
    for (size_t from = 0; from < world_.size(); ++from) {
      for (size_t to = 0; to < world_.size(); ++to) world_.network().set_bandwidth(from, to, 2 * needed);
    }
    write_large_value();
  }

  void write_large_value() {
    cluster_.put(cluster_.pick_server(), "large", cluster_.next_value() + std::string(large_write_bytes_, ' '));
    large_bytes_written_ += large_write_bytes_;
    world_.scheduler().schedule(world_.now() + large_write_interval_, [this] { write_large_value(); });
  }

  void disturb_leader() {
    const size_t leader = cluster_.leader();
    if (leader == SIZE_MAX) return;
    switch (random_.below(4)) {
      case 0:
        note("leaders killed");
        return world_.request_crash(leader, CrashMode::kProcessKilled, Duration::max());
      case 1:
        note("leaders restarted");
        return world_.request_crash(leader, CrashMode::kPowerLoss, seconds(1));
      case 2:
        note("leaders retired");
        return cluster_.server(leader)->retire();
      default:
        return;
    }
  }

  // Returns zero without a leader.
  Term leaders_term() {
    const size_t leader = cluster_.leader();
    return leader == SIZE_MAX ? Term() : cluster_.server(leader)->replica()->raft().term();
  }

  bool wait_for_lasting_leader() {
    const Instant deadline = world_.now() + seconds(45);
    for (Instant since = world_.now(); since < deadline; world_.run_for(milliseconds(100))) {
      if (std::exchange(term_, leaders_term()) != leaders_term() || term_ == Term()) since = world_.now();
      if (term_ == Term()) result_.counts["milliseconds without a leader"] += 100;
      if (world_.now() - since >= kSettlingTime) return true;
    }
    fail("no leader was elected and kept");
    return false;
  }

  void observe_for_a_minute() {
    large_bytes_written_ = 0;
    world_.network().set_filter([this](size_t, size_t, env::Lane lane, ByteView frame) {
      if (lane == env::Lane::kForward && frame.size() >= large_write_bytes_) large_bytes_forwarded_ += frame.size();
      return true;
    });
    for (size_t node = 0; node < world_.size(); ++node) step_client(node);
    for (const Instant end = world_.now() + seconds(60); world_.now() < end; world_.run_for(milliseconds(100))) {
      if (leaders_term() != term_) return fail("the leader did not stay");
      const auto lost = std::ranges::min_element(clients_, {}, &PinnedClient::stops_at);
      if (lost->stops_at <= world_.now())
        return fail(fmt::format("the holder at server {} lost its lock", lost - clients_.begin() + 1));
    }
    for (size_t node = 0; node < world_.size(); ++node) {
      const PinnedClient& client = clients_[node];
      if (!world_.is_running(node) || (client.has_written && client.has_read && client.has_renewed)) continue;
      return fail(fmt::format("through server {}: written {}, read {}, renewed {}", node + 1, client.has_written,
                              client.has_read, client.has_renewed));
    }
    if (large_write_bytes_ > 0 && large_bytes_forwarded_ > large_bytes_written_ + large_write_bytes_)
      fail(fmt::format("{} bytes were forwarded as {}", large_bytes_written_, large_bytes_forwarded_));
  }

  void step_client(size_t node) {
    PinnedClient& client = clients_[node];
    world_.scheduler().schedule(world_.now() + kHolderTtl / 3, [this, node] { step_client(node); });
    if (!client.lease.is_set()) {
      const LeaseId lease = cluster_.next_lease();
      return cluster_.grant(node, lease, kHolderTtl, [this, node, lease, &client](const NodeResponse& answer) {
        if (!answer.is_ok() || client.lease.is_set()) return;
        client.lease = lease;
        client.stops_at = world_.now() + kHolderStopsAfter;
        renew(node);
      });
    }
    renew(node);
    etcdserverpb::RangeRequest range;
    range.set_key(fmt::format("held{}/{:x}", node, client.lease.value()));
    cluster_.put(node, range.key(), "", client.lease,
                 [&client](const NodeResponse& answer) { client.has_written |= answer.is_ok(); });
    cluster_.call(node, "/etcdserverpb.KV/Range", range,
                  [&client](const NodeResponse& answer) { client.has_read |= answer.is_ok(); });
  }

  void renew(size_t node) {
    PinnedClient& client = clients_[node];
    cluster_.keep_alive(node, client.lease, [this, &client, sent = world_.now()](const NodeResponse& answer) {
      if (parse_answer<etcdserverpb::LeaseKeepAliveResponse>(answer.message).ttl() <= 0) return;
      cluster_.check().note_lease_acknowledged(client.lease, sent, kHolderTtl);
      client.stops_at = std::max(client.stops_at, sent + kHolderStopsAfter);
      client.has_renewed = true;
    });
  }

  void note(const std::string& what) {
    ++result_.counts[what];
    result_.parameters += what + ' ';
  }

  void fail(std::string message) {
    result_.verdict = Verdict::kLiveness;
    result_.message = std::move(message);
  }

  RunContext& context_;
  RunResult& result_;
  Random random_;
  const SwarmParameters parameters_;
  World world_;
  NodeCluster cluster_;
  std::vector<PinnedClient> clients_;
  Term term_;
  Duration large_write_interval_{};
  uint64_t large_write_bytes_ = 0;
  uint64_t large_bytes_written_ = 0;
  uint64_t large_bytes_forwarded_ = 0;
};

RunResult run_slow(RunContext& context) {
  RunResult result;
  SlowScenario(context, result).run();
  return result;
}

}  // namespace

void add_slow_suite() {
  add_suite({.name = "slow",
             .description = "disks or links stay slow to the end, under the production timers",
             .run = &run_slow,
             .expected_counts = {"slow disks", "long links", "narrow links", "leaders killed", "leaders restarted",
                                 "leaders retired"},
             .default_last_seed = 100});
}

}  // namespace conclave::sim
