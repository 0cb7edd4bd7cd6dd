// SessionClaims: what the sessions that are spoken for here have in line, of locks and elections: claims, and
// candidacies that have no claim yet. Follows applied entries, and tells the clients of grants, losses and requests to
// release. What it says follows from the state; it decides nothing.
#pragma once

#include <cstddef>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "keyspace/interface.h"
#include "layers/claim_queue.h"
#include "layers/claim_record.h"
#include "layers/operations.h"
#include "layers/speakers.h"

namespace conclave::layers {

class SessionClaims final : public InLine {
 public:
  // What a session has in line for a name.
  struct Claim {
    ClaimKind kind = ClaimKind::kLock;
    std::string key;
    Revision token;  // zero: a candidate whose claim was not put yet
    bool granted = false;
    ClaimQueue::WaiterId waiter = 0;  // zero with a candidate
    uint64_t operation = 0;           // by which it came, if that was asked here
  };

  SessionClaims(size_t lease_keys_per_turn, SessionsWorld& world, Speakers& speakers)
      : lease_keys_per_turn_(lease_keys_per_turn), world_(world), speakers_(speakers), shared_(lease_keys_per_turn) {}
  // Before anything else: who is told that what it waits for has come.
  void set_operations(Operations& operations) { operations_ = &operations; }

  // ---- InLine ----
  [[nodiscard]] size_t count_of(SessionId session) const override;
  [[nodiscard]] bool has_all(SessionId session, const std::vector<std::string>& names) const override;
  [[nodiscard]] v1::SessionResponse state_of(SessionId session, const std::vector<std::string>& names) const override;
  void erase(SessionId session, const v1::Cancel& cancel, CommandBuilder& command) const override;
  void forget_ended(SessionId session, const std::vector<std::string>& names) override;
  void forget(SessionId session) override;
  [[nodiscard]] std::unique_ptr<Remains> take_back(SessionId session, uint64_t sequence,
                                                   const std::vector<std::string>& names, bool may_happen) override;
  void list(Instant now, SessionId session, std::move_only_function<void(Instant now)> then) override;

  // ---- For the kinds of operations ----
  [[nodiscard]] const Claim* find(SessionId session, const std::string& name) const;
  // Whether all that the state had of the session when it was listed is known here; false where it had nothing.
  [[nodiscard]] bool is_listed(SessionId session) const;
  // From now on it is followed, instead of what was known of the name. `operation` zero: none here waits for it.
  const Claim& track(SessionId session, const std::string& name, ClaimKind kind, Revision token, uint64_t operation);
  void forget(SessionId session, const std::string& name);
  // The lines of names that several sessions may hold at once.
  [[nodiscard]] SharedLines& shared() { return shared_; }

  // ---- For who attaches a session ----
  // In the form of the wire: what holds its name by the state as it is counts as granted, though it may not be told
  // yet.
  void describe(SessionId session, v1::SessionAttached& out);
  // What its owner was asked or told while nobody heard: ends by decision, and after them requests to release.
  void tell_forced(StreamId stream, SessionId session);
  void tell_requests(SessionId session);

  // ---- Applied entries ----
  // Events of keys, one by one, and then what they mean; or, where there are too many, that all is to be looked at
  // again.
  void note(const keyspace::Version& event);
  void take_noted();
  void on_too_many_events();
  void on_candidate_record(SessionId session, const std::string& name);
  void on_request_record(ByteView key);
  // Listings under way begin again, from the new state.
  void on_state_replaced();

  [[nodiscard]] bool has_interest() const {
    return queue_.waiters() > 0 || !candidacies_.empty() || !listings_.empty() || !shared_.empty();
  }
  [[nodiscard]] size_t waiting() const { return queue_.waiting(); }
  [[nodiscard]] bool has_work() const { return queue_.is_rechecking() || !listings_.empty() || shared_.has_work(); }
  // Some of it; the state is settled.
  void work(Instant now, size_t rechecks_max);

 private:
  class Remnant;
  struct Session {
    std::map<std::string, Claim> claims;  // by name
    bool is_listed = false;
  };
  // The keys of a session's lease are looked through, some in each turn: there may be very many that are no claims.
  // What entries put there meanwhile is noted, of the first.
  struct Listing {
    SessionId session;
    std::string from;
    std::set<std::string> names;
    std::move_only_function<void(Instant now)> then;
  };
  struct Hash {
    using is_transparent = void;
    size_t operator()(std::string_view key) const { return std::hash<std::string_view>()(key); }
  };

  [[nodiscard]] bool step(Listing& listing) const;
  void finish(Instant now, Listing listing);
  void follow_candidate(SessionId session, const std::string& name);
  void take_decisions();
  void tell_granted(SessionId session, const std::string& name, const Claim& claim);
  void tell_lost(SessionId session, const std::string& name);
  void tell_request(SessionId session, const std::string& name, const Claim& claim, const RequestRecord& record);
  [[nodiscard]] bool owns(const std::string& name, const Claim& claim);

  const size_t lease_keys_per_turn_;
  SessionsWorld& world_;
  Speakers& speakers_;
  Operations* operations_ = nullptr;
  std::unordered_map<SessionId, Session> sessions_;  // those with claims; never walked
  SharedLines shared_;
  ClaimQueue queue_{ClaimQueue::Line::kDirectChildren, &shared_};
  std::unordered_map<ClaimQueue::WaiterId, std::pair<SessionId, std::string>> waiters_;  // never walked
  ClaimQueue::WaiterId last_waiter_ = 0;
  // Candidates, by the key that their claim will have; walked only to be sorted.
  std::unordered_map<std::string, std::pair<SessionId, std::string>, Hash, std::equal_to<>> candidacies_;
  std::vector<std::pair<SessionId, std::string>> noted_candidacies_;  // of the entry that is applied
  std::deque<Listing> listings_;
};

// The claim, and the records that say something of it.
void erase_claim(CommandBuilder& command, const keyspace::View& view, SessionId session, ByteView name);

}  // namespace conclave::layers
