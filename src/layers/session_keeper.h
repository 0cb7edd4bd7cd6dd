// Renews sessions. One client message can name many sessions and gets one response. Renewals go to the replica in
// arrival order and in batches, with a limit on how many are in flight.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <span>
#include <unordered_map>
#include <vector>

#include "layers/speakers.h"

namespace conclave::layers {

class SessionKeeper {
 public:
  // `in_flight_max` counts sessions, not messages.
  SessionKeeper(size_t under_way_max, SessionsWorld& world, Speakers& speakers)
      : under_way_max_(under_way_max), world_(world), speakers_(speakers) {}

  void keep(StreamId stream, const v1::KeepSessions& request);
  // Receives the TTL of each session in the batch. A TTL of zero means that the session has ended.
  void on_kept(Ticket ticket, std::span<const int64_t> ttl_ms);
  void on_not_kept(Ticket ticket);
  // The next batch is sent by work() instead of from a result callback, because many results arrive together.
  [[nodiscard]] bool has_work() const { return !to_ask_.empty() && under_way_ < under_way_max_; }
  void work();

 private:
  struct Message {
    StreamId stream = 0;
    std::vector<SessionId> to_ask;  // sent from the back
    size_t waiting = 0;             // sessions without a result, whether sent or not
    v1::SessionsKept answer;
  };
  // The sessions of one message that were sent to the replica together.
  struct Batch {
    uint64_t message = 0;
    std::vector<SessionId> sessions;
  };
  void finish(uint64_t number);
  template <class Note>
  void take_answer(Ticket ticket, Note note);

  const size_t under_way_max_;
  SessionsWorld& world_;
  Speakers& speakers_;
  std::map<uint64_t, Message> messages_;
  uint64_t last_message_ = 0;
  std::deque<uint64_t> to_ask_;  // the messages that still have unsent sessions
  std::unordered_map<Ticket, Batch> asked_;
  size_t under_way_ = 0;  // the number of sessions in all pending batches
  Ticket last_ticket_ = 0;
};

}  // namespace conclave::layers
