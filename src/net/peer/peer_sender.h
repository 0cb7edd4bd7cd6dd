// PeerSender is the outgoing link to one peer. It connects, exchanges hellos, queues frames by lane and reconnects with
// backoff. It is used on the loop's thread.
#pragma once

#include <array>
#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "base/random.h"
#include "base/ring.h"
#include "net/peer/peer_links.h"
#include "net/tcp/tcp.h"

namespace conclave::net {

// A connection attempt gets the first time. That doubles while attempts connect but do not finish their handshake.
inline constexpr Duration kPeerConnectTimeout = std::chrono::seconds(2);
inline constexpr Duration kPeerHandshakeTimeoutMax = std::chrono::seconds(8);

class PeerSender final : public TcpEvents {
 public:
  // This server's identity, as sent in the hello.
  struct LocalIdentity {
    ClusterId cluster;
    NodeId id;
    BootNumber boot;
    FeatureRange features;
    std::function<std::string(NodeId to)> greeting;  // see PeerLinksOptions
    std::function<void(const PeerHello&)> on_refusal;
  };

  PeerSender(Loop& loop, env::NetworkReceiver& receiver, const LocalIdentity& self, PeerAddress address,
             std::shared_ptr<const TlsContext> tls);
  PeerSender(const PeerSender&) = delete;
  PeerSender& operator=(const PeerSender&) = delete;
  ~PeerSender() override;

  void start() { connect(); }
  // Closes the link permanently, without notifying the receiver.
  void stop();
  // Skips the current backoff, if there is one.
  void reconnect_now();
  // Returns whether this sender already targets that member and address, so set_address() suffices.
  [[nodiscard]] bool has_target(const PeerAddress& address) const;
  void set_address(PeerAddress address);
  // Takes effect at the next connection attempt.
  void set_tls(std::shared_ptr<const TlsContext> tls) { tls_ = std::move(tls); }
  void send(env::Lane lane, std::string frame);
  // Returns true if frames remain after this turn's byte limit.
  bool flush();
  // A process with this boot number has connected under the peer's id. Returns true if it must be refused, because an
  // older process still answers at the peer's address or may do so. The newcomer then runs on a copy of the directory.
  [[nodiscard]] bool contests(BootNumber boot);
  [[nodiscard]] bool is_linked_to(BootNumber boot) const { return phase_ == Phase::kEstablished && peer_boot_ == boot; }

  [[nodiscard]] const PeerAddress& address() const { return address_; }
  [[nodiscard]] PeerLinkState state() const;

  void on_connected() override;
  void on_bytes(ByteView bytes) override;
  void on_writable() override { writable_ = true; }
  void on_closed(CloseReason end) override;

 private:
  enum class Phase : uint8_t { kBackoff, kConnecting, kAwaitingHello, kEstablished, kStopped };
  struct OutgoingFrame {
    std::array<char, kPeerFrameHeadBytes> head{};
    std::string payload;
  };

  void connect();
  void connect_if_due();
  [[nodiscard]] bool has_greeting() const;
  void on_peer_hello(const PeerHello& hello);
  void refuse(PeerVerdict verdict);
  void finish_check(bool is_same_process);
  // Closes the socket and reconnects after `wait`.
  void reconnect_after(Duration wait, void (PeerSender::*attempt)() = &PeerSender::connect);
  void drop_queued_frames();
  void fill_batch();
  [[nodiscard]] bool write_batch();
  void set_timer(Duration in, void (PeerSender::*call)());
  void on_connect_timeout();
  // Returns the address of the current attempt or link.
  [[nodiscard]] Address current_address() const;
  [[nodiscard]] Duration next_backoff();

  Loop& loop_;
  env::NetworkReceiver& receiver_;
  const LocalIdentity self_;
  PeerAddress address_;
  bool uses_alternate_address_ = false;    // The current attempt or link uses the alternate address.
  std::shared_ptr<const TlsContext> tls_;  // null for plaintext
  Random random_;                          // for backoff jitter

  Phase phase_ = Phase::kBackoff;
  std::unique_ptr<TcpSocket> socket_;
  std::string peer_hello_bytes_;  // the part of the peer's hello received so far
  BootNumber peer_boot_;          // valid while the link is established
  TimerId timer_ = 0;             // either the backoff or the connect timeout
  int timeout_extensions_ = 0;    // how often the connect timeout was extended for a slow DNS lookup
  Duration connect_timeout_ = kPeerConnectTimeout;
  Duration backoff_{};
  Instant refused_until_{};
  BootNumber contested_boot_;     // the last newer boot for which the peer's address was dialled again
  bool is_checking_ = false;      // That attempt has not finished.
  bool link_just_broke_ = false;  // An established link broke, and no attempt has finished since.

  static constexpr size_t kLaneCount = 3;
  std::array<Ring<std::string>, kLaneCount> lane_queues_;
  size_t urgent_bytes_ = 0;  // the bytes queued in the first two lanes
  size_t bulk_bytes_ = 0;
  Ring<OutgoingFrame>
      batch_;  // the frames being written; `first_frame_written_bytes_` bytes of the first are already sent
  size_t batch_bytes_ = 0;
  size_t first_frame_written_bytes_ = 0;
  bool writable_ = false;
  PeerLinkState link_state_;
};

}  // namespace conclave::net
