#include "net/peer/peer_sender.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/mark.h"
#include "net/tls/tls_socket.h"

namespace conclave::net {
namespace {

constexpr size_t kUrgentBytesMax = size_t{64} << 20;
constexpr size_t kBulkBytesMax = size_t{64} << 20;
// Limits both the write batch and the kernel's unsent bytes, since a heartbeat has to wait behind them.
constexpr size_t kBatchBytes = size_t{256} << 10;
constexpr size_t kPeerFlushBytesMax = size_t{4} << 20;
constexpr Duration kBackoffMin = std::chrono::milliseconds(10);
constexpr Duration kBackoffMax = std::chrono::seconds(1);
// The backoff after a permanent refusal, such as a wrong address or cluster.
constexpr Duration kRefusedBackoff = std::chrono::seconds(5);
// How often that backoff looks for a greeting, which ends it.
constexpr Duration kGreetingPollInterval = kBackoffMax / 2;
// The connect timeout is extended up to this many times during a DNS lookup, which a dead name server can slow down.
constexpr int kTimeoutExtensionsMax = 15;
// Drop a silent link early. After a partition heals, reconnecting is much faster than TCP's retransmission backoff.
constexpr Duration kSenderAckTimeout = std::chrono::seconds(3);

bool is_bulk(env::Lane lane) {
  return lane == env::Lane::kBulk;
}

}  // namespace

PeerSender::PeerSender(Loop& loop, env::NetworkReceiver& receiver, const LocalIdentity& self, PeerAddress address,
                       std::shared_ptr<const TlsContext> tls)
    : loop_(loop),
      receiver_(receiver),
      self_(self),
      address_(std::move(address)),
      tls_(std::move(tls)),
      random_(self.id.value() ^ (address_.id.value() << 20) ^ (self.boot.value() << 40)) {
  link_state_.id = address_.id;
}

PeerSender::~PeerSender() {
  stop();
}

void PeerSender::stop() {
  phase_ = Phase::kStopped;
  loop_.cancel(std::exchange(timer_, 0));
  if (socket_) socket_->close();
  drop_queued_frames();
}

PeerLinkState PeerSender::state() const {
  PeerLinkState state = link_state_;
  state.connected = phase_ == Phase::kEstablished;
  return state;
}

void PeerSender::set_timer(Duration in, void (PeerSender::*call)()) {
  loop_.cancel(timer_);
  timer_ = loop_.call_at(loop_.now() + in, [this, call] {
    timer_ = 0;
    (this->*call)();
  });
}

Duration PeerSender::next_backoff() {
  backoff_ = backoff_ == Duration::zero() ? kBackoffMin : std::min(2 * backoff_, kBackoffMax);
  return random_.between(backoff_ / 2, backoff_);
}

Address PeerSender::current_address() const {
  return uses_alternate_address_ ? *address_.alternate_address : Address{.host = address_.host, .port = address_.port};
}

bool PeerSender::has_target(const PeerAddress& address) const {
  const Address wanted{.host = address.host, .port = address.port};
  const bool is_there = wanted == Address{.host = address_.host, .port = address_.port} || wanted == current_address();
  return is_there && address.id == address_.id && address.name == address_.name;
}

void PeerSender::set_address(PeerAddress address) {
  const Address before = current_address();
  const bool is_news = address.alternate_address && address.alternate_address != address_.alternate_address;
  address_ = std::move(address);
  uses_alternate_address_ = address_.alternate_address == before;
  if (!is_news || phase_ == Phase::kEstablished) return;
  // The peer has just announced a new address, so try it immediately.
  if (phase_ != Phase::kBackoff) reconnect_after(Duration::zero());
  uses_alternate_address_ = true;
  reconnect_now();
}

void PeerSender::reconnect_now() {
  if (phase_ != Phase::kBackoff) return;
  backoff_ = Duration::zero();
  connect();
}

void PeerSender::connect() {
  phase_ = Phase::kConnecting;
  peer_hello_bytes_.clear();
  timeout_extensions_ = 0;
  const Address to = current_address();
  socket_ =
      tls_ ? connect_tls(loop_, *this, to.host, to.port, tls_, "") : TcpSocket::connect(loop_, *this, to.host, to.port);
  set_timer(connect_timeout_, &PeerSender::on_connect_timeout);
}

void PeerSender::on_connect_timeout() {
  const bool is_resolving = phase_ == Phase::kConnecting && socket_->is_resolving();
  if (is_resolving && ++timeout_extensions_ < kTimeoutExtensionsMax)
    return set_timer(kPeerConnectTimeout, &PeerSender::on_connect_timeout);
  // Attempts across a partition stay short, so that its end is noticed soon.
  const bool is_connected = !socket_->remote().empty();
  connect_timeout_ = is_connected ? std::min(2 * connect_timeout_, kPeerHandshakeTimeoutMax) : kPeerConnectTimeout;
  link_state_.connect_error = is_resolving ? CloseReason::kNameNotFound : CloseReason::kUnreachable;
  // While packets are dropped, the kernel asks again after a second. A pause on top of that would be longer than an
  // empty server listens before it founds a cluster.
  reconnect_after(is_connected || is_resolving ? next_backoff() : Duration::zero());
}

void PeerSender::on_connected() {
  if (socket_->tls() != nullptr && !socket_->tls()->identifies_member(address_.name)) {
    link_state_.tls_error = fmt::format("its certificate does not name the member '{}'", address_.name);
    return refuse(PeerVerdict::kUntrusted);
  }
  phase_ = Phase::kAwaitingHello;
  socket_->set_ack_timeout(kSenderAckTimeout);
  socket_->set_unsent_max(kBatchBytes);
  std::string hello = encode(PeerHello{.cluster = self_.cluster,
                                       .member = self_.id,
                                       .boot = self_.boot,
                                       .receiver = address_.id,
                                       .features = self_.features});
  const std::string greeting = self_.greeting ? self_.greeting(address_.id) : std::string();
  if (!greeting.empty()) {
    const auto head = encode_peer_frame_head(env::Lane::kConsensus, greeting);
    hello.append(head.data(), head.size()).append(greeting);
  }
  const ByteView piece = hello;
  if (socket_->write({&piece, 1}) != hello.size()) return reconnect_after(next_backoff());
  socket_->read_next();
}

void PeerSender::on_bytes(ByteView bytes) {
  // A peer sends nothing on this link except its hello.
  if (phase_ != Phase::kAwaitingHello || peer_hello_bytes_.size() + bytes.size() > kPeerHelloBytes) {
    const bool was_established = phase_ == Phase::kEstablished;
    reconnect_after(next_backoff());
    if (was_established) receiver_.on_link_broken(address_.id);
    return;
  }
  peer_hello_bytes_.append(bytes);
  if (peer_hello_bytes_.size() < kPeerHelloBytes) return socket_->read_next();
  const Result<PeerHello> hello = decode_peer_hello(peer_hello_bytes_);
  if (hello && hello->is_answer) return on_peer_hello(*hello);
  refuse(!hello && hello.error().code == ErrorCode::kVersion ? PeerVerdict::kVersion : PeerVerdict::kWrongReceiver);
}

void PeerSender::on_peer_hello(const PeerHello& hello) {
  if (hello.verdict != PeerVerdict::kAccepted) {
    link_state_.tls_error.clear();
    if (self_.on_refusal) self_.on_refusal(hello);
    return refuse(hello.verdict);
  }
  if (hello.cluster != self_.cluster) return refuse(PeerVerdict::kWrongCluster);
  if (hello.member != address_.id || hello.receiver != self_.id) return refuse(PeerVerdict::kWrongReceiver);
  if (!hello.features.overlaps(self_.features)) return refuse(PeerVerdict::kFeatures);
  loop_.cancel(std::exchange(timer_, 0));
  finish_check(hello.boot == peer_boot_);
  phase_ = Phase::kEstablished;
  peer_boot_ = hello.boot;
  connect_timeout_ = kPeerConnectTimeout;
  backoff_ = Duration::zero();
  link_just_broke_ = false;
  writable_ = true;
  link_state_.connect_error = std::nullopt;
  link_state_.refusal = PeerVerdict::kAccepted;
  socket_->read_next();  // Keep reading, to detect when the link closes.
  receiver_.on_link_up(address_.id);
}

void PeerSender::refuse(PeerVerdict verdict) {
  REACHED(net_peer_refused);
  ++link_state_.refusals;
  link_state_.refusal = verdict;
  link_state_.connect_error = std::nullopt;
  // The three verdicts below are temporary, so retry soon. For example, a lagging peer learns of a new member late.
  const bool for_long = verdict != PeerVerdict::kTooManyLinks && verdict != PeerVerdict::kStaleBoot &&
                        verdict != PeerVerdict::kUnknownMember;
  if (!for_long || address_.alternate_address || has_greeting()) return reconnect_after(next_backoff());
  refused_until_ = loop_.now() + kRefusedBackoff;
  reconnect_after(kGreetingPollInterval, &PeerSender::connect_if_due);
}

bool PeerSender::has_greeting() const {
  return self_.greeting && !self_.greeting(address_.id).empty();
}

// An empty or restored server at the peer's address listens only briefly before it begins a cluster of its own.
void PeerSender::connect_if_due() {
  if (has_greeting() || loop_.now() >= refused_until_) return connect();
  set_timer(kGreetingPollInterval, &PeerSender::connect_if_due);
}

void PeerSender::on_closed(CloseReason end) {
  const bool was_established = phase_ == Phase::kEstablished;
  if (end == CloseReason::kTls && !was_established) {
    link_state_.tls_error = socket_->tls()->failure();
    return refuse(PeerVerdict::kUntrusted);
  }
  if (!was_established) link_state_.connect_error = end;
  // A refused reconnect right after a break proves that the peer's process has exited.
  const bool gone = link_just_broke_ && end == CloseReason::kRefused;
  reconnect_after(next_backoff());
  link_just_broke_ = was_established;
  if (was_established || gone) receiver_.on_link_broken(address_.id);
}

void PeerSender::reconnect_after(Duration wait, void (PeerSender::*attempt)()) {
  if (phase_ == Phase::kEstablished) {
    ++link_state_.break_count;
  } else if (address_.alternate_address) {
    uses_alternate_address_ = !uses_alternate_address_;
  }
  phase_ = Phase::kBackoff;
  link_just_broke_ = false;
  socket_->close();
  drop_queued_frames();
  set_timer(wait, attempt);
  finish_check(false);
}

bool PeerSender::contests(BootNumber boot) {
  if (phase_ != Phase::kEstablished || peer_boot_ >= boot) return is_checking_ && boot == contested_boot_;
  if (boot != contested_boot_) {
    // Either the peer has restarted and this link leads to a dead process, or there are two. A new link tells which.
    REACHED(net_peer_heard_in_new_boot);
    contested_boot_ = boot;
    reconnect_after(Duration::zero());
    is_checking_ = true;
    reconnect_now();
  }
  return true;
}

void PeerSender::finish_check(bool is_same_process) {
  if (std::exchange(is_checking_, false) && !is_same_process) receiver_.on_link_broken(address_.id);
}

void PeerSender::send(env::Lane lane, std::string frame) {
  size_t& queued = is_bulk(lane) ? bulk_bytes_ : urgent_bytes_;
  const size_t queued_max = is_bulk(lane) ? kBulkBytesMax : kUrgentBytesMax;
  // Frames are queued during a connection attempt, so that the first messages of a starting cluster are not lost.
  if (phase_ == Phase::kBackoff || phase_ == Phase::kStopped || frame.size() > kPeerFrameBytesMax ||
      queued + frame.size() > queued_max) {
    ++link_state_.frames_dropped;
    return;
  }
  queued += frame.size();
  lane_queues_[static_cast<size_t>(lane)].push_back(std::move(frame));
}

void PeerSender::drop_queued_frames() {
  for (auto& lane : lane_queues_) {
    link_state_.frames_dropped += lane.size();
    lane.clear();
  }
  link_state_.frames_dropped += batch_.size();
  batch_.clear();
  urgent_bytes_ = bulk_bytes_ = batch_bytes_ = first_frame_written_bytes_ = 0;
}

// Fills the next write batch in lane order. The previous batch must be fully written. The forward lane has a share of
// every batch, because a steady flow of appends would otherwise hold back the replies to keep-alives for good.
void PeerSender::fill_batch() {
  for (size_t i = 0; i < kLaneCount; ++i) {
    Ring<std::string>& lane = lane_queues_[i];
    const auto which = static_cast<env::Lane>(i);
    const size_t bytes_max = kBatchBytes + (which == env::Lane::kForward ? batch_bytes_ : 0);
    while (!lane.empty() && batch_bytes_ < bytes_max) {
      std::string payload = std::move(lane.front());
      lane.pop_front();
      (is_bulk(which) ? bulk_bytes_ : urgent_bytes_) -= payload.size();
      batch_bytes_ += kPeerFrameHeadBytes + payload.size();
      const auto head = encode_peer_frame_head(which, payload);
      batch_.push_back({.head = head, .payload = std::move(payload)});
    }
  }
}

// Returns false if the socket is full.
bool PeerSender::write_batch() {
  while (!batch_.empty()) {
    std::array<ByteView, 64> pieces;
    size_t count = 0;
    size_t wanted = 0;
    size_t skip = first_frame_written_bytes_;
    for (size_t i = 0; i < batch_.size() && count + 2 <= pieces.size(); ++i) {
      for (ByteView piece : {ByteView(batch_[i].head.data(), kPeerFrameHeadBytes), ByteView(batch_[i].payload)}) {
        const size_t skipped = std::min(skip, piece.size());
        skip -= skipped;
        piece.remove_prefix(skipped);
        if (!piece.empty()) pieces[count++] = piece;
        wanted += piece.size();
      }
    }
    const size_t taken = socket_->write({pieces.data(), count});
    link_state_.bytes_sent += taken;
    first_frame_written_bytes_ += taken;
    while (!batch_.empty() && first_frame_written_bytes_ >= kPeerFrameHeadBytes + batch_.front().payload.size()) {
      const size_t size = kPeerFrameHeadBytes + batch_.front().payload.size();
      first_frame_written_bytes_ -= size;
      batch_bytes_ -= size;
      batch_.pop_front();
      ++link_state_.frames_sent;
    }
    if (taken < wanted) return false;
  }
  return true;
}

bool PeerSender::flush() {
  if (phase_ != Phase::kEstablished || !writable_) return false;
  const uint64_t before = link_state_.bytes_sent;
  for (;;) {
    if (batch_.empty()) fill_batch();
    if (batch_.empty()) return false;
    if (!write_batch()) {
      writable_ = false;
      return false;
    }
    if (link_state_.bytes_sent - before > kPeerFlushBytesMax) return true;
  }
}

}  // namespace conclave::net
