#pragma once

#include <chrono>
#include <cstdint>
#include <string>

#include "base/bytes.h"
#include "base/types.h"

namespace conclave::env {

// The priority of a frame, from highest to lowest. A frame never queues behind frames of a lower priority.
enum class Lane : uint8_t {
  kConsensus,  // votes, heartbeats, appends
  kForward,    // forwarded proposals and keep-alives, and their replies
  kBulk,       // snapshots and repair
};

inline constexpr std::chrono::milliseconds kFrameArrivingInterval{100};

// Receives events from the links to peers. The callbacks run on the replica's thread.
class NetworkReceiver {
 public:
  virtual ~NetworkReceiver() = default;
  // Delivers a complete frame. The sender is authenticated, but the content is not trusted.
  virtual void on_frame(NodeId from, ByteView frame) = 0;
  // Called at most once per kFrameArrivingInterval, while bytes keep arriving but complete no frame.
  virtual void on_frame_arriving(NodeId /*from*/) {}
  // Called when a link to the peer is established or reestablished.
  virtual void on_link_up(NodeId peer) = 0;
  // Called when the link to the peer breaks. The peer may still be running.
  virtual void on_link_broken(NodeId peer) = 0;
};

// Sends frames to peers without blocking. Frames in one lane to one peer stay in order while the link is up. Any frame
// may be lost, and frames that do not fit into the bounded queue are dropped and counted.
class Network {
 public:
  virtual ~Network() = default;
  virtual void send(NodeId to, Lane lane, std::string frame) = 0;
};

}  // namespace conclave::env
