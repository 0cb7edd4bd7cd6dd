// RestoreAgreement is how servers on prepared directories begin a generation. `snapshot restore`, `recover apply` and
// `import prepare` write such directories. All that are made from the same state look alike, however often that is
// done, so only running servers can tell one restore from the next.
//
// Each process draws a nonce. Among the servers that hear each other and whose clocks agree, the one with the lowest id
// makes an offer once they are a majority: a random generation, its first revision, and their nonces. It may be
// unable to hear the others, so each of them offers too after a longer wait. A server holds the best offer that lists
// its nonce, and begins that generation when a majority holds it or a peer has begun it.
//
// Safety needs only the nonces. A process that an offer lists was already running on a prepared directory when the
// generation was drawn, so it cannot have voted in that generation and forgotten. Every other prepared server has to be
// readmitted like a lost disk. Waiting for a majority merely makes it rare that a server begins a generation that the
// others then do not.
//
// The class does no IO and keeps nothing across a restart.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "base/time.h"
#include "base/types.h"
#include "server/formation/presence.h"

namespace conclave::server {

// A majority waits this long for the other servers, since a late one has to fetch the whole state from the leader.
inline constexpr Duration kLateServerGracePeriod = std::chrono::seconds(2);
// Servers whose clocks are further apart do not begin a generation together, so one wrong clock cannot decide its
// revisions. The unit is microseconds, and so revisions: an hour.
inline constexpr int64_t kClockSpreadMax = int64_t{3600} * 1'000'000;

class RestoreAgreement {
 public:
  struct Options {
    NodeId self;
    std::vector<NodeId> voters;  // of the prepared directory, including this server
    int64_t revision = 0;        // of the prepared directory
    uint64_t nonce = 0;
  };
  RestoreAgreement(Options options, int64_t wall_microseconds);

  void on_presence(NodeId from, const Presence& presence);
  void on_peer_lost(NodeId peer) { peers_.erase(peer); }
  // Makes an offer if one is due. `random` is the generation to offer.
  void tick(Instant now, int64_t wall_microseconds, uint64_t random);

  // What this server tells its peers.
  [[nodiscard]] const Prepared& own() const { return own_; }
  // Returns the offer that this server may begin, if there is one.
  [[nodiscard]] std::optional<Offer> agreed() const;
  // Returns whether a majority is prepared, and only their clocks keep this server from it.
  [[nodiscard]] bool are_clocks_apart() const;

 private:
  [[nodiscard]] bool is_majority(size_t count) const { return count > options_.voters.size() / 2; }
  // Returns the prepared servers that could begin a generation with this one, including itself.
  [[nodiscard]] std::map<NodeId, const Prepared*> partners() const;
  void consider(const Offer& offer);

  const Options options_;
  Prepared own_;
  std::map<NodeId, Presence> peers_;  // the voters that are connected
  Instant majority_since_ = kNever;
};

}  // namespace conclave::server
