#include "sim/world/network.h"

#include <algorithm>

#include "base/assert.h"
#include "base/crc32c.h"

namespace conclave::sim {

SimNetwork::SimNetwork(Scheduler& scheduler, Decisions& decisions, size_t nodes, const NetworkOptions& options,
                       Digest* digest)
    : scheduler_(scheduler), decisions_(decisions), options_(options), digest_(digest), links_(nodes * nodes) {
  for (size_t node = 0; node < nodes; ++node) nodes_.push_back(std::make_unique<Node>(*this, node));
  for (size_t from = 0; from < nodes; ++from) {
    for (size_t to = 0; to < nodes; ++to) {
      const uint64_t target = from * 100 + to;  // easy to read in a replay file
      link(from, to).streams = {
          .lost = decisions.stream(FaultKind::kMessageLost, "net.lost", target),
          .delayed = decisions.stream(FaultKind::kMessageDelayed, "net.delayed", target),
          .replayed = decisions.stream(FaultKind::kMessageReplayed, "net.replayed", target),
          .reordered = decisions.stream(FaultKind::kMessageReordered, "net.reordered", target),
          .corrupted = decisions.stream(FaultKind::kMessageCorrupted, "net.corrupted", target),
          .break_hidden = decisions.stream(FaultKind::kLinkBreakHidden, "net.break-hidden", target),
      };
    }
  }
}

// --- Frames.

uint32_t SimNetwork::allocate_frame() {
  if (first_free_frame_ == UINT32_MAX) {
    frames_.emplace_back();
    return static_cast<uint32_t>(frames_.size() - 1);
  }
  const uint32_t index = first_free_frame_;
  first_free_frame_ = frames_[index].next_free;
  return index;
}

void SimNetwork::release_frame(uint32_t index) {
  Frame& frame = frames_[index];
  Link& on = link(frame.from, frame.to);
  --on.frames_in_flight;
  on.bytes -= frame.bytes.size();
  frame.bytes.clear();
  frame.next_free = first_free_frame_;
  first_free_frame_ = index;
}

void SimNetwork::send(size_t from, NodeId to_id, env::Lane lane, std::string bytes) {
  ASSERT(to_id.is_set() && index_of(to_id) < size());
  const size_t to = index_of(to_id);
  ASSERT(to != from);
  ++counters_.sent;
  if (filter_ && !filter_(from, to, lane, bytes)) {
    ++counters_.filtered;
    return;
  }
  Link& on = link(from, to);
  if (on.cut_layer_bits != 0 || on.half_open) {
    ++counters_.dropped_link_closed;
    return;
  }
  if (decisions_.decide(on.streams.lost, options_.faults_per_million[FaultKind::kMessageLost], 1'000'000)) {
    ++counters_.lost;
    return;
  }
  if (on.frames_in_flight >= options_.queue_frames_max || on.bytes + bytes.size() > options_.queue_bytes_max) {
    ++counters_.dropped_queue_full;
    decisions_.count(FaultKind::kQueueFull);
    return;
  }
  const uint32_t index = allocate_frame();
  Frame& frame = frames_[index];
  frame.from = static_cast<uint32_t>(from);
  frame.to = static_cast<uint32_t>(to);
  frame.lane = lane;
  frame.checksum = crc32c(bytes);
  frame.incarnation = nodes_[to]->incarnation;
  frame.sequence = ++frame_sequence_;
  frame.bytes = std::move(bytes);
  frame.next_free = UINT32_MAX;
  ++on.frames_in_flight;
  on.bytes += frame.bytes.size();

  Duration delay = options_.delay_min + decisions_.exponential(on.streams.lost, options_.delay_mean);
  if (decisions_.decide(on.streams.delayed, options_.faults_per_million[FaultKind::kMessageDelayed], 1'000'000)) {
    delay += decisions_.detail(on.streams.delayed).between(Duration(0), options_.long_delay_max);
  }
  delay += on.extra_delay + transmit(from, to, frame.bytes.size());
  Instant arrives_at = scheduler_.now() + delay;
  if (arrives_at < on.clogged_until) arrives_at = on.clogged_until + delay;
  Instant& last_arrival = on.last_arrival[static_cast<size_t>(lane)];
  if (!decisions_.decide(on.streams.reordered, options_.faults_per_million[FaultKind::kMessageReordered], 1'000'000)) {
    arrives_at = std::max(arrives_at, last_arrival);
    last_arrival = arrives_at;
  } else {
    // Delay only this frame, so that later frames overtake it.
    arrives_at +=
        decisions_.detail(on.streams.reordered).between(Duration(0), 4 * (options_.delay_min + options_.delay_mean));
  }
  if (decisions_.decide(on.streams.replayed, options_.faults_per_million[FaultKind::kMessageReplayed], 1'000'000)) {
    Random detail = decisions_.detail(on.streams.replayed);
    const Duration most = detail.chance(1, 4) ? options_.replay_delay_max : 4 * options_.delay_mean;
    const uint32_t again = allocate_frame();
    const Frame& original = frames_[index];
    frames_[again] = original;
    if (options_.replay_across_restarts) frames_[again].incarnation = 0;
    ++on.frames_in_flight;
    on.bytes += original.bytes.size();
    ++counters_.replayed;
    schedule_arrival(again, arrives_at + detail.between(Duration(0), most));
  }
  if (decisions_.decide(on.streams.corrupted, options_.faults_per_million[FaultKind::kMessageCorrupted], 1'000'000)) {
    std::string& changed = frames_[index].bytes;
    Random detail = decisions_.detail(on.streams.corrupted);
    if (changed.empty()) {
      frames_[index].checksum ^= 1;
    } else {
      // Change a single byte. CRC-32C detects every burst error of up to 32 bits.
      char& byte = changed[detail.below(changed.size())];
      byte = static_cast<char>(static_cast<unsigned char>(byte) ^ (1 + detail.below(255)));
    }
  }
  schedule_arrival(index, arrives_at);
}

Duration SimNetwork::transmit(size_t from, size_t to, size_t bytes) {
  Link& on = link(from, to);
  if (on.bandwidth == 0 || nodes_[to]->receiver == nullptr) return {};
  const Instant begin = std::max(on.busy_until, scheduler_.now());
  on.busy_until = begin + Duration(std::chrono::seconds(1)) * static_cast<int64_t>(bytes) / on.bandwidth;
  for (Instant at = begin + env::kFrameArrivingInterval; at < on.busy_until; at += env::kFrameArrivingInterval)
    scheduler_.schedule(*nodes_[to]->gate, at,
                        [this, from, to] { nodes_[to]->receiver->on_frame_arriving(id_of(from)); });
  return on.busy_until - scheduler_.now();
}

void SimNetwork::schedule_arrival(uint32_t index, Instant arrives_at) {
  Frame& frame = frames_[index];
  frame.in_flight = true;
  frame.arrives_at = arrives_at;
  frame.event = scheduler_.schedule(arrives_at, [this, index] { on_frame_arrived(index); });
}

void SimNetwork::expedite_frames(size_t from, size_t to) {
  const Instant soon = scheduler_.now() + options_.delay_min + options_.delay_mean;
  std::vector<uint32_t> late;
  for (uint32_t index = 0; index < frames_.size(); ++index) {
    const Frame& frame = frames_[index];
    if (frame.in_flight && frame.from == from && frame.to == to && frame.arrives_at > soon) late.push_back(index);
  }
  std::ranges::sort(late, [this](uint32_t a, uint32_t b) {
    return frames_[a].arrives_at != frames_[b].arrives_at ? frames_[a].arrives_at < frames_[b].arrives_at
                                                          : frames_[a].sequence < frames_[b].sequence;
  });
  for (uint32_t index : late) {
    scheduler_.cancel(frames_[index].event);
    schedule_arrival(index, soon);
  }
  for (Instant& last_arrival : link(from, to).last_arrival) last_arrival = std::min(last_arrival, soon);
}

// Handles a frame that reaches the receiver's machine. It is buffered while the process is frozen.
void SimNetwork::on_frame_arrived(uint32_t index) {
  Frame& frame = frames_[index];
  frame.in_flight = false;
  Node& node = *nodes_[frame.to];
  const Link& on = link(frame.from, frame.to);
  if (on.cut_layer_bits != 0 || on.half_open) {
    ++counters_.dropped_link_closed;
    release_frame(index);
  } else if (node.receiver == nullptr || (frame.incarnation != 0 && frame.incarnation != node.incarnation)) {
    ++counters_.dropped_receiver_down;
    release_frame(index);
  } else if (node.gate->is_frozen() || !node.frames_awaiting_thaw.empty()) {
    // A single event delivers all buffered frames in order when the node thaws.
    if (node.frames_awaiting_thaw.empty()) {
      const size_t to = frame.to;
      scheduler_.schedule(*node.gate, scheduler_.now(), [this, to] { deliver_deferred_frames(to); });
    }
    node.frames_awaiting_thaw.push_back(index);
  } else {
    deliver(index);
  }
}

void SimNetwork::deliver_deferred_frames(size_t to) {
  Node& node = *nodes_[to];
  // A delivery may end the process, which empties the list.
  while (!node.frames_awaiting_thaw.empty()) {
    const uint32_t index = node.frames_awaiting_thaw.front();
    node.frames_awaiting_thaw.erase(node.frames_awaiting_thaw.begin());
    deliver(index);
  }
}

void SimNetwork::deliver(uint32_t index) {
  // Move the bytes out first, because the receiver may send a frame and so reallocate frames_.
  std::string bytes = std::move(frames_[index].bytes);
  const Frame& frame = frames_[index];
  const size_t from = frame.from;
  const size_t to = frame.to;
  const uint32_t checksum = frame.checksum;
  link(from, to).bytes -= bytes.size();
  frames_[index].bytes.clear();
  release_frame(index);
  if (crc32c(bytes) != checksum) {
    ++counters_.dropped_corrupt;
    return;
  }
  ++counters_.delivered;
  if (digest_ != nullptr) {
    digest_->add(scheduler_.now());
    digest_->add((uint64_t{checksum} << 16) ^ (from << 8) ^ to);
  }
  nodes_[to]->receiver->on_frame(id_of(from), bytes);
}

// --- Processes and links.

void SimNetwork::attach(size_t node, env::NetworkReceiver& receiver, Gate& gate) {
  Node& attached = *nodes_[node];
  ASSERT(attached.receiver == nullptr && gate.is_open());
  attached.receiver = &receiver;
  attached.gate = &gate;
  ++attached.incarnation;
  for (size_t peer = 0; peer < size(); ++peer) update_connection(node, peer);
}

void SimNetwork::detach(size_t node) {
  Node& detached = *nodes_[node];
  if (detached.receiver == nullptr) return;
  detached.receiver = nullptr;
  detached.gate = nullptr;
  ++detached.incarnation;
  counters_.dropped_receiver_down += detached.frames_awaiting_thaw.size();
  for (uint32_t index : detached.frames_awaiting_thaw) release_frame(index);
  detached.frames_awaiting_thaw.clear();
  for (size_t peer = 0; peer < size(); ++peer) {
    if (peer == node) continue;
    Link& pair = link(std::min(node, peer), std::max(node, peer));
    ++pair.connection_epoch;
    pair.is_connecting = false;
    if (!pair.up) continue;
    pair.up = false;
    // The kernel closes a dead process's sockets, so a reachable peer notices after one network delay.
    if (is_open(node, peer)) {
      notify_link_broken(peer, node,
                         options_.delay_min + decisions_.exponential(pair.streams.break_hidden, options_.delay_mean));
    } else {
      notify_link_broken(peer, node, decisions_.exponential(pair.streams.break_hidden, options_.break_delay_max / 2));
    }
  }
}

void SimNetwork::notify_link_broken(size_t to, size_t peer, Duration delay) {
  Node& node = *nodes_[to];
  if (node.receiver == nullptr) return;
  const Link& on = link(peer, to);
  if (decisions_.decide(on.streams.break_hidden, options_.faults_per_million[FaultKind::kLinkBreakHidden], 1'000'000))
    return;
  scheduler_.schedule(*node.gate, scheduler_.now() + delay, [this, to, peer] {
    if (digest_ != nullptr) digest_->add(0xb0 + (peer << 8) + (to << 16));
    nodes_[to]->receiver->on_link_broken(id_of(peer));
  });
}

void SimNetwork::update_connection(size_t a, size_t b) {
  if (a == b) return;
  if (a > b) std::swap(a, b);
  Link& pair = link(a, b);
  const bool alive = nodes_[a]->receiver != nullptr && nodes_[b]->receiver != nullptr;
  const bool connected = alive && is_open(a, b) && is_open(b, a);
  if (connected == pair.up) {
    // The reported state already matches the connectivity, so cancel any scheduled change.
    if (pair.up || pair.is_connecting) ++pair.connection_epoch;
    pair.is_connecting = false;
    return;
  }
  if (connected && pair.is_connecting) return;
  const uint64_t epoch = ++pair.connection_epoch;
  pair.is_connecting = connected;
  const Duration most = connected ? options_.connect_delay_max : options_.break_delay_max;
  const auto nanoseconds = static_cast<uint64_t>(most.count()) + 1;
  const Duration delay(static_cast<int64_t>(decisions_.choose(pair.streams.break_hidden, nanoseconds)));
  scheduler_.schedule(scheduler_.now() + delay, [this, a, b, epoch, connected] {
    if (connected) {
      connect(a, b, epoch);
    } else {
      break_pair_connection(a, b, epoch);
    }
  });
}

void SimNetwork::connect(size_t a, size_t b, uint64_t epoch) {
  Link& pair = link(a, b);
  if (pair.connection_epoch != epoch) return;
  pair.is_connecting = false;
  pair.up = true;
  for (const auto& [to, peer] : {std::pair(a, b), std::pair(b, a)}) {
    Node& node = *nodes_[to];
    scheduler_.schedule(*node.gate, scheduler_.now(), [this, to, peer] {
      if (digest_ != nullptr) digest_->add(0xa0 + (peer << 8) + (to << 16));
      nodes_[to]->receiver->on_link_up(id_of(peer));
    });
  }
}

void SimNetwork::break_pair_connection(size_t a, size_t b, uint64_t epoch) {
  Link& pair = link(a, b);
  if (pair.connection_epoch != epoch) return;
  pair.up = false;
  notify_link_broken(a, b, Duration(0));
  notify_link_broken(b, a, Duration(0));
}

// --- Topology

void SimNetwork::set_open(CutLayer layer, size_t from, size_t to, bool open) {
  if (from == to) return;
  Link& on = link(from, to);
  const auto bit = static_cast<uint8_t>(1U << static_cast<unsigned>(layer));
  const bool was_open = on.cut_layer_bits == 0;
  on.cut_layer_bits = static_cast<uint8_t>(open ? on.cut_layer_bits & ~bit : on.cut_layer_bits | bit);
  if (was_open != (on.cut_layer_bits == 0)) update_connection(from, to);
}

void SimNetwork::set_topology(CutLayer layer, const Connectivity& graph) {
  ASSERT_CMP(graph.size(), ==, size());
  for (size_t from = 0; from < size(); ++from) {
    for (size_t to = 0; to < size(); ++to) set_open(layer, from, to, graph.open(from, to));
  }
}

Connectivity SimNetwork::connectivity() const {
  Connectivity graph(size());
  for (size_t from = 0; from < size(); ++from) {
    for (size_t to = 0; to < size(); ++to) graph.set(from, to, is_open(from, to));
  }
  return graph;
}

void SimNetwork::clog(size_t from, size_t to, Instant until) {
  link(from, to).clogged_until = until;
}

void SimNetwork::unclog(size_t from, size_t to) {
  link(from, to).clogged_until = Instant{};
  expedite_frames(from, to);
}

void SimNetwork::flap(size_t from, size_t to, Duration phase_mean, Instant until, Random random) {
  flap_step(from, to, phase_mean, until, random, ++link(from, to).flap_epoch, false);
}

void SimNetwork::flap_step(size_t from, size_t to, Duration phase_mean, Instant until, Random random, uint64_t epoch,
                           bool open) {
  if (link(from, to).flap_epoch != epoch) return;
  const bool over = scheduler_.now() >= until;
  set_open(CutLayer::kFlap, from, to, open || over);
  if (over) return;
  const Instant next = std::min(until, scheduler_.now() + random.exponential(phase_mean));
  scheduler_.schedule(next, [=, this] { flap_step(from, to, phase_mean, until, random, epoch, !open); });
}

void SimNetwork::swizzle(size_t links, Duration spread, Duration hold, Random& random) {
  std::vector<std::pair<size_t, size_t>> directions;
  for (size_t from = 0; from < size(); ++from) {
    for (size_t to = 0; to < size(); ++to) {
      if (from != to) directions.emplace_back(from, to);
    }
  }
  random.shuffle(std::span<std::pair<size_t, size_t>>(directions));
  directions.resize(std::min(links, directions.size()));
  for (const auto& direction : directions) {
    // Draw the start and end of each stall independently, so that links recover in a different order than they stalled.
    const Instant begin = scheduler_.now() + random.between(Duration(0), spread);
    const Instant end = scheduler_.now() + spread + hold + random.between(Duration(0), spread);
    scheduler_.schedule(begin, [this, direction, end] {
      if (!decisions_.is_stopped()) clog(direction.first, direction.second, end);
    });
  }
}

void SimNetwork::heal(const std::vector<bool>& among) {
  for (size_t from = 0; from < size(); ++from) {
    for (size_t to = 0; to < size(); ++to) {
      if (from == to || !among[from] || !among[to]) continue;
      Link& on = link(from, to);
      ++on.flap_epoch;
      on.half_open = false;
      unclog(from, to);
      const bool was_open = on.cut_layer_bits == 0;
      on.cut_layer_bits = 0;
      if (!was_open) update_connection(from, to);
    }
  }
}

}  // namespace conclave::sim
