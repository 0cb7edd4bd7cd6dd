// The wire format of peer links: the hello and the frames (docs/internals/formats/peer.md). All input is validated, and
// buffers grow only as bytes arrive.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"
#include "env/network.h"

namespace conclave::net {

// The result in the response to a hello. The values are part of the wire format.
enum class PeerVerdict : uint8_t {
  kAccepted = 0,
  kWrongCluster = 1,
  kWrongReceiver = 2,  // the hello was meant for another server: an address is wrong
  kStaleBoot = 3,      // another process of the sender is connected, or is being looked for
  kTooManyLinks = 4,   // too many links
  kVersion = 5,        // not a version the receiver speaks
  kUntrusted = 6,      // with TLS: no certificate of the peers' CA, or one that does not name the member
  kUnknownMember = 7,  // not a member that the receiver knows
  kFeatures = 8,       // the two builds know no feature level in common
  kRemoved = 9,        // the receiver has a record of the sender's removal
};
// A build that supports this feature level knows kRemoved, and tells its generation with that and kUnknownMember.
inline constexpr uint16_t kPeerLevelOfRemovals = 13;
[[nodiscard]] std::string_view to_string(PeerVerdict verdict);

// The range of cluster feature levels (node/common/features.h) that a build supports.
struct FeatureRange {
  uint16_t lowest = 1;
  uint16_t highest = 1;
  [[nodiscard]] bool overlaps(const FeatureRange& other) const {
    return lowest <= other.highest && other.lowest <= highest;
  }
  friend bool operator==(const FeatureRange&, const FeatureRange&) = default;
};

// What a refused server is to the cluster that refuses it. The values are part of the wire format.
enum class PeerStanding : uint8_t {
  kUnknown = 0,   // That cluster has no leader, or the refusing server does not say.
  kStranger = 1,  // It has a leader, and no member with the refused server's id or name.
  kMember = 2,    // It has a leader, and such a member.
};

struct PeerHello {
  bool is_answer = false;
  PeerVerdict verdict = PeerVerdict::kAccepted;  // used only in a response
  ClusterId cluster;
  NodeId member;  // the sender
  BootNumber boot;
  NodeId receiver;  // the intended recipient
  FeatureRange features;
  PeerStanding standing = PeerStanding::kUnknown;  // used only in a refusal
  uint64_t generation = 0;                         // takes the place of `boot` if has_generation()

  [[nodiscard]] bool has_generation() const {
    return (verdict == PeerVerdict::kUnknownMember || verdict == PeerVerdict::kRemoved) &&
           features.highest >= kPeerLevelOfRemovals;
  }
};

inline constexpr uint8_t kPeerVersion = 1;
inline constexpr size_t kPeerHelloBytes = 48;
[[nodiscard]] std::string encode(const PeerHello& hello);
// `bytes` must be kPeerHelloBytes long. Fails with kMalformed, or with kVersion for an unknown version.
[[nodiscard]] Result<PeerHello> decode_peer_hello(ByteView bytes);

inline constexpr size_t kPeerFrameHeadBytes = 9;
// No sender produces a larger frame, so a greater length indicates corruption.
inline constexpr size_t kPeerFrameBytesMax = size_t{64} << 20;
[[nodiscard]] std::array<char, kPeerFrameHeadBytes> encode_peer_frame_head(env::Lane lane, ByteView payload);

struct PeerFrame {
  env::Lane lane = env::Lane::kConsensus;
  ByteView payload;
};

// Splits the bytes of a link into frames. It is used like MessageReader.
class PeerFrameReader {
 public:
  enum class Next : uint8_t { kFrame, kNeedMoreInput, kBad };  // After kBad the link must be closed.

  void feed(ByteView piece) { unread_input_ = piece; }
  // The payload is valid until the next call.
  [[nodiscard]] Next next(PeerFrame& frame);

 private:
  [[nodiscard]] static Next decode_frame(ByteView bytes, PeerFrame& frame);
  void take(size_t bytes_wanted);

  ByteView unread_input_;
  std::string partial_frame_;
  bool is_partial_delivered_ = false;  // next() has returned the contents of partial_frame_.
};

}  // namespace conclave::net
