#include "net/peer_sender.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/mark.h"
#include "net/tls_socket.h"

namespace conclave::net {
namespace {

constexpr size_t kUrgentBytesMax = size_t{64} << 20;
constexpr size_t kBulkBytesMax = size_t{64} << 20;
// Limits both the write batch and the kernel's unsent bytes, since a heartbeat has to wait behind them.
constexpr size_t kChosenBytes = size_t{256} << 10;
constexpr size_t kFlushBytesMax = size_t{4} << 20;
constexpr Duration kWaitMin = std::chrono::milliseconds(10);
constexpr Duration kWaitMax = std::chrono::seconds(1);
// The backoff after a permanent refusal, such as a wrong address or cluster.
constexpr Duration kRefusedWait = std::chrono::seconds(5);
constexpr Duration kConnectPatience = std::chrono::seconds(2);
// The connect timeout is extended this often during a DNS lookup, because a dead first name server delays every lookup.
constexpr int kLooksMax = 15;
// Drop a silent link early. After a partition heals, reconnecting is much faster than TCP's retransmission backoff.
constexpr Duration kSilencePatience = std::chrono::seconds(3);

bool is_bulk(env::Lane lane) {
  return lane == env::Lane::kBulk;
}

}  // namespace

PeerSender::PeerSender(Loop& loop, env::NetworkReceiver& receiver, const Self& self, PeerAddress address,
                       std::shared_ptr<const TlsContext> tls)
    : loop_(loop),
      receiver_(receiver),
      self_(self),
      address_(std::move(address)),
      tls_(std::move(tls)),
      random_(self.id.value() ^ (address_.id.value() << 20) ^ (self.boot.value() << 40)) {
  counts_.id = address_.id;
}

PeerSender::~PeerSender() {
  stop();
}

void PeerSender::stop() {
  phase_ = Phase::kStopped;
  loop_.cancel(std::exchange(timer_, 0));
  if (socket_) socket_->close();
  drop_queued();
}

PeerLinkState PeerSender::state() const {
  PeerLinkState state = counts_;
  state.connected = phase_ == Phase::kStanding;
  return state;
}

void PeerSender::set_timer(Duration in, void (PeerSender::*call)()) {
  loop_.cancel(timer_);
  timer_ = loop_.call_at(loop_.now() + in, [this, call] {
    timer_ = 0;
    (this->*call)();
  });
}

Duration PeerSender::next_wait() {
  wait_ = wait_ == Duration::zero() ? kWaitMin : std::min(2 * wait_, kWaitMax);
  return random_.between(wait_ / 2, wait_);
}

Address PeerSender::place() const {
  return is_elsewhere_ ? *address_.elsewhere : Address{.host = address_.host, .port = address_.port};
}

bool PeerSender::leads_to(const PeerAddress& address) const {
  const Address wanted{.host = address.host, .port = address.port};
  const bool is_there = wanted == Address{.host = address_.host, .port = address_.port} || wanted == place();
  return is_there && address.id == address_.id && address.name == address_.name;
}

void PeerSender::set_address(PeerAddress address) {
  const Address before = place();
  const bool is_news = address.elsewhere && address.elsewhere != address_.elsewhere;
  address_ = std::move(address);
  is_elsewhere_ = address_.elsewhere == before;
  if (!is_news || phase_ == Phase::kStanding) return;
  // The peer has just announced a new address, so try it immediately.
  if (phase_ != Phase::kWaiting) give_up(Duration::zero());
  is_elsewhere_ = true;
  try_now();
}

void PeerSender::try_now() {
  if (phase_ != Phase::kWaiting) return;
  wait_ = Duration::zero();
  connect();
}

void PeerSender::connect() {
  phase_ = Phase::kConnecting;
  answer_.clear();
  looks_ = 0;
  const Address to = place();
  socket_ =
      tls_ ? connect_tls(loop_, *this, to.host, to.port, tls_, "") : TcpSocket::connect(loop_, *this, to.host, to.port);
  set_timer(kConnectPatience, &PeerSender::on_patience_ended);
}

void PeerSender::on_patience_ended() {
  const bool is_looking_up = phase_ == Phase::kConnecting && socket_->is_looking_up();
  if (is_looking_up && ++looks_ < kLooksMax) return set_timer(kConnectPatience, &PeerSender::on_patience_ended);
  counts_.unmet = is_looking_up ? TcpEnd::kUnnamed : TcpEnd::kUnreached;
  give_up(next_wait());
}

void PeerSender::on_connected() {
  if (socket_->tls() != nullptr && !socket_->tls()->names_member(address_.name)) {
    counts_.untrusted_why = fmt::format("its certificate does not name the member '{}'", address_.name);
    return refuse(PeerVerdict::kUntrusted);
  }
  phase_ = Phase::kGreeting;
  socket_->set_patience(kSilencePatience);
  socket_->set_unsent_max(kChosenBytes);
  const std::string hello = encode(PeerHello{.cluster = self_.cluster,
                                             .member = self_.id,
                                             .boot = self_.boot,
                                             .receiver = address_.id,
                                             .features = self_.features});
  const ByteView piece = hello;
  if (socket_->write({&piece, 1}) != hello.size()) return give_up(next_wait());
  socket_->read_next();
}

void PeerSender::on_bytes(ByteView bytes) {
  // A peer sends nothing on this link except its hello.
  if (phase_ != Phase::kGreeting || answer_.size() + bytes.size() > kPeerHelloBytes) {
    const bool stood = phase_ == Phase::kStanding;
    give_up(next_wait());
    if (stood) receiver_.on_link_broken(address_.id);
    return;
  }
  answer_.append(bytes);
  if (answer_.size() < kPeerHelloBytes) return socket_->read_next();
  const Result<PeerHello> hello = decode_peer_hello(answer_);
  if (hello && hello->is_answer) return on_answer(*hello);
  refuse(!hello && hello.error().code == ErrorCode::kVersion ? PeerVerdict::kVersion : PeerVerdict::kWrongReceiver);
}

void PeerSender::on_answer(const PeerHello& hello) {
  if (hello.verdict != PeerVerdict::kWelcome) {
    counts_.untrusted_why.clear();
    return refuse(hello.verdict);
  }
  if (hello.cluster != self_.cluster) return refuse(PeerVerdict::kWrongCluster);
  if (hello.member != address_.id || hello.receiver != self_.id) return refuse(PeerVerdict::kWrongReceiver);
  if (!hello.features.meets(self_.features)) return refuse(PeerVerdict::kFeatures);
  loop_.cancel(std::exchange(timer_, 0));
  phase_ = Phase::kStanding;
  peer_boot_ = hello.boot;
  wait_ = Duration::zero();
  just_broke_ = false;
  writable_ = true;
  counts_.unmet = std::nullopt;
  counts_.refusal = PeerVerdict::kWelcome;
  socket_->read_next();  // Keep reading, to detect when the link closes.
  receiver_.on_link_up(address_.id);
}

void PeerSender::refuse(PeerVerdict verdict) {
  REACHED(net_peer_refused);
  ++counts_.refusals;
  counts_.refusal = verdict;
  counts_.unmet = std::nullopt;
  // These three refusals are temporary. For example, a lagging peer learns of a new member late.
  const bool for_long =
      verdict != PeerVerdict::kFull && verdict != PeerVerdict::kOldBoot && verdict != PeerVerdict::kStranger;
  give_up(for_long && !address_.elsewhere ? kRefusedWait : next_wait());
}

void PeerSender::on_closed(TcpEnd end) {
  const bool stood = phase_ == Phase::kStanding;
  if (end == TcpEnd::kTls && !stood) {
    counts_.untrusted_why = socket_->tls()->failure();
    return refuse(PeerVerdict::kUntrusted);
  }
  if (!stood) counts_.unmet = end;
  // A refused reconnect right after a break proves that the peer's process has exited.
  const bool gone = just_broke_ && end == TcpEnd::kRefused;
  give_up(next_wait());
  just_broke_ = stood;
  if (stood || gone) receiver_.on_link_broken(address_.id);
}

void PeerSender::give_up(Duration wait) {
  if (phase_ == Phase::kStanding) {
    ++counts_.breaks;
  } else if (address_.elsewhere) {
    is_elsewhere_ = !is_elsewhere_;
  }
  phase_ = Phase::kWaiting;
  just_broke_ = false;
  socket_->close();
  drop_queued();
  set_timer(wait, &PeerSender::connect);
}

void PeerSender::on_heard(Boot boot) {
  if (phase_ == Phase::kStanding && peer_boot_ < boot) {
    // The peer has restarted, so this link leads to a dead process.
    REACHED(net_peer_heard_in_new_boot);
    give_up(Duration::zero());
    receiver_.on_link_broken(address_.id);
  }
  try_now();
}

void PeerSender::send(env::Lane lane, std::string frame) {
  size_t& queued = is_bulk(lane) ? bulk_bytes_ : urgent_bytes_;
  const size_t queued_max = is_bulk(lane) ? kBulkBytesMax : kUrgentBytesMax;
  // Frames are queued during a connection attempt, so that the first messages of a starting cluster are not lost.
  if (phase_ == Phase::kWaiting || phase_ == Phase::kStopped || frame.size() > kPeerFrameBytesMax ||
      queued + frame.size() > queued_max) {
    ++counts_.frames_dropped;
    return;
  }
  queued += frame.size();
  lanes_[static_cast<size_t>(lane)].push_back(std::move(frame));
}

void PeerSender::drop_queued() {
  for (auto& lane : lanes_) {
    counts_.frames_dropped += lane.size();
    lane.clear();
  }
  counts_.frames_dropped += chosen_.size();
  chosen_.clear();
  urgent_bytes_ = bulk_bytes_ = chosen_bytes_ = written_ = 0;
}

// Fills the next write batch in lane order. The previous batch must be fully written.
void PeerSender::choose() {
  for (size_t i = 0; i < kLanes; ++i) {
    Ring<std::string>& lane = lanes_[i];
    const auto which = static_cast<env::Lane>(i);
    while (!lane.empty() && chosen_bytes_ < kChosenBytes) {
      std::string payload = std::move(lane.front());
      lane.pop_front();
      (is_bulk(which) ? bulk_bytes_ : urgent_bytes_) -= payload.size();
      chosen_bytes_ += kPeerFrameHeadBytes + payload.size();
      const auto head = encode_peer_frame_head(which, payload);
      chosen_.push_back({.head = head, .payload = std::move(payload)});
    }
  }
}

// Returns false if the socket is full.
bool PeerSender::write_chosen() {
  while (!chosen_.empty()) {
    std::array<ByteView, 64> pieces;
    size_t count = 0;
    size_t wanted = 0;
    size_t skip = written_;
    for (size_t i = 0; i < chosen_.size() && count + 2 <= pieces.size(); ++i) {
      for (ByteView piece : {ByteView(chosen_[i].head.data(), kPeerFrameHeadBytes), ByteView(chosen_[i].payload)}) {
        const size_t skipped = std::min(skip, piece.size());
        skip -= skipped;
        piece.remove_prefix(skipped);
        if (!piece.empty()) pieces[count++] = piece;
        wanted += piece.size();
      }
    }
    const size_t taken = socket_->write({pieces.data(), count});
    counts_.bytes_sent += taken;
    written_ += taken;
    while (!chosen_.empty() && written_ >= kPeerFrameHeadBytes + chosen_.front().payload.size()) {
      const size_t size = kPeerFrameHeadBytes + chosen_.front().payload.size();
      written_ -= size;
      chosen_bytes_ -= size;
      chosen_.pop_front();
      ++counts_.frames_sent;
    }
    if (taken < wanted) return false;
  }
  return true;
}

bool PeerSender::flush() {
  if (phase_ != Phase::kStanding || !writable_) return false;
  const uint64_t before = counts_.bytes_sent;
  for (;;) {
    if (chosen_.empty()) choose();
    if (chosen_.empty()) return false;
    if (!write_chosen()) {
      writable_ = false;
      return false;
    }
    if (counts_.bytes_sent - before > kFlushBytesMax) return true;
  }
}

}  // namespace conclave::net
