// PeerLinks implements env::Network with TCP links between the servers of a cluster. Each server dials every peer and
// sends on that connection; it only reads from the connections it accepts. A link starts with a hello that both sides
// check, followed by frames with a length and a CRC32C (docs/internals/formats/peer.md). A broken link is reported
// immediately.
//
// With TLS, each side presents a certificate from the peer CA that names its member (TlsSession::identifies_member());
// the dialled address is not checked. Each peer has a queue of 64 MiB for kBulk and 64 MiB for the other lanes. Frames
// beyond that are dropped and counted. The class runs on the loop's thread, and sends each turn's frames at the end of
// that turn.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/error.h"
#include "base/types.h"
#include "env/network.h"
#include "net/loop/loop.h"
#include "net/peer/peer_frame.h"
#include "net/port_counts.h"
#include "net/tcp/address.h"
#include "net/tcp/tcp.h"
#include "net/tls/tls.h"

namespace conclave::net {

struct PeerAddress {
  NodeId id;
  std::string host;
  uint16_t port = 0;
  std::string name;  // the name that the peer's certificate must have; used only with TLS
  // A second possible address. Connection attempts alternate between the two until the peer responds.
  std::optional<Address> alternate_address;
};

struct PeerLinksOptions {
  ClusterId cluster;
  NodeId self;
  BootNumber boot;
  FeatureRange features;
  std::string address = "127.0.0.1";      // the listen address
  uint16_t port = 0;                      // 0 selects a free port
  std::vector<PeerAddress> peers;         // without this server
  std::shared_ptr<const TlsContext> tls;  // must have TlsRole::kPeer; null for plaintext
  // Decides whether to accept a link from a server. If null, every server of the cluster is accepted. With TLS, it must
  // also be among the peers given to set_peers().
  std::function<bool(NodeId)> is_known;
  // These say more to a server that is not known, and may be null.
  std::function<bool(NodeId)> is_removed;
  std::function<uint64_t()> generation;
  // Called when an incoming link fails its TLS handshake, or only one side uses TLS. May be null.
  OnTlsRefused on_tls_refused;
  // Returns a frame to send right behind the hello, or an empty string. It reaches the peer even if that refuses the
  // link for its cluster or an id. A greeted peer is dialled again within a second. The five functions may be null.
  std::function<std::string(NodeId to)> greeting;
  std::function<void(const PeerHello&, ByteView greeting)> on_refused_greeting;
  // Returns what to tell a server whose link is refused for its cluster or an id.
  std::function<PeerStanding(NodeId refused)> standing_of;
  // Called when a peer refuses an outgoing link.
  std::function<void(const PeerHello& answer)> on_refusal;
  // Called before the first frame of an incoming link.
  std::function<void(const PeerHello&)> on_accepted;
};

// A removed peer keeps its link for this long, which allows a round trip or two for the last messages.
inline constexpr Duration kRemovedPeerGracePeriod = std::chrono::seconds(1);

struct PeerLinkState {
  NodeId id;
  bool connected = false;    // The outgoing link is established.
  uint64_t break_count = 0;  // how often an established link has closed
  uint64_t frames_sent = 0;
  uint64_t frames_dropped = 0;
  uint64_t bytes_sent = 0;
  uint64_t bytes_received = 0;
  // The number of refused connection attempts, and the reason for the last one. A successful attempt resets the reason.
  uint64_t refusals = 0;
  PeerVerdict refusal = PeerVerdict::kAccepted;
  std::string tls_error;  // details of kUntrusted, if this side detected the problem
  // Why the last attempt failed to connect. It is unset if a server responded or no attempt has finished.
  std::optional<CloseReason> connect_error;
  bool has_incoming_link = false;  // The incoming link from the peer is established.
  // The number of incoming links that were closed because a frame had a bad checksum, length or lane.
  uint64_t corrupt_link_count = 0;
  // The number of incoming links that claimed to be this peer but presented another member's certificate.
  uint64_t impostor_link_count = 0;
};

class PeerLinks : public env::Network {
 public:
  // `receiver` must outlive the result. It gets on_link_up() when an outgoing link completes its hello, and
  // on_link_broken() when either link to a peer breaks.
  [[nodiscard]] static Result<std::unique_ptr<PeerLinks>> listen(Loop& loop, env::NetworkReceiver& receiver,
                                                                 const PeerLinksOptions& options);
  [[nodiscard]] virtual uint16_t port() const = 0;
  // Replaces the set of peers. Links whose address is unchanged stay open. A removed peer still receives messages for
  // kRemovedPeerGracePeriod, so that it learns of its removal.
  virtual void set_peers(std::vector<PeerAddress> peers) = 0;
  // Closes all links without notifying the receiver, and opens them again under these ids.
  virtual void set_identity(ClusterId cluster, NodeId self, BootNumber boot) = 0;
  // Reconnects immediately to all peers that are in backoff.
  virtual void reconnect_now() = 0;
  // Replaces the TLS context for new links. The links must have been started with TLS.
  virtual void set_tls(std::shared_ptr<const TlsContext> tls) = 0;
  // Returns the number of incoming links that closed before their TLS handshake completed.
  [[nodiscard]] virtual uint64_t tls_failures() const = 0;
  // Returns the counts for incoming links. A link counts as silent until it has sent its hello.
  [[nodiscard]] virtual PortCounts port_counts() const = 0;
  // Sends the queued frames. The owner calls this at the end of each turn.
  virtual void flush() = 0;
  [[nodiscard]] virtual std::vector<PeerLinkState> states() const = 0;
};

}  // namespace conclave::net
