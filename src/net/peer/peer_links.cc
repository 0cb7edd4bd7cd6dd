// Implements the incoming peer links, and manages the outgoing ones (peer_sender.cc).
#include "net/peer/peer_links.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/assert.h"
#include "base/mark.h"
#include "net/peer/peer_sender.h"
#include "net/tcp/tcp.h"
#include "net/tls/tls_socket.h"

namespace conclave::net {
namespace {

// A cluster has at most 16 members; the rest is room for dead connections and unknown clients. At the limit, the oldest
// link without a hello is evicted, so silent connections cannot lock members out.
constexpr size_t kIncomingLinksMax = 64;
constexpr Duration kAckTimeout = std::chrono::seconds(3);
// A refused link is read only this far for its greeting.
constexpr size_t kGreetingBytesMax = 1024;

class TcpPeerLinks;

// An incoming link. It reads the peer's hello and then its frames.
class PeerReader final : public TcpEvents {
 public:
  PeerReader(TcpPeerLinks& links, std::unique_ptr<TcpSocket> socket);
  PeerReader(const PeerReader&) = delete;
  PeerReader& operator=(const PeerReader&) = delete;
  ~PeerReader() override;

  void on_connected() override { handshake_done_ = true; }
  void on_bytes(ByteView bytes) override;
  void on_writable() override {}
  void on_closed(CloseReason end) override;

  void read_next() { socket_->read_next(); }
  // Closes the link without notifying the receiver.
  void close();
  [[nodiscard]] NodeId from() const { return from_; }  // unset until the hello has arrived
  [[nodiscard]] BootNumber boot() const { return boot_; }
  [[nodiscard]] bool is_closed() const { return closed_; }
  // Returns null for a plaintext link.
  [[nodiscard]] const TlsSession* tls() const { return socket_->tls(); }
  [[nodiscard]] std::string remote() const { return socket_->remote(); }

 private:
  // Returns how many of the bytes belonged to the hello.
  [[nodiscard]] size_t consume_hello_bytes(ByteView bytes);
  void handle_hello(const PeerHello& hello);
  void read_greeting(ByteView bytes);
  [[nodiscard]] bool answer(PeerVerdict verdict, NodeId to, PeerStanding standing = PeerStanding::kUnknown);
  void break_link();

  TcpPeerLinks& links_;
  std::unique_ptr<TcpSocket> socket_;
  std::string hello_bytes_;
  PeerFrameReader frame_reader_;
  std::optional<PeerHello> refused_hello_;  // set while a refused link is read for its greeting
  size_t greeting_bytes_ = 0;
  NodeId from_;
  BootNumber boot_;
  Instant last_reported_at_;  // when the receiver last learned of a frame, or of part of one
  TimerId timer_ = 0;
  bool handshake_done_ = false;  // the handshake is done
  bool closed_ = false;
};

class TcpPeerLinks final : public PeerLinks {
 public:
  TcpPeerLinks(Loop& loop, env::NetworkReceiver& receiver, PeerLinksOptions options)
      : loop_(loop), receiver_(receiver), options_(std::move(options)) {}
  TcpPeerLinks(const TcpPeerLinks&) = delete;
  TcpPeerLinks& operator=(const TcpPeerLinks&) = delete;
  ~TcpPeerLinks() override { loop_.cancel(removal_timer_); }

  Status open() {
    ASSIGN_OR_RETURN(listener_,
                     TcpListener::listen(loop_, options_.address, options_.port,
                                         [this](std::unique_ptr<TcpSocket> socket) { accept(std::move(socket)); }));
    port_ = listener_->port();
    set_peers(std::exchange(options_.peers, {}));
    return {};
  }

  void send(NodeId to, env::Lane lane, std::string frame) override {
    PeerSender* sender = find(to);
    if (sender == nullptr) sender = find_removed_peer(to);
    if (sender != nullptr) sender->send(lane, std::move(frame));
  }
  [[nodiscard]] uint16_t port() const override { return port_; }
  void set_peers(std::vector<PeerAddress> peers) override;
  void set_identity(ClusterId cluster, NodeId self, BootNumber boot) override;
  void reconnect_now() override {
    for (const auto& sender : senders_) sender->reconnect_now();
  }
  void flush() override;
  [[nodiscard]] std::vector<PeerLinkState> states() const override;
  void set_tls(std::shared_ptr<const TlsContext> tls) override;
  [[nodiscard]] uint64_t tls_failures() const override { return tls_failures_; }
  void count_tls_failure() { ++tls_failures_; }
  void report_tls_refusal(std::string_view why, const std::string& from) {
    if (!why.empty() && options_.on_tls_refused) options_.on_tls_refused(why, from);
  }
  [[nodiscard]] PortCounts port_counts() const override {
    PortCounts counts = port_counts_;
    counts.failures = listener_->failures();
    return counts;
  }
  void count_timeout() { ++port_counts_.timeouts; }

  Loop& loop() { return loop_; }
  env::NetworkReceiver& receiver() { return receiver_; }
  const PeerLinksOptions& options() { return options_; }
  // Decides whether to accept the hello. An accepted link replaces an earlier link from the same peer.
  [[nodiscard]] PeerVerdict check_hello(const PeerHello& hello, PeerReader& reader);
  void on_incoming_link(NodeId from) {
    if (PeerSender* sender = find(from)) sender->reconnect_now();
  }
  void count_corruption(NodeId from) { count(corrupt_link_counts_, from); }
  void count_received(NodeId from, size_t bytes) {
    port_counts_.bytes_received += bytes;
    count(received_bytes_, from, bytes);
  }

 private:
  using CountsByPeer = std::vector<std::pair<NodeId, uint64_t>>;
  static void count(CountsByPeer& counts, NodeId of, uint64_t by = 1);
  [[nodiscard]] static uint64_t count_of(const CountsByPeer& counts, NodeId of);
  PeerSender* find(NodeId id) {
    for (const auto& sender : senders_) {
      if (sender->address().id == id) return sender.get();
    }
    return nullptr;
  }
  PeerSender* find_removed_peer(NodeId id) {
    for (const RemovedPeer& leaving : removed_peers_) {
      if (leaving.sender->address().id == id) return leaving.sender.get();
    }
    return nullptr;
  }
  void accept(std::unique_ptr<TcpSocket> socket);
  [[nodiscard]] bool make_room();
  void retire(std::unique_ptr<PeerSender> sender);
  void expire_removed_peers();

  struct RemovedPeer {
    std::unique_ptr<PeerSender> sender;
    Instant until;
  };

  Loop& loop_;
  env::NetworkReceiver& receiver_;
  PeerLinksOptions options_;
  std::unique_ptr<TcpListener> listener_;
  uint16_t port_ = 0;
  std::vector<std::unique_ptr<PeerSender>> senders_;  // small enough for a linear search
  std::vector<RemovedPeer> removed_peers_;            // removed peers whose grace period is still running
  TimerId removal_timer_ = 0;
  std::vector<std::unique_ptr<PeerSender>>
      stopped_senders_;  // destroyed in the next flush(), because they may be on the stack
  std::vector<std::unique_ptr<PeerReader>> readers_;
  CountsByPeer corrupt_link_counts_;
  CountsByPeer impostor_link_counts_;
  CountsByPeer received_bytes_;  // bytes received from each peer
  uint64_t tls_failures_ = 0;
  PortCounts port_counts_;
};

PeerReader::PeerReader(TcpPeerLinks& links, std::unique_ptr<TcpSocket> socket)
    : links_(links), socket_(std::move(socket)) {
  socket_->set_events(*this);
  socket_->set_ack_timeout(kAckTimeout);
  timer_ = links_.loop().call_at(links_.loop().now() + kPeerHandshakeTimeoutMax, [this] {
    timer_ = 0;
    if (!closed_) links_.count_timeout();
    close();
  });
}

PeerReader::~PeerReader() {
  links_.loop().cancel(timer_);
}

void PeerReader::close() {
  if (std::exchange(closed_, true)) return;
  if (socket_->tls() != nullptr && !handshake_done_) {
    links_.count_tls_failure();
    links_.report_tls_refusal(socket_->tls()->failure(), socket_->remote());
  }
  socket_->close();
}

void PeerReader::break_link() {
  if (closed_) return;
  close();
  if (from_.is_set()) links_.receiver().on_link_broken(from_);
}

void PeerReader::on_closed(CloseReason) {
  break_link();
}

void PeerReader::on_bytes(ByteView bytes) {
  if (!from_.is_set() && !refused_hello_) bytes.remove_prefix(consume_hello_bytes(bytes));
  if (refused_hello_) return read_greeting(bytes);
  if (!from_.is_set()) return;
  links_.count_received(from_, bytes.size());
  frame_reader_.feed(bytes);
  const Instant now = links_.loop().now();
  while (!closed_) {
    PeerFrame frame;
    switch (frame_reader_.next(frame)) {
      case PeerFrameReader::Next::kFrame:
        last_reported_at_ = now;
        links_.receiver().on_frame(from_, frame.payload);
        break;
      case PeerFrameReader::Next::kNeedMoreInput:
        if (bytes.empty() || now < last_reported_at_ + env::kFrameArrivingInterval) return;
        last_reported_at_ = now;
        return links_.receiver().on_frame_arriving(from_);
      case PeerFrameReader::Next::kBad:
        REACHED(net_peer_frame_corrupt);
        links_.count_corruption(from_);
        return break_link();
    }
  }
}

void PeerReader::read_greeting(ByteView bytes) {
  if (closed_) return;
  greeting_bytes_ += bytes.size();
  if (greeting_bytes_ > kGreetingBytesMax) return close();
  frame_reader_.feed(bytes);
  PeerFrame frame;
  const PeerFrameReader::Next next = frame_reader_.next(frame);
  if (next == PeerFrameReader::Next::kNeedMoreInput) return;
  closed_ = true;
  if (next == PeerFrameReader::Next::kFrame) links_.options().on_refused_greeting(*refused_hello_, frame.payload);
}

size_t PeerReader::consume_hello_bytes(ByteView bytes) {
  const size_t count = std::min(kPeerHelloBytes - hello_bytes_.size(), bytes.size());
  hello_bytes_.append(bytes.substr(0, count));
  if (hello_bytes_.size() < kPeerHelloBytes) return count;
  const Result<PeerHello> hello = decode_peer_hello(hello_bytes_);
  if (hello && !hello->is_answer) {
    handle_hello(*hello);
  } else {
    if (!hello && hello.error().code == ErrorCode::kVersion) (void)answer(PeerVerdict::kVersion, NodeId());
    if (tls() == nullptr && hello_bytes_.front() == kTlsHandshakeRecord) {
      links_.report_tls_refusal("it speaks TLS, and this server has no --peer-cert", socket_->remote());
    }
    close();
  }
  return count;
}

void PeerReader::handle_hello(const PeerHello& hello) {
  const PeerVerdict verdict = links_.check_hello(hello, *this);
  const bool is_misaddressed = verdict == PeerVerdict::kWrongCluster || verdict == PeerVerdict::kWrongReceiver ||
                               verdict == PeerVerdict::kUnknownMember || verdict == PeerVerdict::kRemoved;
  const bool tells_standing = is_misaddressed && links_.options().standing_of;
  const PeerStanding standing = tells_standing ? links_.options().standing_of(hello.member) : PeerStanding::kUnknown;
  if (!answer(verdict, hello.member, standing) || verdict != PeerVerdict::kAccepted) {
    // Shut down cleanly, so that the peer receives the refusal.
    socket_->shutdown_write();
    if (is_misaddressed && links_.options().on_refused_greeting) {
      refused_hello_ = hello;
    } else {
      closed_ = true;
    }
    return;
  }
  links_.loop().cancel(std::exchange(timer_, 0));
  from_ = hello.member;
  boot_ = hello.boot;
  if (links_.options().on_accepted) links_.options().on_accepted(hello);
  links_.on_incoming_link(from_);
}

bool PeerReader::answer(PeerVerdict verdict, NodeId to, PeerStanding standing) {
  const PeerLinksOptions& self = links_.options();
  const std::string answer = encode(PeerHello{.is_answer = true,
                                              .verdict = verdict,
                                              .cluster = self.cluster,
                                              .member = self.self,
                                              .boot = self.boot,
                                              .receiver = to,
                                              .features = self.features,
                                              .standing = standing,
                                              .generation = self.generation ? self.generation() : 0});
  const ByteView piece = answer;
  return socket_->write({&piece, 1}) == answer.size();
}

PeerVerdict TcpPeerLinks::check_hello(const PeerHello& hello, PeerReader& reader) {
  if (hello.cluster != options_.cluster) return PeerVerdict::kWrongCluster;
  if (hello.receiver != options_.self || hello.member == options_.self || !hello.member.is_set()) {
    return PeerVerdict::kWrongReceiver;
  }
  if (!hello.features.overlaps(options_.features)) {
    REACHED(net_peer_features_apart);
    return PeerVerdict::kFeatures;
  }
  PeerSender* const known = find(hello.member);
  const TlsSession* const tls = reader.tls();
  if ((options_.is_known && !options_.is_known(hello.member)) || (tls != nullptr && known == nullptr)) {
    REACHED(net_peer_stranger);
    const bool is_removed = options_.is_removed && options_.is_removed(hello.member);
    return is_removed && hello.features.highest >= kPeerLevelOfRemovals ? PeerVerdict::kRemoved
                                                                        : PeerVerdict::kUnknownMember;
  }
  if (tls != nullptr) {
    if (!tls->identifies_member(known->address().name)) {
      REACHED(net_peer_impostor);
      count(impostor_link_counts_, hello.member);
      report_tls_refusal(fmt::format("its certificate does not name the member '{}'", known->address().name),
                         reader.remote());
      return PeerVerdict::kUntrusted;
    }
  }
  if (known != nullptr && known->contests(hello.boot)) return PeerVerdict::kStaleBoot;
  // A lost machine closes no link, and its replacement may have a lower number until it has learnt of the higher one.
  const bool answers_at_its_address = known != nullptr && known->is_linked_to(hello.boot);
  for (const auto& other : readers_) {
    if (other.get() == &reader || other->is_closed() || other->from() != hello.member) continue;
    if (other->boot() > hello.boot && !answers_at_its_address) return PeerVerdict::kStaleBoot;
    // If the same process has reconnected, there is nothing to report. Another boot number means that the old process
    // has died.
    const bool is_other_process = other->boot() != hello.boot;
    other->close();
    if (is_other_process) receiver_.on_link_broken(hello.member);
  }
  return PeerVerdict::kAccepted;
}

// Only open links are counted, because closed ones stay in the list until the next flush().
bool TcpPeerLinks::make_room() {
  const auto is_open = [](const auto& reader) { return !reader->is_closed(); };
  if (std::ranges::count_if(readers_, is_open) < static_cast<std::ptrdiff_t>(kIncomingLinksMax)) return true;
  const auto silent = std::ranges::find_if(
      readers_, [](const auto& reader) { return !reader->is_closed() && !reader->from().is_set(); });
  if (silent == readers_.end()) return false;
  REACHED(net_peer_link_evicted);
  ++port_counts_.evicted;
  (*silent)->close();
  return true;
}

void TcpPeerLinks::accept(std::unique_ptr<TcpSocket> socket) {
  if (!make_room()) {
    REACHED(net_peer_links_full);
    ++port_counts_.refused;
    return;  // Dropping the socket closes it.
  }
  ++port_counts_.accepted;
  if (options_.tls) socket = accept_tls(std::move(socket), options_.tls);
  readers_.push_back(std::make_unique<PeerReader>(*this, std::move(socket)));
}

void TcpPeerLinks::set_peers(std::vector<PeerAddress> peers) {
  std::vector<std::unique_ptr<PeerSender>> before = std::exchange(senders_, {});
  // A peer that is added back during its grace period keeps its link.
  for (RemovedPeer& leaving : removed_peers_) before.push_back(std::move(leaving.sender));
  removed_peers_.clear();
  for (PeerAddress& peer : peers) {
    if (peer.id == options_.self || !peer.id.is_set() || find(peer.id) != nullptr) continue;
    const auto same = std::find_if(before.begin(), before.end(),
                                   [&](const auto& sender) { return sender && sender->has_target(peer); });
    if (same != before.end()) {
      senders_.push_back(std::move(*same));
      senders_.back()->set_address(std::move(peer));
      continue;
    }
    senders_.push_back(std::make_unique<PeerSender>(loop_, receiver_,
                                                    PeerSender::LocalIdentity{.cluster = options_.cluster,
                                                                              .id = options_.self,
                                                                              .boot = options_.boot,
                                                                              .features = options_.features,
                                                                              .greeting = options_.greeting,
                                                                              .on_refusal = options_.on_refusal},
                                                    std::move(peer), options_.tls));
    senders_.back()->start();
  }
  for (auto& sender : before) {
    if (sender) retire(std::move(sender));
  }
  // A removed server that was let in while there was no leader learns of its removal only by being refused.
  for (const auto& reader : readers_) {
    const NodeId from = reader->from();
    if (!from.is_set() || find_removed_peer(from) != nullptr) continue;
    if (options_.is_known && !options_.is_known(from)) reader->close();
  }
}

void TcpPeerLinks::set_identity(ClusterId cluster, NodeId self, BootNumber boot) {
  options_.cluster = cluster;
  options_.self = self;
  options_.boot = boot;
  for (const auto& reader : readers_) reader->close();
  std::vector<PeerAddress> peers;
  for (const auto& sender : senders_) peers.push_back(sender->address());
  for (RemovedPeer& leaving : std::exchange(removed_peers_, {})) senders_.push_back(std::move(leaving.sender));
  for (auto& sender : std::exchange(senders_, {})) {
    sender->stop();
    stopped_senders_.push_back(std::move(sender));
  }
  set_peers(std::move(peers));
}

void TcpPeerLinks::retire(std::unique_ptr<PeerSender> sender) {
  if (find(sender->address().id) != nullptr) {
    // The peer only changed its address. Its queued frames can be dropped, because they are retransmitted.
    sender->stop();
    stopped_senders_.push_back(std::move(sender));
    return;
  }
  removed_peers_.push_back({.sender = std::move(sender), .until = loop_.now() + kRemovedPeerGracePeriod});
  if (removal_timer_ == 0)
    removal_timer_ = loop_.call_at(removed_peers_.back().until, [this] { expire_removed_peers(); });
}

void TcpPeerLinks::expire_removed_peers() {
  removal_timer_ = 0;
  for (RemovedPeer& leaving : removed_peers_) {
    if (leaving.until > loop_.now()) continue;
    for (const auto& reader : readers_) {
      if (reader->from() == leaving.sender->address().id) reader->close();
    }
    leaving.sender->stop();
    stopped_senders_.push_back(std::move(leaving.sender));
  }
  std::erase_if(removed_peers_, [](const RemovedPeer& leaving) { return leaving.sender == nullptr; });
  if (!removed_peers_.empty())
    removal_timer_ = loop_.call_at(removed_peers_.front().until, [this] { expire_removed_peers(); });
}

void TcpPeerLinks::flush() {
  stopped_senders_.clear();
  std::erase_if(readers_, [](const auto& reader) { return reader->is_closed(); });
  for (const auto& reader : readers_) reader->read_next();
  bool more = false;
  for (const auto& sender : senders_) more = sender->flush() || more;
  for (const RemovedPeer& leaving : removed_peers_) more = leaving.sender->flush() || more;
  if (more) loop_.post([] {});
}

void TcpPeerLinks::set_tls(std::shared_ptr<const TlsContext> tls) {
  ASSERT(options_.tls != nullptr && tls != nullptr);
  for (const auto& sender : senders_) sender->set_tls(tls);
  options_.tls = std::move(tls);
}

void TcpPeerLinks::count(CountsByPeer& counts, NodeId of, uint64_t by) {
  for (auto& [id, count] : counts) {
    if (id == of) {
      count += by;
      return;
    }
  }
  if (counts.size() < kIncomingLinksMax) counts.emplace_back(of, by);
}

uint64_t TcpPeerLinks::count_of(const CountsByPeer& counts, NodeId of) {
  for (const auto& [id, count] : counts) {
    if (id == of) return count;
  }
  return 0;
}

std::vector<PeerLinkState> TcpPeerLinks::states() const {
  std::vector<PeerLinkState> states;
  for (const auto& sender : senders_) {
    states.push_back(sender->state());
    states.back().bytes_received = count_of(received_bytes_, states.back().id);
    states.back().corrupt_link_count = count_of(corrupt_link_counts_, states.back().id);
    states.back().impostor_link_count = count_of(impostor_link_counts_, states.back().id);
    states.back().has_incoming_link = std::ranges::any_of(
        readers_, [&](const auto& reader) { return !reader->is_closed() && reader->from() == states.back().id; });
  }
  return states;
}

}  // namespace

Result<std::unique_ptr<PeerLinks>> PeerLinks::listen(Loop& loop, env::NetworkReceiver& receiver,
                                                     const PeerLinksOptions& options) {
  auto links = std::make_unique<TcpPeerLinks>(loop, receiver, options);
  RETURN_IF_ERROR(links->open());
  return links;
}

}  // namespace conclave::net
