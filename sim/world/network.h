// SimNetwork simulates one directed link for each ordered pair of nodes. Node i, counted from 0, is NodeId(i + 1).
//
// A frame is delivered if its link is open both when it is sent and when it arrives, and the receiver is running.
// Otherwise it is dropped and counted. Frames of one lane arrive in order unless a fault reorders them. Several
// independent layers (CutLayer) can close a link.
//
// As in production, on_link_up and on_link_broken are only hints. They are delayed, a break may go unreported, and
// frames do not wait for them.
//
// Every frame carries a CRC32C, so corrupted frames are dropped and never delivered.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "env/network.h"
#include "sim/run/decisions.h"
#include "sim/run/digest.h"
#include "sim/world/partitions.h"
#include "sim/world/scheduler.h"

namespace conclave::sim {

struct NetworkOptions {
  Duration delay_min = std::chrono::microseconds(100);
  Duration delay_mean = std::chrono::milliseconds(1);  // the mean of an exponential delay added to delay_min
  // Fault probabilities in millionths. The kMessage kinds apply per frame, and kLinkBreakHidden per end of a broken
  // link.
  PerFault<uint32_t> faults_per_million;
  Duration long_delay_max = std::chrono::seconds(5);
  Duration replay_delay_max = std::chrono::seconds(10);
  // Whether a duplicated frame may reach the receiver after it has restarted.
  bool replay_across_restarts = true;
  // Limits on the data in flight on one directed link.
  size_t queue_frames_max = 1024;
  size_t queue_bytes_max = size_t{16} << 20;
  Duration connect_delay_max = std::chrono::milliseconds(200);
  Duration break_delay_max = std::chrono::seconds(2);
};

struct NetworkCounters {
  uint64_t sent = 0;
  uint64_t delivered = 0;
  uint64_t lost = 0;
  uint64_t dropped_link_closed = 0;    // the link was half open, or closed at sending or arrival
  uint64_t dropped_receiver_down = 0;  // the receiver was not running
  uint64_t dropped_queue_full = 0;
  uint64_t dropped_corrupt = 0;
  uint64_t replayed = 0;
  uint64_t filtered = 0;
};

// The independent reasons for which one direction of a link can be closed.
enum class CutLayer : uint8_t { kCut, kPartition, kGraph, kFlap };

class SimNetwork {
 public:
  SimNetwork(Scheduler& scheduler, Decisions& decisions, size_t nodes, const NetworkOptions& options,
             Digest* digest = nullptr);
  SimNetwork(const SimNetwork&) = delete;
  SimNetwork& operator=(const SimNetwork&) = delete;

  static NodeId id_of(size_t node) { return NodeId(node + 1); }
  static size_t index_of(NodeId id) { return static_cast<size_t>(id.value() - 1); }
  [[nodiscard]] size_t size() const { return nodes_.size(); }
  // Returns the interface through which the node sends. It lives as long as the network.
  [[nodiscard]] env::Network& endpoint(size_t node) { return nodes_[node]->endpoint; }

  // Connects a newly started process, whose gate must be open. Peers are notified as the links come up.
  void attach(size_t node, env::NetworkReceiver& receiver, Gate& gate);
  // Disconnects a process that has ended. Frames in flight to it are lost, but frames from it still arrive.
  void detach(size_t node);

  // --- Topology
  void set_open(CutLayer layer, size_t from, size_t to, bool open);
  // Sets all links of one layer to match `graph`.
  void set_topology(CutLayer layer, const Connectivity& graph);
  void clear(CutLayer layer) { set_topology(layer, Connectivity(size())); }
  // Returns true if no layer closes the link from `from` to `to`.
  [[nodiscard]] bool is_open(size_t from, size_t to) const { return from == to || link(from, to).cut_layer_bits == 0; }
  [[nodiscard]] Connectivity connectivity() const;
  // Stalls the link until `until`. Frames are delayed but not lost.
  void clog(size_t from, size_t to, Instant until);
  // Ends the stall and releases the delayed frames.
  void unclog(size_t from, size_t to);
  // A half-open link drops all frames, but still counts as open, and neither end is notified.
  void set_half_open(size_t from, size_t to, bool half_open) { link(from, to).half_open = half_open; }
  // Closes and reopens the link at exponentially distributed intervals until `until`.
  void flap(size_t from, size_t to, Duration phase_mean, Instant until, Random random);
  // Stalls `links` one-way links in random order over `spread`, and resumes them in another order after `hold`.
  void swizzle(size_t links, Duration spread, Duration hold, Random& random);
  // Ends all link faults between the selected nodes and releases their delayed frames. Other links are unchanged.
  void heal(const std::vector<bool>& among);

  // These two describe a link, and are no faults, so heal() leaves them. All lanes share the bandwidth.
  void set_extra_delay(size_t from, size_t to, Duration delay) { link(from, to).extra_delay = delay; }
  void set_bandwidth(size_t from, size_t to, int64_t bytes_per_second) { link(from, to).bandwidth = bytes_per_second; }

  // If a filter is set, frames for which it returns false are dropped and counted.
  using Filter = std::function<bool(size_t from, size_t to, env::Lane lane, ByteView frame)>;
  void set_filter(Filter filter) { filter_ = std::move(filter); }
  PerFault<uint32_t>& faults_per_million() { return options_.faults_per_million; }
  // Returns whether the connection between the two nodes has been reported as up.
  [[nodiscard]] bool is_up(size_t a, size_t b) const { return link(a < b ? a : b, a < b ? b : a).up; }
  [[nodiscard]] const NetworkCounters& counters() const { return counters_; }

 private:
  static constexpr size_t kLaneCount = 3;
  class Endpoint final : public env::Network {
   public:
    Endpoint(SimNetwork& network, size_t node) : network_(network), node_(node) {}
    void send(NodeId to, env::Lane lane, std::string frame) override {
      network_.send(node_, to, lane, std::move(frame));
    }

   private:
    SimNetwork& network_;
    size_t node_;
  };
  struct Node {
    Node(SimNetwork& network, size_t index) : endpoint(network, index) {}
    Endpoint endpoint;
    env::NetworkReceiver* receiver = nullptr;  // null while the process is not running
    Gate* gate = nullptr;
    uint64_t incarnation = 0;
    std::vector<uint32_t> frames_awaiting_thaw;  // frames that arrived while the process was frozen
  };
  struct Link {
    uint8_t cut_layer_bits = 0;  // one bit per CutLayer
    bool half_open = false;
    bool up = false;  // whether the pair is connected; stored in the link from the lower to the higher node
    uint64_t connection_epoch = 0;  // incremented to cancel a scheduled connect or break; stored like `up`
    bool is_connecting = false;
    Instant clogged_until{};
    Duration extra_delay{};
    int64_t bandwidth = 0;  // in bytes per second, or zero for no limit
    Instant busy_until;
    uint64_t flap_epoch = 0;
    size_t frames_in_flight = 0;
    size_t bytes = 0;
    std::array<Instant, kLaneCount> last_arrival{};
    struct Streams {
      Decisions::Stream lost, delayed, replayed, reordered, corrupted, break_hidden;
    } streams{};
  };
  struct Frame {
    uint32_t from = 0;
    uint32_t to = 0;
    env::Lane lane = env::Lane::kConsensus;
    uint32_t checksum = 0;
    uint64_t incarnation = 0;  // the receiver's incarnation when the frame was sent
    bool in_flight = false;
    Instant arrives_at{};  // the arrival time
    EventHandle event{};
    uint64_t sequence = 0;  // the send order
    std::string bytes;
    uint32_t next_free = UINT32_MAX;
  };

  Link& link(size_t from, size_t to) { return links_[from * nodes_.size() + to]; }
  [[nodiscard]] const Link& link(size_t from, size_t to) const { return links_[from * nodes_.size() + to]; }
  void send(size_t from, NodeId to, env::Lane lane, std::string frame);
  // Queues the bytes behind the earlier ones, and returns the time until the last has left.
  Duration transmit(size_t from, size_t to, size_t bytes);
  void schedule_arrival(uint32_t index, Instant arrives_at);
  void on_frame_arrived(uint32_t index);
  void deliver(uint32_t index);
  void deliver_deferred_frames(size_t to);
  uint32_t allocate_frame();
  void release_frame(uint32_t index);
  // Reschedules the frames in flight to arrive within a normal delay, keeping their order.
  void expedite_frames(size_t from, size_t to);
  void flap_step(size_t from, size_t to, Duration phase_mean, Instant until, Random random, uint64_t epoch, bool open);
  // Schedules a connect or a break if the connectivity between the two nodes has changed.
  void update_connection(size_t a, size_t b);
  void connect(size_t a, size_t b, uint64_t epoch);
  void break_pair_connection(size_t a, size_t b, uint64_t epoch);
  void notify_link_broken(size_t to, size_t peer, Duration delay);

  Scheduler& scheduler_;
  Decisions& decisions_;
  NetworkOptions options_;
  Digest* digest_;
  std::vector<std::unique_ptr<Node>> nodes_;
  std::vector<Link> links_;
  std::vector<Frame> frames_;
  uint32_t first_free_frame_ = UINT32_MAX;
  uint64_t frame_sequence_ = 0;
  Filter filter_;
  NetworkCounters counters_;
};

}  // namespace conclave::sim
