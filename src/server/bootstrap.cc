#include "server/bootstrap.h"

#include <algorithm>
#include <utility>

namespace conclave::server {
namespace {

constexpr Duration kTryAgain = std::chrono::milliseconds(200);
// This allows for servers that are still starting when init is called.
constexpr Duration kGiveUp = std::chrono::seconds(10);

}  // namespace

void Bootstrap::send(NodeId to, Kind kind, uint64_t nonce, BootstrapState state) {
  std::string frame(1, kBootstrapFrame);
  ByteWriter writer(frame);
  writer.fixed(static_cast<uint8_t>(kind));
  writer.fixed(nonce);
  writer.fixed(static_cast<uint8_t>(state));
  world_.send(to, std::move(frame));
}

void Bootstrap::init(Instant now, Instant give_up, std::function<void(const Outcome&)> done) {
  if (world_.state() == BootstrapState::kLed) {
    done({.already = true});
    return;
  }
  done_.push_back(std::move(done));
  if (done_.size() > 1) return;
  ++nonce_;
  answers_.clear();
  for (const auto& [peer, name] : peers_) refusals_[peer] = trouble_of(peer).refusals;
  beginning_ = false;
  give_up_ = std::min(now + kGiveUp, give_up);
  next_try_ = now + kTryAgain;
  ask();
  proceed();
}

// Sends the current request to the peers that have not responded to it yet.
void Bootstrap::ask() {
  for (const auto& [peer, name] : peers_) {
    const auto answer = answers_.find(peer);
    if (answer == answers_.end()) {
      send(peer, Kind::kQuery, nonce_);
    } else if (beginning_ && answer->second == BootstrapState::kEmpty) {
      send(peer, Kind::kBegin, nonce_);
    }
  }
}

void Bootstrap::proceed() {
  if (done_.empty() || answers_.size() < peers_.size()) return;
  bool all_begun = world_.state() != BootstrapState::kEmpty;
  for (const auto& [peer, name] : peers_) {
    const BootstrapState state = answers_[peer];
    if (state == BootstrapState::kLed && !beginning_) {
      finish({.already = true, .said_by = name});
      return;
    }
    all_begun = all_begun && state != BootstrapState::kEmpty;
  }
  if (all_begun) {
    finish({.already = !beginning_});
    return;
  }
  if (beginning_) return;
  beginning_ = true;
  if (world_.state() == BootstrapState::kEmpty) world_.begin(NodeId());
  ask();
}

void Bootstrap::begun() {
  if (told_by_) send(told_by_->first, Kind::kState, told_by_->second, world_.state());
  told_by_.reset();
  proceed();
}

void Bootstrap::on_frame(NodeId from, ByteView frame) {
  ByteReader reader(frame);
  (void)reader.fixed<uint8_t>();
  const auto kind = static_cast<Kind>(reader.fixed<uint8_t>());
  const auto nonce = reader.fixed<uint64_t>();
  const auto state = reader.fixed<uint8_t>();
  if (!reader.finished() || state > static_cast<uint8_t>(BootstrapState::kLed)) return;
  switch (kind) {
    case Kind::kQuery: {
      const BootstrapState own = world_.state();
      if (own == BootstrapState::kEmpty) answered_ = {from, nonce};
      send(from, Kind::kState, nonce, own);
      return;
    }
    case Kind::kBegin:
      if (world_.state() != BootstrapState::kEmpty) {
        send(from, Kind::kState, nonce, world_.state());
      } else if (answered_ == std::pair(from, nonce) && !told_by_) {
        told_by_ = {from, nonce};
        world_.begin(from);
      }
      return;
    case Kind::kState:
      if (nonce != nonce_ || done_.empty()) return;
      answers_[from] = static_cast<BootstrapState>(state);
      proceed();
      return;
  }
}

void Bootstrap::tick(Instant now) {
  if (done_.empty() || now < next_try_) return;
  next_try_ = now + kTryAgain;
  const bool is_refused = std::ranges::any_of(peers_, [this](const auto& peer) {
    return !answers_.contains(peer.first) && trouble_of(peer.first).refusals > refusals_[peer.first];
  });
  if (is_refused || now >= give_up_) {
    give_up(is_refused);
  } else {
    ask();
  }
}

void Bootstrap::give_up(bool is_final) {
  std::string silent;
  for (const auto& [peer, name] : peers_) {
    const auto answer = answers_.find(peer);
    const bool waits = answer == answers_.end() || (beginning_ && answer->second == BootstrapState::kEmpty);
    if (!waits) continue;
    const std::string why = trouble_of(peer).why;
    silent += fmt::format("{}{}{}", silent.empty() ? "" : "; ", name, why.empty() ? "" : " (" + why + ")");
  }
  finish({.error = fmt::format(
              "no answer from {}{}", silent,
              is_final ? ": nothing was begun" : ": every server of the cluster must be running; ask again"),
          .unreachable = !is_final});
}

void Bootstrap::finish(const Outcome& outcome) {
  next_try_ = kNever;
  for (auto& done : std::exchange(done_, {})) done(outcome);
}

}  // namespace conclave::server
